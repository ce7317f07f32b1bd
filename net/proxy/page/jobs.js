// Jobs: their results, their schedules, and the strip of their recent slots.

import { Problem, read, within } from "./api.js";
import { element, tag } from "./dom.js";
import { ROWS } from "./lists.js";
import { paged } from "./pages.js";
import { badge, clock, count, keyLink, outOfService, result, since, span, stacked, when } from "./parts.js";

/** @import { Job, Overview, Report, Slot } from "./api.js" */
/** @import { Columns } from "./parts.js" */

/**
 * An expected job that has never run has only a report. The list of failed jobs has no reports.
 * @typedef {{ key: string, job?: Job, report?: Report }} Row
 */

/**
 * Each state has a sign as well as a color.
 * @type {Record<string, [string, string, string]>}
 */
const STATES = {
  done: ["good", "✓", "done"],
  running: ["plain", "…", "running"],
  failed: ["bad", "✕", "failed"],
  lost: ["bad", "✕", "no result"],
  missed: ["warn", "–", "missed"],
  given_up: ["warn", "–", "given up"],
};

/** @param {string} time */
const agoOf = (time) => Date.now() - Date.parse(time);

/** @param {Slot} slot */
function mark({ slot, state, time, killed }) {
  const [tone, sign, word] = STATES[state] ?? ["plain", "?", state];
  const title = `${slot} (${clock(agoOf(time))}): ${word}${killed === undefined ? "" : `, killed ${killed}`}`;
  return element(`li.${tone}`, { title, "aria-label": title }, sign);
}

/** @param {Report | undefined} report */
export function strip(report) {
  return report?.recent[0] && element("ol.strip", { "aria-label": "Recent slots, oldest first" }, report.recent.map(mark).reverse());
}

/** @param {Report | undefined} report */
export function nextDue(report) {
  if (report?.not_monitored !== undefined) return element("span", { title: report.not_monitored }, badge("warn", "not monitored"));
  if (report?.next_due === undefined) return undefined;
  return stacked(clock(agoOf(report.next_due)), `in ${span(Math.max(-agoOf(report.next_due), 0))}`);
}

/** @param {Row} row A failure stays visible while the next slot runs, and after an older slot has been repeated. */
export function jobState({ job, report }) {
  const { newest, failure, paused, waiting = 0 } = job ?? {};
  const stuck = report?.recent.find((it) => it.state === "running")?.unkillable;
  return tag(
    "div.states",
    newest ? stacked(result(newest), waiting > 0 && `${count(waiting)} waiting`) : badge("plain", "has never run"),
    failure && failure.epoch !== newest?.epoch && stacked(result(failure), `slot ${failure.slot}`),
    stuck === undefined ? failure?.state === "running" && badge("bad", "keeps failing") : stacked(badge("bad", "cannot be killed"), stuck),
    report?.missed && stacked(badge("warn", STATES[report.missed.state]?.[2] ?? "missed"), `slot ${report.missed.slot}`),
    paused && outOfService("paused", paused),
  );
}

/** @type {Columns<Row>} */
export const JOBS = {
  Job: ({ key, report }) => tag("div", keyLink(key), strip(report)),
  "Last slot": ({ job }) => job && tag("span.name", job.newest.slot),
  Result: jobState,
  Host: ({ job }) => job && tag("span.name", job.newest.owner),
  Time: ({ job }) => job && (job.newest.state === "running" ? since : when)(job.newest.ago_ms),
  "Last success": ({ job }) => (job?.success ? stacked(clock(job.success.ago_ms), `slot ${job.success.slot}`) : "never"),
  "Next due": ({ report }) => nextDue(report),
};

/** @type {Columns<Report>} */
export const MISSED = {
  Job: (report) => tag("div", keyLink(report.key), strip(report)),
  "Missed slot": ({ missed }) => missed && tag("span.name", missed.slot),
  Due: ({ missed }) => missed && when(agoOf(missed.time)),
  "Next due": nextDue,
};

/**
 * @param {Overview} cluster
 * @param {string} title
 * @param {{ failed?: boolean, prefix?: string }} such
 */
export function jobPage(cluster, title, such) {
  /** @returns {Promise<import("./api.js").Page<Row> | Problem>} */
  const ask = async (/** @type {{ after?: string, limit: number }} */ range) => {
    const jobs = await read("jobs/results", { ...such, ...range, ...within(cluster) });
    if (jobs instanceof Problem) return jobs;
    if (such.failed) return { items: jobs.items.map((job) => ({ key: job.key, job })), more: jobs.more };
    const reports = await read("jobs/reports", { ...such, ...range, ...within(cluster) });
    if (reports instanceof Problem) return reports;
    // Every job has a report, so this page ends no later than the other.
    const jobOf = (/** @type {string} */ key) => jobs.items.find((job) => job.key === key);
    return { items: reports.items.map((report) => ({ key: report.key, job: jobOf(report.key), report })), more: reports.more };
  };
  return paged(title, ROWS, ask, (row) => row.key);
}

/** The search for missed runs reads every job, so its answer is kept for this long. */
const MISSED_KEPT_MS = 15_000;

/** @type {{ request: string, time: number, answer: import("./api.js").Page<Report> } | undefined} */
let lastMissed;

/**
 * @param {Overview} cluster
 * @param {string} title
 */
export function missedPage(cluster, title) {
  const ask = async (/** @type {{ after?: string, limit: number }} */ range) => {
    const fields = { missed: true, ...range, ...within(cluster) };
    const [request, time] = [JSON.stringify(fields), performance.now()];
    if (lastMissed?.request === request && time < lastMissed.time + MISSED_KEPT_MS) return lastMissed.answer;
    const answer = await read("jobs/reports", fields);
    if (!(answer instanceof Problem)) lastMissed = { request, time, answer };
    return answer;
  };
  return paged(title, ROWS, ask, (it) => it.key);
}
