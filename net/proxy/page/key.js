// One key: who has it since when, who waits, who had it before and why that ended, and what an operator can do.

import { Problem, read } from "./api.js";
import { element, tag } from "./dom.js";
import { history, readHistory } from "./history.js";
import { jobFacts, slotsOf } from "./jobs.js";
import { ROWS, listing, paged, position, sliced } from "./pages.js";
import * as parts from "./parts.js";
import { membersOf, placeCommand, placesOf, poolCommands } from "./pool.js";
import { canReadWaits, why } from "./waits.js";

/** @import { Item, Job, KeyView, Pool, Transition } from "./api.js" */
/** @typedef {{ session_id: string, epoch: string, began?: number, grant?: Transition, end?: Transition }} Tenure */

const { badge, command, count, section, since, span, who } = parts;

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
 * @param {KeyView["holders"]} holders
 */
function ending({ grant, end, epoch }, holders) {
  if (end) return parts.ending(end);
  const isKept = holders.some((it) => it.epoch === epoch && it.standing === "quarantined");
  return isKept ? parts.attributed(badge("bad", "in quarantine"), grant ?? {}) : badge("good", "still held");
}

/** @param {KeyView} key */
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
 * @param {string} name
 * @param {KeyView} key
 */
function interventions(name, { holders, epoch, job }) {
  const [holder, words] = [holders.find((it) => it.standing === "quarantined") ?? holders[0], parts.keyWords(name)];
  const run = job?.failure ?? job?.newest;
  if (!holder) {
    const again = run && run.state !== "done" && `once --key=${parts.quoted(name)} --slot=${parts.quoted(run.slot)} --tries ${run.tries + 1}`;
    const forget = run ? "If the job is no longer used, delete its record. Completed slots could then run again:" : "If the key is no longer used, delete its record:";
    return [
      again && command("After you fix the cause, retry the slot. Add the job's command and all its options except --schedule:", `${again} -- COMMAND`),
      command(forget, `retire --epoch ${epoch} ${words}`),
    ];
  }
  if (holder.session_id === parts.NO_SESSION) {
    const id = parts.quoted(holder.incarnation ?? "");
    const end = "If the reservation is no longer needed, end it. A running step keeps its lock:";
    return [command(end, `unreserve --reservation=${id} ${words}`)];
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

/** @param {Job} job */
function jobCommands({ key, newest, paused, missed }) {
  const words = parts.keyWords(key);
  return [
    paused ? command("Resume the job:", `job resume ${words}`) : newest && command("Pause the job. A run in progress can finish:", `job pause --reason 'why' ${words}`),
    (missed || !newest) && command("If the job no longer runs, stop expecting it:", `job expect --none ${words}`),
  ];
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

/** @param {KeyView} key */
function holdersOf({ holders, holding }) {
  return listing("Holders", described("Holders", holders, holding), "This key has no holders.", {
    Holder: (holder) => parts.holderOf(holder, 1),
    Epoch: ({ epoch, shared }) => (shared ? `${epoch}, shared` : epoch),
    "Held for": (holder) => since(holder.held_ms),
  });
}

/** @param {KeyView} key */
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

/** @param {KeyView} key */
function kindOf({ role, pool, class: kind }) {
  if (pool) return `pool of ${count(pool.size)}`;
  if (role === "job") return role;
  return kind === "election" ? kind : `${kind} lock`;
}

/**
 * The facts about a place of a pool, and the command that drains or returns it.
 * @param {string} name
 * @param {Pool} pool
 */
function asPlace(name, pool) {
  const place = Number(name.slice(pool.key.length + 1));
  const out = pool.drained?.find((it) => it.place === place);
  return {
    facts: { Kind: tag("span", `place ${place} of `, parts.keyLink(pool.key)), Status: out && parts.outOfService("drained", out) },
    command: placeCommand(pool, place),
  };
}

/**
 * @param {string} name
 * @param {number | "latest" | undefined} at What the history is asked for.
 */
export async function keyView(name, at) {
  const title = tag("h2.subject", tag("span.name", name));
  const [key, put, chain, runs, past] = await Promise.all([
    read("locks/view", { key: name }),
    read("keys/get", { key: name }),
    canReadWaits() && read("locks/why", { key: name }),
    position("Slots").number > 0 && paged("Slots", (range) => read("jobs/runs", { key: name, ...range }), { cursor: "epoch" }),
    at !== undefined && readHistory(name, at),
  ]);
  if (key instanceof Problem) return [title, parts.trouble(key)];
  const { job, pool, note } = key;
  const stored = put instanceof Problem ? undefined : put.item && itemView(put.item);
  const place = key.place_of && asPlace(name, key.place_of);
  const slots = job && slotsOf(job, key.slots, runs);
  if (key.class === undefined && job) {
    return [title, parts.facts({ Kind: "job", ...jobFacts(job) }), slots, stored, section("Operator commands", jobCommands(job))];
  }
  if (key.class === undefined) {
    // It may be a key with a value that this port does not show.
    const absent = put instanceof Problem ? parts.trouble(put) : tag("p.aside", "The cluster has no current record of this key.");
    // The history outlasts a lock's record.
    const isLasting = !(put instanceof Problem) && put.item?.lasting;
    const earlier = (past || !stored || isLasting) && history(name, false, at, past);
    return [title, stored ?? (place ? parts.facts(place.facts) : absent), earlier, place && section("Operator commands", place.command)];
  }
  // A place cannot be retired by itself.
  const own = !(place && key.holding === 0) && interventions(name, key);
  return [
    title,
    parts.facts({
      Kind: kindOf(key),
      ...place?.facts,
      ...(job && jobFacts(job)),
      Protects: key.resource && tag("span.name", key.resource),
      "Last epoch": key.epoch,
      "Leader's value": (key.value ?? key.value_hex) !== undefined && parts.valueOf(key),
      Note: note && parts.valueOf(note),
    }),
    key.class !== "election" && chain && why(name, chain),
    key.members.length > 0 && membersOf(key.members),
    pool ? placesOf(pool, key.places) : holdersOf(key),
    queueOf(key),
    slots,
    !pool && timeline(key),
    history(name, pool !== undefined, at, past),
    stored,
    section("Operator commands", pool ? poolCommands(pool) : own, place?.command, job && jobCommands(job)),
  ];
}
