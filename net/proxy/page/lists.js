// The lists of locks and of jobs, which several views have.

import { read, within } from "./api.js";
import { tag } from "./dom.js";
import { paged } from "./pages.js";
import { badge, clock, count, holderOf, keyLink, outOfService, result, since, stacked, when } from "./parts.js";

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

/** @param {Job} job A failure stays visible while the next slot runs, and after an older slot has been repeated. */
export function jobState({ newest, failure, paused, waiting }) {
  return tag(
    "div.states",
    stacked(result(newest), waiting > 0 && `${count(waiting)} waiting`),
    failure && failure.epoch !== newest.epoch && stacked(result(failure), `slot ${failure.slot}`),
    failure?.state === "running" && badge("bad", "keeps failing"),
    paused && outOfService("paused", paused),
  );
}

/** @type {Columns<Job>} */
export const JOBS = {
  Job: (job) => keyLink(job.key),
  "Last slot": ({ newest }) => tag("span.name", newest.slot),
  Result: jobState,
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
