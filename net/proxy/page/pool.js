// The places of a pool, and how to take one out of service.

import { Problem, read, seldom, within } from "./api.js";
import { LIMIT_MAX, listing, sliced } from "./pages.js";
import { byKey, command, holderOf, keyLink, keyWords, outOfService, since } from "./parts.js";

/** @import { Lock, Overview, Pool } from "./api.js" */

const ROWS = 25;
/** So many drained places have their command on the page of the pool. Each has it on its own page. */
const COMMANDS = 3;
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
 * The places that are held or drained. A drained place can still be held: its holder finishes.
 * @param {Overview} cluster
 * @param {Pool} pool
 */
export async function placesOf(cluster, { key: name, drained = [] }) {
  const all = await allPlaces(cluster, name);
  const held = new Map(all instanceof Problem ? [] : all.flatMap(({ key, holder }) => (holder ? [[key, holder]] : [])));
  const out = new Map(drained.map((it) => [`${name}#${it.place}`, it]));
  const rows = [...new Set([...held.keys(), ...out.keys()])].map((key) => ({ key, holder: held.get(key), out: out.get(key) }));
  return listing("Places", all instanceof Problem ? all : sliced("Places", ROWS, rows.sort(byKey)), "All places are free.", {
    Place: (place) => keyLink(place.key),
    Holder: (place) => holderOf(place.holder, 1),
    "Held for": ({ holder }) => holder && since(holder.held_ms),
    ...(out.size > 0 && { Status: (/** @type {(typeof rows)[number]} */ it) => it.out && outOfService("drained", it.out) }),
  });
}

/**
 * The command that drains a place, or returns it to service.
 * @param {Overview} cluster
 * @param {Pool} pool
 * @param {number} place
 */
export function placeCommand(cluster, { key, drained }, place) {
  return drained?.some((it) => it.place === place)
    ? command(cluster, `Return place ${place} to service:`, `pool undrain ${keyWords(key)} ${place}`)
    : command(cluster, `Take place ${place} out of service. The current holder can finish:`, `pool drain --reason 'why' ${keyWords(key)} ${place}`);
}

/**
 * @param {Overview} cluster
 * @param {Pool} pool
 */
export function poolCommands(cluster, pool) {
  const drained = new Set(pool.drained?.map((it) => it.place));
  const serving = Array.from({ length: pool.size }, (_, place) => place).find((place) => !drained.has(place));
  const places = [...[...drained].slice(0, COMMANDS), ...(serving === undefined ? [] : [serving])];
  return [
    ...places.map((place) => placeCommand(cluster, pool, place)),
    command(cluster, "Add a place to the pool:", `pool resize ${keyWords(pool.key)} ${pool.size + 1}`),
  ];
}
