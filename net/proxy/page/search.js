// The keys that have a text in their name or in an owner tag, and the session that has it as its ID.

import { Problem, list, read } from "./api.js";
import { element, tag } from "./dom.js";
import { JOBS } from "./jobs.js";
import { HELD, byCursor } from "./lists.js";
import { hasRows, listing, paged } from "./pages.js";
import { address, badge, byKey, count, holderOf, keyLink, section, sessionName, stacked, trouble, who, writerOf } from "./parts.js";

/** @import { Lock } from "./api.js" */
/** @import { Columns } from "./parts.js" */

const ROWS = 25;
/** Each request examines about 2,000 keys and owner tags of a shard. */
const REQUESTS_MAX = 1000;

/**
 * @template {"locks/search" | "keys/search"} P
 * @param {string} title
 * @param {P} path
 * @param {string} text
 */
async function search(title, path, text) {
  const crowded = (/** @type {string} */ key) => tag("span", keyLink(key), " may also match. This key has too many holders and waiters to search them all.");
  const ask = (/** @type {object} */ range) => list(path, { text: text || undefined, ...range });
  const sheet = await paged(title, ask, { rows: ROWS, requests: REQUESTS_MAX, notes: (steps) => steps.flatMap((step) => step.crowded.map(crowded)) });
  if (!(sheet instanceof Problem)) sheet.items.sort(byKey);
  return sheet;
}

/**
 * A link with the text that was searched for marked.
 * @param {string} href
 * @param {string} name
 * @param {string} text
 */
function marked(href, name, text) {
  const [, before, match, after] = new RegExp(`^(.*?)(${text.replace(/[$()*+.?[\\\]^{|}]/g, "\\$&")})(.*)`, "isu").exec(name) ?? [];
  return element("a.name", { href }, match ? [before, tag("mark", match), after] : name);
}

/**
 * @param {string} text
 * @returns {Columns<Lock>}
 */
function lockColumns(text) {
  const ownerOf = (/** @type {Lock} */ { matched }) => matched && marked(address("session", matched.session_id), matched.owner, text);
  return {
    ...HELD,
    Key: ({ key }) => marked(address("key", key), key, text),
    Holder: (lock) => {
      const { matched, holder, holding } = lock;
      if (lock.epoch === "0") return badge("plain", "job that has never run");
      if (!matched || matched.waits) return HELD.Holder(lock);
      if (matched.session_id !== holder?.session_id) return stacked(ownerOf(lock), `one of ${count(holding)} holders`);
      return holderOf(holder, holding, stacked(ownerOf(lock), sessionName(holder.session_id)));
    },
    Waiters: (lock) => (lock.matched?.waits ? tag("div", HELD.Waiters(lock), lock.waiting > 1 ? ", including " : ": ", ownerOf(lock)) : HELD.Waiters(lock)),
  };
}

/** @param {string} text It may be the ID of a session. */
async function sessionWith(text) {
  const session_id = /^(?:session )?(\d+-\d+)$/i.exec(text)?.[1];
  if (session_id === undefined) return false;
  const session = await read("sessions/describe", { session_id });
  if (session instanceof Problem) return session.isRefusal && section("Session", trouble(session));
  return (session.details ?? session.cause ?? session.owner) !== undefined && section("Session", who({ session_id, owner: session.owner }));
}

/** @param {string} text */
export async function found(text) {
  const [session, locks, items, jobs] = await Promise.all([
    sessionWith(text),
    search("Keys", "locks/search", text),
    search("Keys with values", "keys/search", text),
    text !== "" && byCursor("jobs/reports", { prefix: text })("Jobs with this prefix"),
  ]);
  return [
    tag("h2.subject", text ? ["Keys and owners that contain ", tag("span.name", text)] : "All keys"),
    session,
    listing("Keys", locks, "No lock, election, job or pool that you can read matches the search.", lockColumns(text)),
    jobs && hasRows(jobs) && listing("Jobs with this prefix", jobs, "", JOBS),
    listing("Keys with values", items, "No lasting or ephemeral key that you can read matches the search.", {
      Key: ({ key }) => marked(address("key", key), key, text),
      Kind: (item) => badge("plain", item.lasting ? "lasting" : "ephemeral"),
      Revision: (item) => item.modified,
      "Last writer": writerOf,
    }),
  ];
}
