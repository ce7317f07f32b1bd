// The lists of locks, jobs, pools and conflicts. The home page shows them together, and a problem links to one.

import { list } from "./api.js";
import { element, tag } from "./dom.js";
import { JOBS, MISSED } from "./jobs.js";
import { ROWS, leading, paged } from "./pages.js";
import { address, badge, count, holderOf, keyLink, since, span, who } from "./parts.js";

/** @import { Lock, Pool, Problem, Resource } from "./api.js" */
/** @import { Sheet } from "./pages.js" */
/** @import { Columns } from "./parts.js" */
/** @typedef {{ title: string, read: (title: string) => Promise<Sheet<any> | Problem>, ifEmpty: string, columns: Columns<any>, intro?: string }} List */

/** @satisfies {Columns<Lock>} */
export const HELD = {
  Key: (lock) => keyLink(lock.key),
  Holder: (lock) => holderOf(lock.holder, lock.holding),
  "Held for": ({ holder }) => holder && since(holder.held_ms),
  Waiters: (lock) => count(lock.waiting),
};
/** @type {Columns<Lock>} */
const AWAITED = { ...HELD, "Longest wait": (lock) => tag("b", span(lock.waited_ms ?? 0)) };
/** @type {Columns<Lock>} */
const QUARANTINED = {
  ...HELD,
  Holder: ({ holder }) => holder && who(holder),
  "": ({ key }) => element("a", { href: address("key", key) }, "How to release this lock"),
};
const ELECTIONS = { Election: HELD.Key, Leader: HELD.Holder, "Leader for": HELD["Held for"], Candidates: HELD.Waiters };
/** @type {Columns<Pool>} */
const POOLS = {
  Pool: (pool) => keyLink(pool.key),
  Places: ({ held, size, drained = [] }) => {
    const bar = element("svg.meter", { "aria-hidden": "true" }, element("rect", { width: `${Math.min(held / size, 1) * 100}%`, height: "100%" }));
    return tag("div", `${count(held)} of ${count(size)} held`, bar, drained.length > 0 && badge("warn", `${count(drained.length)} drained`));
  },
  Waiters: (pool) => count(pool.waiting),
};
/** @type {Columns<Resource>} */
const CONFLICTS = {
  Resource: (it) => tag("span.name", it.resource),
  Keys: ({ keys, count: all }) =>
    tag("div", keys.map((key) => tag("div", keyLink(key))), all > keys.length && tag("div.aside", `and ${count(all - keys.length)} more`)),
};

/** @type {(state: string) => List["read"]} */
const byState = (state) => (title) => leading(title, ROWS, (limit) => list("locks/find", { state, limit }), "Search for a key or an owner.");

/** @type {(path: "jobs/reports" | "jobs/results" | "pools/list" | "resources/list", such?: object, cursor?: string) => List["read"]} */
export const byCursor = (path, such, cursor) => (title) => paged(title, (range) => list(path, { ...such, ...range }), { cursor });

/**
 * A list that explains a problem has the problem's `reason` as its name.
 * @satisfies {Record<string, List>}
 */
export const LISTS = {
  awaited: { title: "Locks with waiters", read: byState("awaited"), ifEmpty: "No locks have waiters.", columns: AWAITED },
  quarantine: { title: "Quarantined locks", read: byState("quarantined"), ifEmpty: "No locks are in quarantine.", columns: QUARANTINED },
  elections: { title: "Elections", read: byState("led"), ifEmpty: "No election has a leader.", columns: ELECTIONS },
  pools: { title: "Pools", read: byCursor("pools/list"), ifEmpty: "There are no pools.", columns: POOLS },
  jobs: { title: "Jobs", read: byCursor("jobs/reports"), ifEmpty: "No jobs have run.", columns: JOBS },
  job_failed: { title: "Failed jobs", read: byCursor("jobs/results", { failed: true }), ifEmpty: "No jobs have failed.", columns: JOBS },
  job_missed: { title: "Missed runs", read: byCursor("jobs/reports", { missed: true }), ifEmpty: "No runs are missed.", columns: MISSED },
  conflict: {
    title: "Resource conflicts",
    read: byCursor("resources/list", { conflicts: true }, "resource"),
    ifEmpty: "There are no conflicts.",
    columns: CONFLICTS,
    intro: "Each of these resources is locked under several keys, so the holders do not exclude each other. Choose one key for each resource, and retire the other keys.",
  },
};
