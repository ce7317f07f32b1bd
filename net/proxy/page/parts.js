// What the views are made of: times, links, tables, and commands to copy.

import { cluster } from "./api.js";
import { element, tag } from "./dom.js";

/** @import { Ended, Holder, Item, Out, Owned, Problem, Run, Value } from "./api.js" */
/** @import { Child } from "./dom.js" */

/** @type {Record<string, string>} */
const CAUSES = {
  closed: "session closed",
  expired: "session expired",
  reported_dead: "session reported dead",
  evicted: "session evicted",
};

/** @param {string | undefined} cause */
export function causeText(cause) {
  return CAUSES[cause ?? ""] ?? "session ended";
}

/** @param {number} number */
export function count(number) {
  return number.toLocaleString("en");
}

/**
 * `shard 2`, or `shards 1, 3`.
 * @param {string} noun
 * @param {number[]} numbers
 */
export function named(noun, numbers) {
  return `${noun}${numbers.length === 1 ? "" : "s"} ${numbers.join(", ")}`;
}

const NATURAL = new Intl.Collator("en", { numeric: true });

/**
 * Orders keys as a person would: `gpus#2` comes before `gpus#10`.
 * @param {{ key: string }} a
 * @param {{ key: string }} b
 */
export function byKey(a, b) {
  return NATURAL.compare(a.key, b.key);
}

/** @param {number} ms */
export function span(ms) {
  const [s, min, h] = [Math.floor(ms / 1000), Math.floor(ms / 60_000), Math.floor(ms / 3_600_000)];
  if (s < 1) return `${ms} ms`;
  if (min < 1) return `${s} s`;
  if (h < 1) return `${min} min ${s % 60} s`;
  return h < 48 ? `${h} h ${min % 60} min` : `${Math.floor(h / 24)} days`;
}

/**
 * The time of day in the browser's zone, with the date unless it is today.
 * @param {number} agoMs
 */
export function clock(agoMs) {
  const then = new Date(Date.now() - agoMs);
  const time = then.toLocaleTimeString("en-GB", { timeStyle: "short" });
  const date = then.toLocaleDateString("en-GB", { weekday: "short", day: "numeric", month: "short" });
  return then.toDateString() === new Date().toDateString() ? `today ${time}` : `${date}, ${time}`;
}

/**
 * @param {Child} main
 * @param {Child} aside
 */
export function stacked(main, aside) {
  return tag("div.stacked", tag("div", main), tag("div.aside", aside));
}

/** @param {number} agoMs */
export function when(agoMs) {
  return stacked(clock(agoMs), `${span(agoMs)} ago`);
}

/** @param {number} ms */
export function since(ms) {
  return stacked(span(ms), `since ${clock(ms)}`);
}

/**
 * @param {"good" | "warn" | "bad" | "plain"} tone
 * @param {string} text
 */
export function badge(tone, text) {
  return tag(`span.badge.${tone}`, text);
}

/**
 * @param {"key" | "session" | "find" | "usage" | "problem" | "node"} view
 * @param {string} name
 */
export function address(view, name) {
  return `#/${view}/${encodeURIComponent(name)}`;
}

/** @param {string} key */
export function keyLink(key) {
  return element("a.name", { href: address("key", key) }, key);
}

/** The session of a holder that stands for a reservation. Its incarnation is the reservation's ID. */
export const NO_SESSION = "0-0";

/** @param {Owned} owned */
export function sessionLink({ session_id, owner }) {
  if (session_id === NO_SESSION) return tag("span.name", owner);
  return element("a.name", { href: address("session", session_id) }, owner ?? sessionName(session_id));
}

/**
 * A browser would break the ID at its hyphen.
 * @param {string} id
 */
export function sessionName(id) {
  return tag("span", "session ", tag("span.whole", id));
}

/** @param {Owned} owned */
export function who(owned) {
  if (owned.owner === undefined || owned.session_id === NO_SESSION) return sessionLink(owned);
  return stacked(sessionLink(owned), sessionName(owned.session_id));
}

/**
 * A state, and under it the operator who caused it and why.
 * @param {Element} state
 * @param {{ by?: string, reason?: string }} act
 */
export function attributed(state, { by, reason }) {
  return by === undefined ? state : tag("div", state, tag("div.text", "by ", tag("span.name", by), reason && `: ${reason}`));
}

/** @param {Ended & { what: string }} end How a grant ended. */
export function ending(end) {
  if (end.what === "forced") return attributed(badge("bad", "force-released"), end);
  if (end.what !== "session_ended") return badge("plain", end.what);
  return attributed(badge(end.cause === "closed" ? "plain" : "bad", causeText(end.cause)), end);
}

/**
 * @param {"drained" | "paused"} state
 * @param {Out} out
 */
export function outOfService(state, out) {
  return attributed(badge("warn", `${state} for ${span(out.ago_ms)}`), out);
}

/** @param {Item} item A lasting key has no session to link to. */
export function writerOf(item) {
  if (!item.lasting) return who(item);
  return item.owner === undefined ? tag("span.aside", "no owner tag") : tag("span.name", item.owner);
}

/**
 * @param {Holder | undefined} holder
 * @param {number} holding
 * @param {Child} [name]
 */
export function holderOf(holder, holding, name = holder && who(holder)) {
  if (!holder) return tag("span.aside", "free");
  const closed = holder.standing === "quarantined" && badge("bad", "in quarantine");
  return tag("div", name, holding > 1 && tag("div.aside", `and ${count(holding - 1)} more`), closed);
}

/** @param {Run} run */
export function result({ state, status, tries }) {
  if (state === "done") return badge("good", "done");
  if (state === "running") return badge("plain", `running, attempt ${tries}`);
  if (tries === 0) return badge("warn", `stopped with status ${status}`);
  return badge("bad", state === "lost" ? `no result, attempt ${tries}` : `failed with status ${status}, attempt ${tries}`);
}

/** @param {Value} given */
export function valueOf({ value, value_hex }) {
  return tag("span.name", value ?? `0x${value_hex ?? ""}`);
}

/** @param {string} word As a shell reads it back, whatever it has. */
export function quoted(word) {
  return /^[\w@%+:,./-]+$/.test(word) ? word : `'${word.replaceAll("'", "'\\''")}'`;
}

/**
 * A command for this cluster, to copy. It names every member, so that it still works when the page's node has died.
 * @param {string} purpose
 * @param {string} words
 */
export function command(purpose, words) {
  const endpoints = cluster.members.map(({ address }) => address);
  const line = `palisade ${endpoints.length > 0 ? `--endpoints ${quoted(endpoints.join(","))} ` : ""}${words}`;
  const button = element("button", { type: "button", "data-copy": line, "aria-label": `Copy: ${purpose}` }, "Copy");
  // A line must not end behind the dashes of an option.
  const code = element("code", { "data-copy": line }, line.split(/(?<= )/).map((word) => tag("span", word)));
  return tag("div.command", tag("p", purpose), tag("div", code, button));
}

/**
 * The words that end a command with a key, which may look like an option.
 * @param {string} key
 */
export function keyWords(key) {
  return `${key.startsWith("-") ? "-- " : ""}${quoted(key)}`;
}

/**
 * @template T
 * @typedef {Record<string, (item: T) => Child>} Columns
 */

/**
 * @template T
 * @param {T[]} items
 * @param {Columns<T>} columns
 */
export function table(items, columns) {
  const all = Object.entries(columns);
  const row = (/** @type {T} */ item) =>
    tag("tr", all.map(([label, cell]) => element("td", { "data-label": label }, cell(item))));
  const head = tag("tr", all.map(([label]) => element("th", { scope: "col" }, label)));
  return tag("table", tag("thead", head), tag("tbody", items.map(row)));
}

/**
 * @param {string} title
 * @param {(Child | Child[])[]} children
 */
export function section(title, ...children) {
  return element("section", { "aria-label": title }, tag("h2", title), ...children);
}

/** A refresh does not repeat a read that was refused. This button does. */
export const tryAgain = () => element("button", { type: "button", "data-again": "" }, "Try again");

/** @param {Problem} problem A missing right is never shown as an empty list. */
export function trouble(problem) {
  return tag("p.problem", problem.isRefusal ? [problem.message, " ", tryAgain()] : `Cannot load this data: ${problem.message}`);
}

/** @param {Record<string, Child>} all Those without a value are left out. */
export function facts(all) {
  const known = Object.entries(all).filter(([, value]) => value !== undefined && value !== false);
  return tag("dl", known.map(([name, value]) => tag("div", tag("dt", name), tag("dd", value))));
}
