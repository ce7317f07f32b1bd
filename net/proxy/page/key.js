// One key: who has it since when, who waits, who had it before and why that ended, and what an operator can do.

import { Problem, read, within } from "./api.js";
import { element, tag } from "./dom.js";
import { history } from "./history.js";
import { jobState, nextDue, strip } from "./jobs.js";
import { ROWS } from "./lists.js";
import { hasRows, listing, paged, sliced } from "./pages.js";
import * as parts from "./parts.js";
import { placeCommand, placesOf, poolCommands } from "./pool.js";
import { why } from "./waits.js";

/** @import { Answers, Description, Item, Job, Overview, Pool, Report, Run, Transition } from "./api.js" */
/** @typedef {{ session_id: string, epoch: string, began?: number, grant?: Transition, end?: Transition }} Tenure */

const { badge, count, section, since, span, who } = parts;

/** The most beginnings and ends of grants that a key's record keeps. */
const TRANSITIONS_KEPT = 8;

/**
 * The grants, newest first.
 * @param {Transition[]} transitions
 */
function tenures(transitions) {
  /** @type {Map<string, Tenure>} */
  const all = new Map();
  for (const it of transitions) {
    const tenure = all.get(it.epoch) ?? { session_id: it.session_id, epoch: it.epoch };
    all.set(it.epoch, it.what === "granted" ? { ...tenure, began: it.ago_ms, grant: it } : { ...tenure, end: it });
  }
  return [...all.values()].sort((a, b) => Number(BigInt(b.epoch) - BigInt(a.epoch)));
}

/**
 * @param {Tenure} tenure
 * @param {Description["holders"]} holders
 */
function ending({ grant, end, epoch }, holders) {
  if (end) return parts.ending(end);
  const isKept = holders.some((it) => it.epoch === epoch && it.standing === "quarantined");
  return isKept ? parts.attributed(badge("bad", "in quarantine"), grant ?? {}) : badge("good", "still held");
}

/** @param {Description} key */
function timeline({ transitions, holders }) {
  const whole = Math.max(...transitions.map((it) => it.ago_ms), 1);
  const bar = (/** @type {Tenure} */ { began = whole, end }) => {
    const width = Math.max(((began - (end?.ago_ms ?? 0)) / whole) * 100, 1);
    const x = Math.min((1 - began / whole) * 100, 100 - width);
    const rect = element(end ? "rect.past" : "rect", { x: `${x}%`, width: `${width}%`, height: "100%" });
    return element("svg.meter.long", { "aria-hidden": "true" }, rect);
  };
  const ownerOf = (/** @type {string} */ id) => [...holders, ...transitions].find((it) => it.session_id === id && it.owner)?.owner;
  const note = transitions.length >= TRANSITIONS_KEPT && "Only the most recent holders are shown. See History for earlier holders.";
  return listing("Timeline", { items: tenures(transitions), number: 0, note }, "This key has had no holders.", {
    Holder: ({ session_id }) => who({ session_id, owner: ownerOf(session_id) }),
    Epoch: (tenure) => tenure.epoch,
    Granted: ({ began }) => (began === undefined ? "earlier" : parts.when(began)),
    "Held for": (it) => tag("div", it.began !== undefined && span(it.began - (it.end?.ago_ms ?? 0)), bar(it)),
    End: (tenure) => ending(tenure, holders),
  });
}

/**
 * @param {Overview} cluster
 * @param {string} name
 * @param {Description} key
 * @param {Run | undefined} run If the key is a job's, the run that has failed or else the newest.
 */
function interventions(cluster, name, { holders, epoch }, run) {
  const [holder, words] = [holders.find((it) => it.standing === "quarantined") ?? holders[0], parts.keyWords(name)];
  const command = parts.command.bind(undefined, cluster);
  if (!holder) {
    const again = run && run.state !== "done" && `once --key=${parts.quoted(name)} --slot=${parts.quoted(run.slot)} --tries ${run.tries + 1}`;
    const forget = run ? "If the job is no longer used, delete its record. Completed slots could then run again:" : "If the key is no longer used, delete its record:";
    return [
      again && command("After you fix the cause, retry the slot. Add the job's command and all its options except --schedule:", `${again} -- COMMAND`),
      command(forget, `retire --epoch ${epoch} ${words}`),
    ];
  }
  const whom = holder.owner ?? `session ${holder.session_id}`;
  return [
    command(
      `If you know that the process of ${whom} is dead, release all its locks:`,
      `report-dead --session ${holder.session_id} --evidence 'how you know'`,
    ),
    command(
      "If the holder may still be running, force-release this key. Only the fencing token then stops the holder's writes:",
      `force-release --epoch ${holder.epoch} --reason 'why' ${words}`,
    ),
  ];
}

/**
 * @param {Overview} cluster
 * @param {Job} job
 */
function jobCommand(cluster, { key, paused }) {
  return paused
    ? parts.command(cluster, "Resume the job:", `job resume ${parts.keyWords(key)}`)
    : parts.command(cluster, "Pause the job. A run in progress can finish:", `job pause --reason 'why' ${parts.keyWords(key)}`);
}

/**
 * The page of a list of which a description has only the beginning.
 * @template T
 * @param {string} title
 * @param {T[]} first
 * @param {number} all
 */
function described(title, first, all) {
  const note = all > first.length && `Showing the first ${count(first.length)} of ${count(all)}. To find the others, search by owner.`;
  return sliced(title, ROWS, first, note);
}

/** @param {Description} key */
function holdersOf({ holders, holding }) {
  return listing("Holders", described("Holders", holders, holding), "This key has no holders.", {
    Holder: (holder) => parts.holderOf(holder, 1),
    Epoch: ({ epoch, shared }) => (shared ? `${epoch}, shared` : epoch),
    "Held for": (holder) => since(holder.held_ms),
  });
}

/** @param {Description} key */
function queueOf({ waiters, waiting }) {
  const queue = listing("Queue", described("Queue", waiters, waiting), "This key has no waiters.", {
    Waiter: who,
    "Wait time": (waiter) => since(waiter.waited_ms),
  });
  if (waiting > 0) queue.firstElementChild?.append(` of ${count(waiting)}`);
  return queue;
}

/** @param {Item} item */
function itemView(item) {
  const facts = { Value: parts.valueOf(item), Revision: item.modified, "Last writer": parts.writerOf(item) };
  return section(item.lasting ? "Lasting key" : "Ephemeral key", parts.facts(facts));
}

/**
 * @param {Overview} cluster
 * @param {Report} report
 */
function forgetCommand(cluster, { key }) {
  return parts.command(cluster, "If the job no longer runs, stop expecting it:", `job expect --none ${parts.keyWords(key)}`);
}

/** @param {Report} report */
function scheduleOf(report) {
  const { schedule, recent } = report;
  const killed = recent.find((it) => it.killed !== undefined);
  return {
    Schedule: schedule && parts.stacked(tag("span.name", schedule.expression), schedule.zone),
    "Next due": report.not_monitored === undefined ? nextDue(report) : `not monitored: ${report.not_monitored}`,
    "Recent slots": strip(report),
    Killed: killed && parts.stacked(tag("span.name", killed.killed), `after the command of slot ${killed.slot} had ended`),
  };
}

/**
 * @param {string} name
 * @returns {Promise<Element | false>}
 */
async function slotsOf(name) {
  const slots = await paged("Slots", ROWS, (range) => read("jobs/runs", { key: name, ...range }), (run) => run.epoch);
  return hasRows(slots) && listing("Slots", slots, "", {
    Slot: (run) => tag("span.name", run.slot),
    Result: parts.result,
    Host: (run) => tag("span.name", run.owner),
    Time: (run) => (run.state === "running" ? since : parts.when)(run.ago_ms),
  });
}

/**
 * The job or the pool that has this key. It is the first of those with that prefix.
 * @template {"jobs/results" | "jobs/reports" | "pools/list"} P
 * @param {Overview} cluster
 * @param {P} path
 * @param {string} key
 * @returns {Promise<Answers[P]["items"][number] | undefined>}
 */
async function exactly(cluster, path, key) {
  const page = await read(path, { prefix: key, limit: 1, ...within(cluster) });
  return page instanceof Problem || page.items[0]?.key !== key ? undefined : page.items[0];
}

/**
 * @param {Description} key
 * @param {Job | undefined} job
 * @param {Pool | undefined} pool
 */
function kindOf(key, job, pool) {
  if (pool) return `pool of ${count(pool.size)}`;
  if (job) return "job";
  return key.class === "election" ? "election" : `${key.class} lock`;
}

/**
 * If the key is a place of a pool: the facts about that, and the command that drains or returns it.
 * @param {Overview} cluster
 * @param {string} name
 */
async function asPlace(cluster, name) {
  const [, key, digits] = /^(.+)#(0|[1-9]\d{0,3})$/.exec(name) ?? [];
  const pool = key === undefined ? undefined : await exactly(cluster, "pools/list", key);
  const [place, out] = [Number(digits), pool?.drained?.find((it) => it.place === Number(digits))];
  if (!pool || (place >= pool.size && !out)) return undefined;
  return {
    facts: { Kind: tag("span", `place ${place} of `, parts.keyLink(pool.key)), Status: out && parts.outOfService("drained", out) },
    command: placeCommand(cluster, pool, place),
  };
}

/**
 * @param {Overview} cluster
 * @param {string} name
 * @param {number | "latest" | undefined} at What the history is asked for.
 */
export async function keyView(cluster, name, at) {
  const title = tag("h2.subject", tag("span.name", name));
  const key = await read("locks/describe", { key: name });
  if (key instanceof Problem) return [title, parts.trouble(key)];
  const put = await read("keys/get", { key: name });
  const item = put instanceof Problem ? undefined : put.item;
  const stored = item && itemView(item);
  const place = await asPlace(cluster, name);
  const report = await exactly(cluster, "jobs/reports", name);
  if (key.class === undefined && report) {
    const facts = parts.facts({ Kind: "job", State: jobState({ key: name, report }), ...scheduleOf(report) });
    return [title, facts, stored, section("Operator commands", forgetCommand(cluster, report))];
  }
  if (key.class === undefined) {
    // It may be a key with a value that this port does not show.
    const absent = put instanceof Problem ? parts.trouble(put) : tag("p.aside", "The cluster has no current record of this key.");
    // The history outlasts a lock's record.
    const past = !stored && (await history(name, false, at));
    return [title, stored ?? (place ? parts.facts(place.facts) : absent), past, place && section("Operator commands", place.command)];
  }

  const job = await exactly(cluster, "jobs/results", name);
  const pool = await exactly(cluster, "pools/list", name);
  const noted = await read("notes/get", { key: name });
  const note = noted instanceof Problem ? undefined : noted.note;
  // A place cannot be retired by itself.
  const own = !(place && key.holding === 0) && interventions(cluster, name, key, job?.failure ?? job?.newest);
  return [
    title,
    parts.facts({
      Kind: kindOf(key, job, pool),
      ...place?.facts,
      State: job && jobState({ key: name, job, report }),
      ...(report && scheduleOf(report)),
      Protects: key.resource && tag("span.name", key.resource),
      "Last epoch": key.epoch,
      "Leader's value": (key.value ?? key.value_hex) !== undefined && parts.valueOf(key),
      Note: note && parts.valueOf(note),
    }),
    key.class !== "election" && key.holding + key.waiting > 0 && (await why(cluster, name)),
    pool ? await placesOf(cluster, pool) : holdersOf(key),
    queueOf(key),
    job && (await slotsOf(name)),
    !pool && timeline(key),
    await history(name, pool !== undefined, at),
    stored,
    section("Operator commands", pool ? poolCommands(cluster, pool) : own, place?.command, job && jobCommand(cluster, job), report?.missed && forgetCommand(cluster, report)),
  ];
}
