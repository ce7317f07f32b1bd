// The keys that have a text in their name or in an owner tag.

import { Problem, read, within } from "./api.js";
import { element, tag } from "./dom.js";
import { JOBS, jobPage } from "./jobs.js";
import { HELD } from "./lists.js";
import { hasRows, listing, position } from "./pages.js";
import {
  address, badge, byKey, count, holderOf, keyLink, sessionName, since, span, stacked, writerOf,
} from "./parts.js";
import { renewSoon } from "./renewal.js";

/** @import { Lock, Overview, Step } from "./api.js" */
/** @import { Sheet } from "./pages.js" */
/** @import { Columns } from "./parts.js" */

/**
 * The search for one page. `cursor` is the last key that it has examined.
 * @template T
 * @typedef {{ id: string, items: T[], crowded: string[], cursor?: string, steps: number, isOver: boolean, began: number }} Scan
 */

const ROWS = 25;
/** A search of so few requests is repeated in every renewal. A longer one would burden the cluster. */
const LIVE_STEPS = 15;
/** A page ends after so many requests, even without rows. */
const STEPS_MAX = 2500;
/** How long a search runs before it shows what it has found so far. */
const TURN_MS = 300;

/** @type {Map<string, Scan<any>>} */
const scans = new Map();

export function searchAgain() {
  scans.clear();
}

/**
 * @param {Scan<unknown>} scan
 * @param {boolean} isFull
 */
function progress({ isOver, cursor, steps, began, crowded }, isFull) {
  const reached = tag("span.name", cursor);
  if (!isOver) return tag("p.problem", "Still searching. Current key: ", reached);
  const again = element("button", { type: "button", "data-again": "" }, "Search again");
  return tag(
    "div",
    !isFull && cursor !== undefined && tag("p.problem", "Only the keys up to ", reached, " have been searched. Select Next to continue."),
    crowded.map((key) => tag("p.problem", keyLink(key), " may also match. This key has too many holders and waiters to search them all.")),
    steps > LIVE_STEPS && tag("p", `This search started ${span(Date.now() - began)} ago. It is too large to refresh automatically. `, again),
  );
}

/**
 * Continues the search for the page that a list shows.
 * @template {{ key: string }} T
 * @param {string} title
 * @param {object} fields
 * @param {(fields: object) => Promise<Step<T> | Problem>} ask
 * @returns {Promise<(Sheet<T> & { isOver: boolean, age: number }) | Problem>}
 */
async function search(title, fields, ask) {
  const { number, after } = position(title);
  const id = JSON.stringify([fields, after]);
  /** @type {Scan<T> | undefined} */
  let scan = scans.get(title);
  if (scan?.id !== id || (scan.isOver && scan.steps <= LIVE_STEPS)) {
    scan = { id, items: [], crowded: [], cursor: after, steps: 0, isOver: false, began: Date.now() };
    scans.set(title, scan);
  }
  for (const end = Date.now() + TURN_MS; !scan.isOver && (scan.steps < LIVE_STEPS || Date.now() < end); scan.steps++) {
    // One row more than a page has tells whether another page follows.
    const step = await ask({ ...fields, after: scan.cursor, limit: ROWS + 1 - scan.items.length });
    if (step instanceof Problem) return step;
    scan.items.push(...step.items);
    scan.crowded.push(...step.crowded);
    scan.cursor = step.next;
    scan.isOver = step.next === undefined || scan.items.length > ROWS || scan.steps + 1 >= STEPS_MAX;
  }
  if (!scan.isOver) renewSoon();
  const [items, isFull, { isOver }] = [scan.items.slice(0, ROWS), scan.items.length > ROWS, scan];
  const next = isFull ? items.at(-1)?.key : scan.cursor;
  const age = scan.steps > LIVE_STEPS ? Date.now() - scan.began : 0;
  return { items: items.sort(byKey), number, next: isOver ? next : undefined, note: progress(scan, isFull), isOver, age };
}

/**
 * A link with the text that was searched for marked. Like the cluster, it ignores only the case of ASCII letters.
 * @param {string} href
 * @param {string} name
 * @param {string} text
 */
function marked(href, name, text) {
  const lower = (/** @type {string} */ it) => it.replace(/[A-Z]/g, (letter) => letter.toLowerCase());
  const at = text ? lower(name).indexOf(lower(text)) : -1;
  const end = at + text.length;
  return element("a.name", { href }, at < 0 ? name : [name.slice(0, at), tag("mark", name.slice(at, end)), name.slice(end)]);
}

/**
 * @param {string} text
 * @param {number} age Of the rows.
 * @returns {Columns<Lock>}
 */
function lockColumns(text, age) {
  const ownerOf = (/** @type {Lock} */ { matched }) => matched && marked(address("session", matched.session_id), matched.owner, text);
  return {
    ...HELD,
    Key: ({ key }) => marked(address("key", key), key, text),
    Holder: (lock) => {
      const { matched, holder, holding } = lock;
      if (!matched || matched.waits) return HELD.Holder(lock);
      if (matched.session_id !== holder?.session_id) return stacked(ownerOf(lock), `one of ${count(holding)} holders`);
      return holderOf(holder, holding, stacked(ownerOf(lock), sessionName(holder.session_id)));
    },
    "Held for": ({ holder }) => holder && since(holder.held_ms + age),
    Waiters: (lock) => (lock.matched?.waits ? tag("div", HELD.Waiters(lock), lock.waiting > 1 ? ", including " : ": ", ownerOf(lock)) : HELD.Waiters(lock)),
  };
}

/**
 * @param {Overview} cluster
 * @param {string} text
 */
export async function found(cluster, text) {
  const asked = { text: text || undefined, ...within(cluster) };
  const locks = await search("Keys", asked, (fields) => read("locks/search", fields));
  const items = await search("Keys with values", asked, (fields) => read("keys/search", fields));
  const jobs = await jobPage(cluster, "Jobs with this prefix", { prefix: text });
  const none = (/** @type {{ isOver: boolean } | Problem} */ sheet, /** @type {string} */ what) =>
    !(sheet instanceof Problem) && sheet.isOver && `No ${what} that you can read matches the search.`;
  return [
    tag("h2.subject", text ? ["Keys and owners that contain ", tag("span.name", text)] : "All keys"),
    listing("Keys", locks, none(locks, "lock, election, job or pool"), lockColumns(text, locks instanceof Problem ? 0 : locks.age)),
    text !== "" && hasRows(jobs) && listing("Jobs with this prefix", jobs, "", JOBS),
    listing("Keys with values", items, none(items, "lasting or ephemeral key"), {
      Key: ({ key }) => marked(address("key", key), key, text),
      Kind: (item) => badge("plain", item.lasting ? "lasting" : "ephemeral"),
      Revision: (item) => item.modified,
      "Last writer": writerOf,
    }),
  ];
}
