// The whole cluster, with what needs somebody first, and the cause of one problem.

import { actList, newestActs } from "./acts.js";
import { Problem, cluster } from "./api.js";
import { hasProblem } from "./cluster.js";
import { element, tag, withClass } from "./dom.js";
import { LISTS } from "./lists.js";
import { hasRows, listing } from "./pages.js";
import { address } from "./parts.js";
import { deadlocks } from "./waits.js";

/** @import { List } from "./lists.js" */

/** @param {List} list */
async function load({ title, read, ifEmpty, columns, intro }) {
  const sheet = await read(title);
  const show = (/** @type {boolean} */ isPartial) =>
    listing(title, sheet, isPartial ? "None that you have permission to read." : ifEmpty, columns, intro && tag("p", intro));
  return { show, hasRows: hasRows(sheet), hasPages: !(sheet instanceof Problem) && (sheet.number > 0 || sheet.next !== undefined) };
}

/** It leaves out the search for missed runs, which reads every job. Their problem links to them. */
export async function home() {
  const [[certain, possible], acts, failed, awaited, conflicts, quarantined, jobs, elections, pools] = await Promise.all([
    deadlocks(),
    newestActs(),
    cluster.failed_jobs > 0 && load(LISTS.job_failed),
    load(LISTS.awaited),
    load(LISTS.conflict),
    load(LISTS.quarantine),
    load(LISTS.jobs),
    load(LISTS.elections),
    load(LISTS.pools),
  ]);
  // Only who may read all keys may read the acts.
  const isPartial = acts instanceof Problem && acts.isRefusal;
  const waits = withClass("urgent", awaited.show(isPartial));
  waits.firstElementChild?.append(element("a", { href: address("find", "") }, "All keys"));
  return [
    certain,
    possible,
    waits,
    conflicts.hasRows && withClass("alarm.warn", conflicts.show(isPartial)),
    quarantined.show(isPartial),
    // While all jobs fit one page, that page shows those that have failed.
    failed && failed.hasRows && jobs.hasPages && failed.show(isPartial),
    jobs.show(isPartial),
    tag("div.pair", elections.show(isPartial), pools.show(isPartial)),
    actList(acts),
  ];
}

/** @param {string} reason Of a problem of the workload. */
export async function causeView(reason) {
  if (!hasProblem(reason)) return [tag("p", "The cluster does not report this problem now.")];
  if (reason.endsWith("deadlock")) return deadlocks();
  // The problem counts all keys, so an empty list means that the caller may not read the ones that cause it.
  return [(await load(/** @type {Record<string, List>} */ (LISTS)[reason] ?? LISTS.jobs)).show(true)];
}
