// What operators did, newest first. Each shard has its own acts, and lists them from the oldest.

import { Problem, answering, read } from "./api.js";
import { tag } from "./dom.js";
import { ROWS } from "./lists.js";
import { LIMIT_MAX, listing, sliced } from "./pages.js";
import { count, keyLink, stacked, when, who } from "./parts.js";

/** @import { Act, Overview } from "./api.js" */
/** @typedef {Act & { shard?: number, at: number }} Dated */

const TITLE = "Operator actions";
/** So many shards are asked in one renewal of the page. */
const SHARDS_A_TURN = 8;
/** A shard keeps so many acts of each of these groups, and as many other acts. */
const KEPT = 1000;
const GROUPS = [["pause", "resume", "drain", "undrain"], ["access-applied", "limits-changed"]];

/**
 * The acts of each shard, oldest first, and when they were read.
 * @type {Map<number | undefined, { items: Dated[], at: number }>}
 */
const known = new Map();

/** @param {Dated[]} acts Oldest first. Returns those that their shard still has. */
function kept(acts) {
  const last = (/** @type {string[] | undefined} */ group) =>
    acts.filter(({ what }) => GROUPS.find((words) => words.includes(what)) === group).slice(-KEPT);
  const stay = new Set([...GROUPS, undefined].flatMap(last));
  return acts.filter((act) => stay.has(act));
}

/**
 * Asks only for the last act that is known and for newer ones. If that act is gone, as after a restore, it begins again.
 * @param {number | undefined} shard
 * @returns {Promise<Problem | undefined>}
 */
async function learn(shard) {
  const before = known.get(shard)?.items ?? [];
  const last = before.at(-1)?.action;
  const after = last && String(BigInt(last) - 1n);
  const page = await read("acts/list", { after, limit: LIMIT_MAX, shards: shard === undefined ? undefined : [shard] });
  if (page instanceof Problem) return page;
  const now = Date.now();
  const items = [...before.slice(0, -1), ...page.items.map((act) => ({ ...act, shard, at: now - act.ago_ms }))];
  if (last === undefined || page.items[0]?.action === last) known.set(shard, { items: kept(items), at: now });
  else known.delete(shard);
  return page.more && known.has(shard) ? learn(shard) : undefined;
}

/**
 * @param {Overview} cluster
 * @returns {Promise<Dated[] | Problem>}
 */
export async function newestActs(cluster) {
  const asked = answering(cluster).map(({ shard }) => shard);
  asked.sort((a, b) => (known.get(a)?.at ?? 0) - (known.get(b)?.at ?? 0));
  for (const shard of asked.slice(0, SHARDS_A_TURN)) {
    const problem = await learn(shard);
    if (problem) return problem;
  }
  return [...known.values()].flatMap(({ items }) => items).reverse().sort((a, b) => b.at - a.at);
}

/** @param {Act} act */
function objectOf({ key, place, session_id, nodes }) {
  if (key !== undefined) return keyLink(place === undefined ? key : `${key}#${place}`);
  return session_id === undefined ? nodes.map((node) => `node ${node}`).join(", ") : who({ session_id });
}

/** @param {Dated[] | Problem} acts */
export function actList(acts) {
  const isCut = [...known.values()].some(({ items }) => items.length >= KEPT);
  const note = isCut && `Each shard keeps only its last ${count(KEPT)} actions. Pauses and drains are counted separately, and so are changes of the access policy and the limits.`;
  return listing(TITLE, acts instanceof Problem ? acts : sliced(TITLE, ROWS, acts, note), "No operator actions are recorded.", {
    Action: ({ what, shard }) => (shard === undefined ? what : stacked(what, `shard ${shard}`)),
    Target: objectOf,
    Time: (act) => when(Date.now() - act.at),
    By: (act) => tag("span.name", act.by),
    Reason: (act) => tag("span.text", act.reason),
  });
}
