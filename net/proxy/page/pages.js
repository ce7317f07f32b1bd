// Lists that are longer than a page: which page each one shows, and the buttons that turn it.

import { Problem } from "./api.js";
import { element, tag } from "./dom.js";
import { count, section, table, trouble } from "./parts.js";

/** @import { Page } from "./api.js" */
/** @import { Child } from "./dom.js" */
/** @import { Columns } from "./parts.js" */

/**
 * One page of a list. `next` is the cursor of the following page, `last` the number of the last page if that is known,
 * and `note` says what the list leaves out. A list that `isCut` may have rows that cannot be read. Pages count from 0.
 * @template T
 * @typedef {{ items: T[], number: number, next?: string, last?: number, note?: Child, isCut?: boolean }} Sheet
 */

/** The rows of a list that shares its view with others. */
export const ROWS = 10;
/** The most rows that one read returns. */
export const LIMIT_MAX = 1000;
const TRAILS_MAX = 100;

/**
 * The cursors that have led to the page which each list shows. They are kept by address, so that the browser's Back
 * returns to the same page.
 * @type {Map<string, string[]>}
 */
const trails = new Map();

const idOf = (/** @type {string} */ title) => `${location.hash} ${title}`;

/** @param {string} title */
export function position(title) {
  const trail = trails.get(idOf(title)) ?? [];
  return { number: trail.length, after: trail.at(-1) };
}

/** @param {DOMStringMap} button It names the page that it leads to, so a double click turns only once. */
export function turn({ list = "", to, after }) {
  const trail = trails.get(idOf(list)) ?? [];
  if (trails.size >= TRAILS_MAX) trails.clear();
  trails.set(idOf(list), after === undefined ? trail.slice(0, Number(to)) : [...trail.slice(0, Number(to) - 1), after]);
}

/** @param {string} hash */
export function rewind(hash) {
  for (const id of trails.keys()) if (id.startsWith(`${hash} `)) trails.delete(id);
}

/**
 * The page of a list that has a cursor. An answer can be short, as in a search, or at the end of a prefix that the caller
 * may read. The page then takes further requests, and ends after the last of them, even without rows.
 * @template {{ items: any[], more?: boolean, next?: string }} A
 * @param {string} title
 * @param {(range: { after?: string, limit: number }) => Promise<A | Problem>} ask
 * @param {{ cursor?: string, rows?: number, requests?: number, notes?: (answers: A[]) => Child[] }} how The `cursor` is a
 * field of the last item, unless the answer has a `next`.
 * @returns {Promise<Sheet<A["items"][number]> | Problem>}
 */
export async function paged(title, ask, { cursor = "key", rows = ROWS, requests = 20, notes = () => [] }) {
  const { number, after } = position(title);
  const [items, answers] = /** @type {[any[], A[]]} */ ([[], []]);
  let next = after;
  do {
    const answer = await ask({ after: next, limit: rows - items.length });
    if (answer instanceof Problem) return answer;
    items.push(...answer.items);
    answers.push(answer);
    next = answer.more === false ? undefined : (answer.next ?? (answer.more && items.at(-1)?.[cursor]));
  } while (next !== undefined && items.length < rows && answers.length < requests);
  const rest = next !== undefined && items.length < rows && "Only a part has been searched. Select Next to continue.";
  return { items, number, next, note: tag("div", [...new Set(notes(answers)), rest].map((note) => note && tag("p.problem", note))) };
}

/**
 * The page of a list that has been read whole.
 * @template T
 * @param {string} title
 * @param {number} rows
 * @param {T[]} all
 * @param {Child} [note]
 * @returns {Sheet<T>}
 */
export function sliced(title, rows, all, note) {
  const last = Math.max(Math.ceil(all.length / rows) - 1, 0);
  const number = Math.min(position(title).number, last);
  return { items: all.slice(number * rows, (number + 1) * rows), number, last, next: number < last ? "" : undefined, note };
}

/**
 * The page of a list of which only the beginning can be read.
 * @template T
 * @param {string} title
 * @param {number} rows
 * @param {(limit: number) => Promise<Page<T> | Problem>} ask
 * @param {string} advice How to see the rest.
 * @returns {Promise<Sheet<T> | Problem>}
 */
export async function leading(title, rows, ask, advice) {
  const limit = Math.min((position(title).number + 1) * rows, LIMIT_MAX);
  const page = await ask(limit);
  if (page instanceof Problem) return page;
  const sheet = sliced(title, rows, page.items);
  if (!page.more) return sheet;
  if (page.items.length === limit && limit < LIMIT_MAX) return { ...sheet, last: undefined, next: "" };
  return { ...sheet, last: undefined, isCut: true, note: `This list may be incomplete. ${advice}` };
}

/**
 * @param {string} list
 * @param {Sheet<unknown>} sheet
 */
export function pager(list, { number, next, last }) {
  if (number === 0 && next === undefined) return false;
  const button = (/** @type {string} */ text, /** @type {Record<string, string | number> | false} */ target) =>
    element("button", { type: "button", ...(target ? { "data-list": list, ...target } : { disabled: "" }) }, text);
  return element(
    "nav.pager",
    { "aria-label": `Pages of ${list}` },
    button("Previous", number > 0 && { "data-to": number - 1 }),
    tag("span.aside", `Page ${count(number + 1)}`, last !== undefined && ` of ${count(last + 1)}`),
    button("Next", next !== undefined && { "data-to": number + 1, "data-after": next }),
  );
}

/**
 * A section with a table, or with the reason why it has none.
 * @template T
 * @param {string} title
 * @param {Sheet<T> | Problem} sheet
 * @param {Child} ifEmpty
 * @param {Columns<T>} columns
 * @param {Child | Child[]} [intro]
 */
export function listing(title, sheet, ifEmpty, columns, intro) {
  if (sheet instanceof Problem) return section(title, intro, trouble(sheet), pager(title, { items: [], ...position(title) }));
  const empty = sheet.next === undefined && !sheet.isCut && ifEmpty !== false && (sheet.number > 0 ? "There are no more results." : ifEmpty);
  return section(
    title,
    intro,
    sheet.items.length > 0 ? table(sheet.items, columns) : tag("p.aside", empty),
    tag("div.note", sheet.note),
    pager(title, sheet),
  );
}

/**
 * Whether a list has anything to show: some sections appear only then.
 * @param {Sheet<unknown> | Problem} sheet
 */
export function hasRows(sheet) {
  return !(sheet instanceof Problem) && (sheet.items.length > 0 || sheet.number > 0);
}
