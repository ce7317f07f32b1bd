// What needs somebody, first; and the keys that begin with something.

import { Problem, answering, read, within } from "./api.js";
import { charts } from "./charts.js";
import { members, shards } from "./cluster.js";
import { element, tag } from "./dom.js";
import {
  address, badge, clock, count, holderOf, keyLink, listing, result, since, span, stacked, when, who, writerOf,
} from "./parts.js";

/** @import { Act, Item, Job, Lock, Overview, Page, Pool } from "./api.js" */
/** @import { Columns } from "./parts.js" */

const ROWS = 25;
const FOUND = 100;
const ACTS = 10;
/** Each shard has its own acts. So many are asked for them in one renewal of the page. */
const SHARDS_A_TURN = 8;

/** @type {Columns<Lock>} */
const HELD = {
  Key: (lock) => keyLink(lock.key),
  Holder: (lock) => holderOf(lock.holder, lock.holding),
  "Held for": ({ holder }) => holder && since(holder.held_ms),
  Waiters: (lock) => count(lock.waiting),
};

/** @type {Columns<Job>} */
const JOBS = {
  Job: (job) => keyLink(job.key),
  "Last slot": ({ newest }) => tag("span.name", newest.slot),
  Result: ({ newest, waiting }) => stacked(result(newest), waiting > 0 && `${count(waiting)} waiting`),
  Host: ({ newest }) => tag("span.name", newest.owner),
  Time: ({ newest }) => (newest.state === "running" ? since : when)(newest.ago_ms),
  "Last success": ({ success }) => (success ? stacked(clock(success.ago_ms), `slot ${success.slot}`) : "never"),
};

/** @type {Columns<Item>} */
const ITEMS = {
  Key: (item) => keyLink(item.key),
  Kind: (item) => badge("plain", item.lasting ? "lasting" : "ephemeral"),
  Revision: (item) => item.modified,
  "Last writer": writerOf,
};

/** @param {Pool} pool */
function places({ held, size }) {
  const bar = element("svg.meter", { "aria-hidden": "true" }, [
    element("rect", { width: `${Math.min(held / size, 1) * 100}%`, height: "100%" }),
  ]);
  return tag("div", `${count(held)} of ${count(size)} held`, bar);
}

/** @param {Act} act */
function objectOf({ key, session_id, nodes }) {
  if (key !== undefined) return keyLink(key);
  return session_id === undefined ? nodes.map((node) => `node ${node}`).join(", ") : who({ session_id });
}

/**
 * The newest acts of each shard, oldest first, and when they were read. A shard lists them from the oldest, so only what
 * is new is asked for.
 * @type {Map<number | undefined, { items: Act[], at: number }>}
 */
const acts = new Map();

/**
 * @param {Overview} cluster
 * @returns {Promise<Page<Act & { shard?: number }> | Problem>}
 */
async function newestActs(cluster) {
  const asked = answering(cluster).map(({ shard }) => shard);
  asked.sort((a, b) => (acts.get(a)?.at ?? 0) - (acts.get(b)?.at ?? 0));
  for (const shard of asked.slice(0, SHARDS_A_TURN)) {
    const before = acts.get(shard)?.items.at(-ACTS)?.action;
    const fields = { after: before && String(BigInt(before) - 1n), limit: 1000, shards: cluster.shards && [shard] };
    const page = await read("acts/list", fields);
    if (page instanceof Problem) return page;
    acts.set(shard, { items: page.items.slice(-ACTS), at: Date.now() });
  }
  const now = Date.now();
  const all = [...acts].flatMap(([shard, { items, at }]) => items.map((act) => ({ ...act, shard, ago_ms: act.ago_ms + now - at })));
  return { items: all.reverse().sort((a, b) => a.ago_ms - b.ago_ms).slice(0, ACTS), more: false };
}

/**
 * @param {Overview} cluster
 * @returns {Promise<Page<Job> | Problem>} Those that have failed come first.
 */
async function jobs(cluster) {
  const failed = await read("jobs/results", { failed: true, limit: ROWS, ...within(cluster) });
  const all = await read("jobs/results", { limit: ROWS, ...within(cluster) });
  if (failed instanceof Problem || all instanceof Problem) return failed instanceof Problem ? failed : all;
  const others = all.items.filter((job) => !failed.items.some(({ key }) => key === job.key));
  return { items: [...failed.items, ...others], more: all.more };
}

/**
 * One read follows the other, so the page takes one of the few connections of an administration port.
 * @param {Overview} cluster
 */
export async function home(cluster) {
  const find = (/** @type {string} */ state) => read("locks/find", { state, limit: ROWS, ...within(cluster) });
  const done = await newestActs(cluster);
  // Only who may read all keys may read the acts.
  const isPartial = done instanceof Problem && done.code === "not_allowed";
  const none = (/** @type {string} */ text) => (isPartial ? "None that you may read." : text);
  return [
    members(cluster),
    ...(cluster.shards ? [shards(cluster.shards)] : []),
    charts(cluster),
    listing("Locks with waiters", await find("awaited"), none("Nobody waits."), {
      ...HELD,
      "Longest wait": (lock) => tag("b", span(lock.waited_ms ?? 0)),
    }),
    listing("Quarantines", await find("quarantined"), none("No lock is in quarantine."), {
      ...HELD,
      Holder: ({ holder }) => holder && who(holder),
      "": ({ key }) => element("a", { href: address("key", key) }, "How to free it"),
    }),
    listing("Jobs", await jobs(cluster), none("No job has run."), JOBS),
    tag(
      "div.pair",
      listing("Elections", await find("led"), none("No election has a leader."), {
        Election: (lock) => keyLink(lock.key),
        Leader: (lock) => holderOf(lock.holder, 1),
        "Leads for": ({ holder }) => holder && since(holder.held_ms),
        Candidates: (lock) => count(lock.waiting),
      }),
      listing("Pools", await read("pools/list", { limit: ROWS, ...within(cluster) }), none("There is no pool."), {
        Pool: (pool) => keyLink(pool.key),
        Places: places,
        Waiters: (pool) => count(pool.waiting),
      }),
    ),
    listing("What operators did", done, "Nothing is on record.", {
      Time: (act) => when(act.ago_ms),
      Act: ({ what, shard }) => (shard === undefined ? what : stacked(what, `shard ${shard}`)),
      To: objectOf,
      By: (act) => tag("span.name", act.by),
      Reason: (act) => act.reason,
    }),
  ];
}

/**
 * @param {Overview} cluster
 * @param {string} text
 */
export async function found(cluster, text) {
  const asked = { prefix: text || undefined, limit: FOUND, ...within(cluster) };
  const [locks, results] = [await read("locks/find", asked), await read("jobs/results", asked)];
  // The answer has the values too, of up to 16 KiB each, so it is kept short.
  const items = await read("keys/list", { ...asked, limit: ROWS });
  const hasJobs = results instanceof Problem || results.items.length > 0;
  return [
    tag("h2.subject", text ? ["Keys that begin with ", tag("span.name", text)] : "All keys"),
    ...(hasJobs ? [listing("Jobs", results, "", JOBS)] : []),
    listing("Keys", locks, "No lock, election, job or pool that you may read has such a key.", HELD),
    listing("Keys with values", items, "No lasting or ephemeral key that you may read begins like that.", ITEMS),
  ];
}
