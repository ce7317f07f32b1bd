// Who held or changed a key, from the nodes' records. They are read from disk, so they are shown only when asked for.

import { Problem, read } from "./api.js";
import { element, tag } from "./dom.js";
import { listing, paged } from "./pages.js";
import { address, attributed, badge, causeText, count, ending, keyLink, section, span, stacked, table, who } from "./parts.js";

/** @import { Answers, KeyChange, Tenure } from "./api.js" */
/** @import { Sheet } from "./pages.js" */
/** @import { Columns } from "./parts.js" */

const TITLE = "History";
const ROWS = 25;
/** The status of a run that exceeded `--max-time`. */
const TIMED_OUT = 124;
const MINUTE_MS = 60_000;
const DAY_MS = 86_400_000;

/** @type {Record<string, string>} */
const GAPS = {
  forgotten: "the node's history does not go back that far",
  missed: "the node was down or could not keep up",
  damaged: "a history file is damaged",
  off: "history is disabled on the node",
};

/** @param {number} ms Since 1970. */
function moment(ms) {
  return new Date(ms).toLocaleString("en-GB", { dateStyle: "medium", timeStyle: "medium" });
}

/** @param {number} ms Since 1970. It becomes the value of a `datetime-local` field. */
function fieldValue(ms) {
  return new Date(ms - new Date(ms).getTimezoneOffset() * MINUTE_MS).toISOString().slice(0, 16);
}

/**
 * If the clocks went back and showed this time twice, a note that links to the other occurrence.
 * @param {string} key
 * @param {number} at
 */
function ambiguity(key, at) {
  const shift = (new Date(at + DAY_MS).getTimezoneOffset() - new Date(at - DAY_MS).getTimezoneOffset()) * MINUTE_MS;
  const other = [at - shift, at + shift].find((ms) => ms !== at && fieldValue(ms) === fieldValue(at));
  if (other === undefined) return false;
  const link = element("a", { href: `${address("key", key)}?at=${other}` }, `Show the ${other < at ? "first" : "second"} occurrence`);
  return tag("p.problem", "This time is ambiguous, because the clocks went back and showed it twice. ", link);
}

/**
 * @param {string} key
 * @param {number | "latest" | undefined} at
 */
function question(key, at) {
  const value = fieldValue(typeof at === "number" ? at : Date.now());
  return element(
    "form.question",
    { "data-key": key },
    tag("label", "Who held or changed this key at ", element("input", { type: "datetime-local", name: "at", required: "", autocomplete: "off", value })),
    tag("button", "Show"),
    at !== "latest" && element("a", { href: `${address("key", key)}?at=latest` }, "All holders and changes, newest first"),
    typeof at === "number" && [ambiguity(key, at), tag("p.aside", `Holders and changes in the minute from ${moment(at)}:`)],
  );
}

/** @param {HTMLFormElement} form The address that answers it. */
export function answerTo(form) {
  const field = /** @type {HTMLInputElement} */ (form.elements.namedItem("at"));
  const at = Math.max(new Date(field.value).getTime(), 0);
  if (at > 0 && fieldValue(at) !== field.value) {
    field.setCustomValidity("This time does not exist, because the clocks skipped it.");
    field.reportValidity();
    for (const event of ["input", "reset"]) form.addEventListener(event, () => field.setCustomValidity(""), { once: true });
    return location.hash;
  }
  return `${address("key", form.dataset.key ?? "")}?at=${at}`;
}

/** @param {Omit<Answers["locks/history"], "items">} page */
function omissions({ gaps, node, unlisted }) {
  const lines = gaps.map(({ from_ms, until_ms, why }) => {
    const when = from_ms === undefined ? `before ${moment(until_ms)}` : `from ${moment(from_ms)} to ${moment(until_ms)}`;
    if (why === "thinned") return `Grants that ended ${when} may be missing, because grants of busy keys were deleted to make room.`;
    return `Node ${node} has no record of grants that ended ${when}, because ${GAPS[why] ?? why}. Try another node.`;
  });
  return [...lines, unlisted > 0 && `${count(unlisted)} current holders are not listed.`];
}

/**
 * @param {string} key
 * @param {number | "latest"} at
 */
export function readHistory(key, at) {
  const period = at === "latest" ? {} : { since_ms: at, until_ms: at + MINUTE_MS - 1 };
  const ask = async (/** @type {object} */ range) => {
    const page = await read("locks/history", { key, ...period, ...range });
    return page instanceof Problem ? page : { ...page, items: [...page.items, ...(page.changes ?? [])] };
  };
  return paged(TITLE, ask, { rows: ROWS, notes: (pages) => pages.flatMap(omissions) });
}

/** @param {Tenure} tenure */
function heldText({ held_ms = 0, outage, quarantine }) {
  if (outage) return `held at least ${span(held_ms)} before the outage`;
  return quarantine?.since_ms === undefined ? `after ${span(held_ms)}` : `held ${span(held_ms)} before the quarantine`;
}

/** @param {Tenure} tenure */
function runOf({ run }) {
  if (run === undefined) return false;
  const { slot, state, status } = run;
  const failure = state === "lost" ? "no result" : `failed with status ${status}${status === TIMED_OUT ? " (timed out)" : ""}`;
  const result = state === "done" ? badge("good", state) : state === "running" ? badge("plain", state) : badge("bad", failure);
  return stacked(result, `slot ${slot}`);
}

/** @param {Tenure} it */
function endOf(it) {
  const { ended, quarantine, outage } = it;
  if (it.overheld) return badge("bad", "over its maximum hold time");
  const held = quarantine ? attributed(badge("bad", "in quarantine"), it) : badge("good", "still held");
  const main = ended === undefined ? held : ending({ ...it, what: ended });
  const notes = [
    quarantine && `${ended === undefined ? "" : "was in quarantine: "}${causeText(quarantine.cause)}`,
    outage && `in an outage of the cluster, between ${moment(outage.from_ms)} and ${moment(outage.until_ms)}`,
  ].filter(Boolean);
  return notes.length > 0 ? stacked(main, notes.join(" ")) : main;
}

/** @param {Tenure | KeyChange} it */
function nameOf({ name, address }) {
  return tag("div.aside", [name, address].filter(Boolean).join(" from "));
}

/** @type {Columns<KeyChange>} */
const CHANGES = {
  Writer: (it) => tag("div", it.owner === undefined ? tag("span.aside", "no owner tag") : tag("span.name", it.owner), nameOf(it)),
  Change: (it) => badge("plain", it.change),
  Revision: (it) => it.revision,
  Time: (it) => moment(it.time_ms),
};

/**
 * @param {string} key
 * @param {boolean} isPool
 * @param {number | "latest" | undefined} at The beginning of the minute that is asked for.
 * @param {Sheet<Tenure | KeyChange> | Problem | false} sheet
 */
export function history(key, isPool, at, sheet) {
  if (!sheet) return section(TITLE, question(key, at));
  const rows = sheet instanceof Problem ? [] : sheet.items;
  const changes = rows.filter((it) => "change" in it);
  const items = rows.filter((it) => "epoch" in it);
  const ifEmpty = changes.length === 0 && `No holders or changes are recorded${at === "latest" ? "" : " for that minute"}.`;
  return listing(TITLE, sheet instanceof Problem ? sheet : { ...sheet, items }, ifEmpty, {
    Holder: (it) => tag("div", who(it), nameOf(it)),
    ...(isPool && { Place: (/** @type {Tenure} */ it) => keyLink(it.key) }),
    Epoch: ({ epoch, shared }) => (shared ? `${epoch}, shared` : epoch),
    From: (it) => moment(it.from_ms),
    Until: (it) => it.until_ms !== undefined && stacked(moment(it.until_ms), heldText(it)),
    ...(items.some((it) => it.run) && { Run: runOf }),
    End: endOf,
  }, [question(key, at), changes.length > 0 && table(changes, CHANGES)]);
}
