// One key: who has it since when, who waits, who had it before and why that ended, and what an operator can do.

import { Problem, read, within } from "./api.js";
import { element, tag } from "./dom.js";
import * as parts from "./parts.js";

/** @import { Description, Item, Overview, Pool, Run, Transition } from "./api.js" */
/** @typedef {{ session_id: string, epoch: string, began?: number, end?: Transition }} Tenure */

const { badge, count, listing, section, since, span, table, who } = parts;

/**
 * The owner tags of sessions, which never change.
 * @type {Map<string, string | undefined>}
 */
const owners = new Map();
const OWNERS_MAX = 1000;

/** @param {Description} key */
async function learnOwners({ holders, transitions }) {
  if (owners.size > OWNERS_MAX) owners.clear();
  for (const { session_id, owner } of holders) owners.set(session_id, owner);
  for (const { session_id } of transitions) {
    if (owners.has(session_id)) continue;
    const session = await read("sessions/describe", { session_id });
    if (!(session instanceof Problem)) owners.set(session_id, session.owner);
    else if (session.code === "not_allowed") owners.set(session_id, undefined);
  }
}

/**
 * The grants, newest first.
 * @param {Transition[]} transitions
 */
function tenures(transitions) {
  /** @type {Map<string, Tenure>} */
  const all = new Map();
  for (const it of transitions) {
    const tenure = all.get(it.epoch) ?? { session_id: it.session_id, epoch: it.epoch };
    all.set(it.epoch, it.what === "granted" ? { ...tenure, began: it.ago_ms } : { ...tenure, end: it });
  }
  return [...all.values()].sort((a, b) => Number(BigInt(b.epoch) - BigInt(a.epoch)));
}

/**
 * @param {Tenure} tenure
 * @param {Description["holders"]} holders
 */
function ending({ end, epoch }, holders) {
  const isKept = holders.some((it) => it.epoch === epoch && it.standing === "quarantined");
  if (!end) return isKept ? badge("bad", "in quarantine") : badge("good", "still holds");
  if (end.what === "forced") return badge("bad", "taken by an operator");
  if (end.what !== "session_ended") return badge("plain", end.what);
  return badge(end.cause === "closed" ? "plain" : "bad", parts.causeText(end.cause));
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
  return listing("Time line", { items: tenures(transitions), more: false }, "It has had no holder.", {
    Holder: ({ session_id }) => who({ session_id, owner: owners.get(session_id) }),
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
 * @param {Run | undefined} run The newest slot, if the key is a job's.
 */
function interventions(cluster, name, { holders, epoch }, run) {
  const [holder, words] = [holders.find((it) => it.standing === "quarantined") ?? holders[0], parts.keyWords(name)];
  const command = parts.command.bind(undefined, cluster);
  if (!holder) {
    const again = run && run.state !== "done" && `once --key=${parts.quoted(name)} --slot=${parts.quoted(run.slot)} --tries ${run.tries + 1}`;
    const forget = run ? "If the job is no longer in use, forget it. Its slots could then run again:" : "If nobody uses it any more, forget it:";
    return [
      again && command("Once the cause is gone, give the slot another try. Add the job's command, and its options other than --schedule:", `${again} -- COMMAND`),
      command(forget, `retire --epoch ${epoch} ${words}`),
    ];
  }
  const whom = holder.owner ?? `session ${holder.session_id}`;
  return [
    command(
      `If you know that the process of ${whom} is dead, pass on all that it holds:`,
      `report-dead --session ${holder.session_id} --evidence 'how you know'`,
    ),
    command(
      "If it may be alive, take this key from it. Only the fence then stops its writes:",
      `force-release --epoch ${holder.epoch} --reason 'why' ${words}`,
    ),
  ];
}

/** @param {Description} key */
function holdersOf({ holders, holding }) {
  return listing("Holders", { items: holders, more: holding > holders.length }, "Nobody holds it.", {
    Holder: (holder) => parts.holderOf(holder, 1),
    Epoch: ({ epoch, shared }) => (shared ? `${epoch}, shared` : epoch),
    "Held for": (holder) => since(holder.held_ms),
  });
}

/**
 * @param {Overview} cluster
 * @param {string} name
 */
async function placesOf(cluster, name) {
  const page = await read("locks/find", { prefix: `${name}#`, limit: 1000, ...within(cluster) });
  const held = page instanceof Problem ? page : { ...page, items: page.items.filter((place) => place.holder) };
  return listing("Places", held, "All are free.", {
    Place: (place) => parts.keyLink(place.key),
    Holder: (place) => parts.holderOf(place.holder, 1),
    "Held for": ({ holder }) => holder && since(holder.held_ms),
  });
}

/** @param {Item} item */
function itemView(item) {
  const facts = { Value: parts.valueOf(item), Revision: item.modified, "Last writer": parts.writerOf(item) };
  return section(item.lasting ? "Lasting key" : "Ephemeral key", parts.facts(facts));
}

/** @param {Run[]} runs */
function runsOf(runs) {
  return section(
    "Slots",
    table(runs, {
      Slot: (run) => tag("span.name", run.slot),
      Result: parts.result,
      Host: (run) => tag("span.name", run.owner),
      Time: (run) => (run.state === "running" ? since : parts.when)(run.ago_ms),
    }),
  );
}

/**
 * @param {Description} key
 * @param {Run[]} runs
 * @param {Pool | undefined} pool
 */
function kindOf(key, runs, pool) {
  if (pool) return `pool of ${count(pool.size)}`;
  if (runs.length > 0) return "job";
  return key.class === "election" ? "election" : `${key.class} lock`;
}

/**
 * @param {Overview} cluster
 * @param {string} name
 */
export async function keyView(cluster, name) {
  const title = tag("h2.subject", tag("span.name", name));
  const key = await read("locks/describe", { key: name });
  if (key instanceof Problem) return [title, parts.trouble(key)];
  const put = await read("keys/get", { key: name });
  const item = put instanceof Problem ? undefined : put.item;
  const stored = item && itemView(item);
  // It may be a key with a value that this port does not show.
  const absent = put instanceof Problem ? parts.trouble(put) : tag("p.aside", "The cluster has no record of this key.");
  if (key.class === undefined) return [title, stored ?? absent];

  const slots = await read("jobs/runs", { key: name, limit: 10 });
  const pools = await read("pools/list", { prefix: name, limit: 1, ...within(cluster) });
  const noted = await read("notes/get", { key: name });
  await learnOwners(key);
  const runs = slots instanceof Problem ? [] : slots.items;
  const pool = pools instanceof Problem ? undefined : pools.items.find((it) => it.key === name);
  const note = noted instanceof Problem ? undefined : noted.note;
  const resize = pool && parts.command(cluster, "Give it a place more:", `pool resize ${parts.keyWords(name)} ${pool.size + 1}`);
  const views = [
    title,
    parts.facts({
      Kind: kindOf(key, runs, pool),
      Protects: key.resource && tag("span.name", key.resource),
      "Last epoch": key.epoch,
      "Its leader says": (key.value ?? key.value_hex) !== undefined && parts.valueOf(key),
      Note: note && parts.valueOf(note),
    }),
    pool ? await placesOf(cluster, name) : holdersOf(key),
    listing(key.waiting > 0 ? `Queue of ${count(key.waiting)}` : "Queue", { items: key.waiters, more: false }, "Nobody waits.", {
      Waiter: who,
      "Waits for": (waiter) => since(waiter.waited_ms),
    }),
    runs.length > 0 && runsOf(runs),
    !pool && timeline(key),
    stored,
    section("To intervene", resize ?? interventions(cluster, name, key, runs[0])),
  ];
  return views.filter((view) => view instanceof Element);
}
