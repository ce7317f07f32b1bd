// What operators did, newest first. Each shard has its own acts, and lists them from the oldest.

import { Problem, answering, read } from "./api.js";
import { tag } from "./dom.js";
import { LIMIT_MAX, ROWS, listing, sliced } from "./pages.js";
import { count, keyLink, stacked, when, who } from "./parts.js";

/** @import { Act } from "./api.js" */
/** @typedef {Act & { shard?: number, at: number }} Dated */

const TITLE = "Operator actions";
/** A shard keeps so many acts of each of three groups. */
const KEPT = 1000;

/**
 * The acts of each shard, oldest first.
 * @type {Map<number | undefined, Dated[]>}
 */
const known = new Map();

/**
 * Asks only for the last act that is known and for newer ones. If that act is gone, as after a restore, it begins again.
 * @param {{ shard?: number }} of
 * @returns {Promise<Problem | undefined>}
 */
async function learn({ shard }) {
  const before = known.get(shard) ?? [];
  const last = before.at(-1)?.action;
  const after = last && String(BigInt(last) - 1n);
  const page = await read("acts/list", { after, limit: LIMIT_MAX, shards: shard === undefined ? undefined : [shard] });
  if (page instanceof Problem) return page;
  const isGone = last !== undefined && page.items[0]?.action !== last;
  const items = [...before.slice(0, -1), ...page.items.map((act) => ({ ...act, shard, at: Date.now() - act.ago_ms }))];
  known.set(shard, isGone ? [] : items.slice(-3 * KEPT));
  return page.more || isGone ? learn({ shard }) : undefined;
}

export async function newestActs() {
  const problems = await Promise.all(answering().map(learn));
  return problems.find(Boolean) ?? [...known.values()].flat().reverse().sort((a, b) => b.at - a.at);
}

/** @param {Act} act */
function objectOf({ key, place, session_id, nodes }) {
  if (key !== undefined) return keyLink(place === undefined ? key : `${key}#${place}`);
  return session_id === undefined ? nodes.map((node) => `node ${node}`).join(", ") : who({ session_id });
}

/** @param {Dated[] | Problem} acts */
export function actList(acts) {
  const isCut = [...known.values()].some((items) => items.length >= KEPT);
  const note = isCut && `Each shard keeps only its last ${count(KEPT)} actions. Pauses and drains are counted separately, and so are changes of the access policy and the limits.`;
  return listing(TITLE, acts instanceof Problem ? acts : sliced(TITLE, ROWS, acts, note), "No operator actions are recorded.", {
    Action: ({ what, shard }) => (shard === undefined ? what : stacked(what, `shard ${shard}`)),
    Target: objectOf,
    Time: (act) => when(Date.now() - act.at),
    By: (act) => tag("span.name", act.by),
    Reason: (act) => tag("span.text", act.reason),
  });
}
