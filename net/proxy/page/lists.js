// The lists of locks and of jobs, which several views have.

import { read, within } from "./api.js";
import { tag } from "./dom.js";
import { paged } from "./pages.js";
import { clock, count, holderOf, keyLink, result, since, stacked, when } from "./parts.js";

/** @import { Job, Lock, Overview } from "./api.js" */
/** @import { Columns } from "./parts.js" */

/** The rows of a list that shares its view with others. */
export const ROWS = 10;

/** @satisfies {Columns<Lock>} */
export const HELD = {
  Key: (lock) => keyLink(lock.key),
  Holder: (lock) => holderOf(lock.holder, lock.holding),
  "Held for": ({ holder }) => holder && since(holder.held_ms),
  Waiters: (lock) => count(lock.waiting),
};

/** @type {Columns<Job>} */
export const JOBS = {
  Job: (job) => keyLink(job.key),
  "Last slot": ({ newest }) => tag("span.name", newest.slot),
  Result: ({ newest, waiting }) => stacked(result(newest), waiting > 0 && `${count(waiting)} waiting`),
  Host: ({ newest }) => tag("span.name", newest.owner),
  Time: ({ newest }) => (newest.state === "running" ? since : when)(newest.ago_ms),
  "Last success": ({ success }) => (success ? stacked(clock(success.ago_ms), `slot ${success.slot}`) : "never"),
};

/**
 * @param {Overview} cluster
 * @param {string} title
 * @param {{ failed?: boolean, prefix?: string }} such
 */
export function jobPage(cluster, title, such) {
  return paged(title, ROWS, (range) => read("jobs/results", { ...such, ...range, ...within(cluster) }), (job) => job.key);
}
