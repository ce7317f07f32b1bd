// Who uses how much of the resources that all clients share.

import { Problem, seldom, within } from "./api.js";
import { element, tag } from "./dom.js";
import { leading, listing } from "./pages.js";
import { address, badge, count, stacked } from "./parts.js";

/** @import { Account, HealthProblem, Overview, Usage } from "./api.js" */
/** @import { Columns } from "./parts.js" */

const TITLE = "Usage";
const ROWS = 20;
/** Each read goes through all accounts. */
const EVERY_MS = 5000;
/** Above this share of a quota, the use stands out. The alert rule has the same threshold. */
const NEAR = 0.8;
const QUOTAS = {
  sessions: "Sessions",
  keys: "Keys",
  stored_keys: "Stored keys",
  waiters: "Waiters",
  bytes: "Bytes",
  watches: "Watches",
  connections: "Connections",
  requests_per_second: "Requests/s",
};

/** @param {Account} account */
function nameOf({ kind, account }) {
  return [kind !== "name" && `${kind} `, tag("span.name", account)];
}

/**
 * @param {Account} account
 * @param {string} quota
 */
function amount({ used, quotas }, quota) {
  const [inUse, most] = [used[quota], quotas[quota]];
  if (most === undefined) return inUse !== undefined && count(inUse);
  const text = count(inUse ?? 0);
  return stacked((inUse ?? 0) > most * NEAR ? badge((inUse ?? 0) < most ? "warn" : "bad", text) : text, `of ${count(most)}`);
}

/** @type {Columns<Account>} */
const COLUMNS = {
  Account: (account) => tag("span", nameOf(account)),
  ...Object.fromEntries(Object.entries(QUOTAS).map(([quota, title]) => [title, (/** @type {Account} */ account) => amount(account, quota)])),
  Refusals: ({ refusals }) => (refusals > 0 ? badge("warn", count(refusals)) : 0),
};

/** @param {Usage} usage */
function scope({ nodes, complete }) {
  const where = `${nodes.length === 1 ? "node" : "nodes"} ${nodes.join(", ")}`;
  return tag(
    "p.aside",
    !complete && "Only your own accounts are shown. To see all accounts, you need the permission to read all keys, and the node needs a leader. ",
    `Watches, connections, requests and refusals are those of ${where}. To cover all nodes, run `,
    tag("code", "palisade usage"),
    ".",
  );
}

/**
 * @param {Overview} cluster
 * @param {string} order A quota, or else the accounts that are closest to any quota come first.
 */
export async function usageView(cluster, order) {
  const by = Object.hasOwn(QUOTAS, order) ? order : undefined;
  const choice = (/** @type {[string, string]} */ [quota, title]) =>
    quota === (by ?? "") ? tag("b", title) : element("a", { href: address("usage", quota) }, title);
  const choices = Object.entries({ "": "Share of a quota", ...QUOTAS }).flatMap((entry) => [" · ", choice(entry)]);
  const intro = tag("div", tag("p", "Sort by: ", choices.slice(1)));
  const ask = async (/** @type {number} */ limit) => {
    const usage = await seldom(EVERY_MS, "usage/list", { by, limit, ...within(cluster) });
    if (!(usage instanceof Problem)) intro.append(scope(usage));
    return usage;
  };
  return [listing(TITLE, await leading(TITLE, ROWS, ask, "To see all accounts, run palisade usage --all."), "Nothing is in use.", COLUMNS, intro)];
}

/**
 * Returns a function that names the largest user of a problem's limit. The problem's own text names nobody, because every
 * client may read it.
 * @param {Overview} cluster
 */
export async function largestUsers(cluster) {
  const isNear = cluster.problems.some(({ reason }) => reason === "limit");
  const usage = isNear ? await seldom(EVERY_MS, "usage/list", { limit: 1, ...within(cluster) }) : undefined;
  return (/** @type {HealthProblem} */ { node, text }) => {
    if (!usage || usage instanceof Problem || (node !== undefined && !usage.nodes.includes(node))) return false;
    const found = usage.largest_users.find(({ limit }) => text.includes(limit));
    return found !== undefined && tag("p", "Largest user: ", element("a", { href: address("usage", found.quota) }, nameOf(found.user)));
  };
}
