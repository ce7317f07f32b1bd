// Jobs: their results, their schedules, and the strip of their recent slots.

import { element, tag } from "./dom.js";
import { ROWS, hasRows, listing } from "./pages.js";
import { badge, clock, count, keyLink, outOfService, result, since, span, stacked, when } from "./parts.js";

/** @import { Job, Problem, Run, Slot } from "./api.js" */
/** @import { Sheet } from "./pages.js" */
/** @import { Columns } from "./parts.js" */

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

/** @param {Job} job */
function strip({ recent }) {
  return recent?.[0] && element("ol.strip", { "aria-label": "Recent slots, oldest first" }, recent.map(mark).reverse());
}

/** @param {Job} job */
function nextDue({ not_monitored, next_due }) {
  if (not_monitored !== undefined) return stacked(badge("warn", "not monitored"), not_monitored);
  return next_due && stacked(clock(agoOf(next_due)), `in ${span(Math.max(-agoOf(next_due), 0))}`);
}

const notRun = (/** @type {Slot} */ { state }) => badge("warn", STATES[state]?.[2] ?? state);
const timeOf = (/** @type {Pick<Run, "state" | "ago_ms">} */ run) => (run.state === "running" ? since : when)(run.ago_ms);

/** @param {Job} job A failure stays visible while the next slot runs, and after an older slot has been repeated. */
function jobState({ newest, failure, paused, waiting = 0, missed, recent }) {
  const stuck = recent?.find((it) => it.state === "running")?.unkillable;
  return tag(
    "div.states",
    newest ? stacked(result(newest), waiting > 0 && `${count(waiting)} waiting`) : badge("plain", "has never run"),
    failure && failure.epoch !== newest?.epoch && stacked(result(failure), `slot ${failure.slot}`),
    stuck === undefined ? failure?.state === "running" && badge("bad", "keeps failing") : stacked(badge("bad", "cannot be killed"), stuck),
    missed && stacked(notRun(missed), `slot ${missed.slot}`),
    paused && outOfService("paused", paused),
  );
}

/** @satisfies {Columns<Job>} */
export const JOBS = {
  Job: (job) => tag("div", keyLink(job.key), strip(job)),
  "Last slot": ({ newest }) => newest && tag("span.name", newest.slot),
  Result: jobState,
  Host: ({ newest }) => newest && tag("span.name", newest.owner),
  Time: ({ newest }) => newest && timeOf(newest),
  "Last success": ({ success }) => (success ? stacked(clock(success.ago_ms), `slot ${success.slot}`) : "never"),
  "Next due": nextDue,
};

/** @type {Columns<Job>} */
export const MISSED = {
  Job: JOBS.Job,
  "Missed slot": ({ missed }) => missed && tag("span.name", missed.slot),
  Due: ({ missed }) => missed && when(agoOf(missed.time)),
  "Next due": nextDue,
};

/** @param {Job} job */
export function jobFacts(job) {
  const killed = job.recent?.find((it) => it.killed !== undefined);
  return {
    State: jobState(job),
    Schedule: job.schedule && stacked(tag("span.name", job.schedule.expression), job.schedule.zone),
    "Next due": nextDue(job),
    "Recent slots": strip(job),
    Killed: killed && stacked(tag("span.name", killed.killed), `after the command of slot ${killed.slot} had ended`),
  };
}

/**
 * The runs of a job, newest first, and between them the recent slots that did not run.
 * @param {Job} job
 * @param {Run[]} newest
 * @param {Sheet<Run> | Problem | false} older A later page.
 */
export function slotsOf({ recent = [] }, newest, older) {
  const missed = recent.filter(({ state }) => state === "missed" || state === "given_up").map((it) => ({ ...it, ago_ms: agoOf(it.time) }));
  const items = [...newest, ...missed].sort((a, b) => a.ago_ms - b.ago_ms);
  const note = missed.length > 0 && recent.length >= ROWS && `Only the last ${ROWS} slots are checked for missed runs.`;
  /** @type {Sheet<(typeof items)[number]> | Problem} */
  const sheet = older || { items, number: 0, next: newest[ROWS - 1]?.epoch, note };
  return (older || hasRows(sheet)) && listing("Slots", sheet, "", {
    Slot: (it) => tag("span.name", it.slot),
    Result: (it) => ("epoch" in it ? result(it) : notRun(it)),
    Host: (it) => "epoch" in it && tag("span.name", it.owner),
    Time: timeOf,
  });
}
