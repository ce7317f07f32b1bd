// Who uses how much of the resources that all clients share.

import { Problem, list } from "./api.js";
import { element, tag } from "./dom.js";
import { leading, listing } from "./pages.js";
import { address, badge, count, named, stacked } from "./parts.js";

/** @import { Account, Usage } from "./api.js" */
/** @import { Columns } from "./parts.js" */

const TITLE = "Usage";
const ROWS = 20;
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

/** @param {number} number */
function bytes(number) {
  const power = Math.min(Math.floor(Math.log2(number || 1) / 10), 4);
  return `${count(Math.round((number / 1024 ** power) * 10) / 10)} ${["B", "KiB", "MiB", "GiB", "TiB"][power]}`;
}

/**
 * @param {Account} account
 * @param {string} quota
 */
function amount({ used, quotas }, quota) {
  const [inUse, most, format] = [used[quota], quotas[quota], quota === "bytes" ? bytes : count];
  if (most === undefined) return inUse !== undefined && format(inUse);
  const text = format(inUse ?? 0);
  return stacked((inUse ?? 0) > most * NEAR ? badge((inUse ?? 0) < most ? "warn" : "bad", text) : text, `of ${format(most)}`);
}

/** @type {Columns<Account>} */
const COLUMNS = {
  Account: (account) => tag("span", nameOf(account)),
  ...Object.fromEntries(Object.entries(QUOTAS).map(([quota, title]) => [title, (/** @type {Account} */ account) => amount(account, quota)])),
  Refusals: ({ refusals }) => (refusals > 0 ? badge("warn", count(refusals)) : 0),
};

/** @param {Usage} usage */
function scope({ nodes, missing, complete, largest_users }) {
  return tag(
    "div",
    largest_users.map(({ limit, quota, user }) => tag("p.problem", "Largest user: ", element("a", { href: address("usage", quota) }, nameOf(user)), ` (${limit})`)),
    !complete && tag("p.aside", "Only your own accounts are shown. To see all accounts, you need the permission to read all keys, and the node needs a leader."),
    tag("p.aside", `Watches, connections, requests and refusals are those of ${named("node", nodes)}.`),
    missing.length > 0 && tag("p.problem", `The counts of ${named("node", missing)} are missing.`),
  );
}

/** @param {string} order A quota, or else the accounts that are closest to any quota come first. */
export async function usageView(order) {
  const by = Object.hasOwn(QUOTAS, order) ? order : undefined;
  const choice = (/** @type {[string, string]} */ [quota, title]) =>
    quota === (by ?? "") ? tag("b", title) : element("a", { href: address("usage", quota) }, title);
  const choices = Object.entries({ "": "Share of a quota", ...QUOTAS }).flatMap((entry) => [" · ", choice(entry)]);
  const intro = tag("div", tag("p", "Sort by: ", choices.slice(1)));
  const ask = async (/** @type {number} */ limit) => {
    const usage = await list("usage/list", { by, limit });
    if (!(usage instanceof Problem)) intro.append(scope(usage));
    return usage;
  };
  return [listing(TITLE, await leading(TITLE, ROWS, ask, "To see all accounts, run palisade usage --all."), "Nothing is in use.", COLUMNS, intro)];
}
