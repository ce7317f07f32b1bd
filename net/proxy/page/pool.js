// The places of a pool.

import { Problem, read, seldom, within } from "./api.js";
import { LIMIT_MAX, listing, sliced } from "./pages.js";
import { byKey, holderOf, keyLink, since } from "./parts.js";

/** @import { Lock, Overview } from "./api.js" */

const ROWS = 25;
/** How often the places after the first 1,000 are read. */
const LARGE_EVERY_MS = 5000;

/**
 * The cluster orders places as text, so a page in the order of their numbers needs all of them: at most 10,000.
 * @param {Overview} cluster
 * @param {string} pool
 * @returns {Promise<Lock[] | Problem>}
 */
async function allPlaces(cluster, pool) {
  const [prefix, asked] = [`${pool}#`, { limit: LIMIT_MAX, ...within(cluster) }];
  /** @type {Lock[]} */
  const all = [];
  for (let page = await read("locks/find", { prefix, ...asked }); ; ) {
    if (page instanceof Problem) return page;
    all.push(...page.items.filter(({ key }) => key.startsWith(prefix) && /^\d+$/.test(key.slice(prefix.length))));
    const after = page.items.at(-1)?.key;
    if (!page.more || !after?.startsWith(prefix)) return all;
    page = await seldom(LARGE_EVERY_MS, "locks/list", { after, ...asked });
  }
}

/**
 * @param {Overview} cluster
 * @param {string} pool
 */
export async function placesOf(cluster, pool) {
  const all = await allPlaces(cluster, pool);
  const sheet = all instanceof Problem ? all : sliced("Places", ROWS, all.filter((place) => place.holder).sort(byKey));
  return listing("Places", sheet, "All are free.", {
    Place: (place) => keyLink(place.key),
    Holder: (place) => holderOf(place.holder, 1),
    "Held for": ({ holder }) => holder && since(holder.held_ms),
  });
}
