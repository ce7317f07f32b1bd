// The verdict on the cluster, its problems, its members, and its shards. The server decides all of these.

import { cluster } from "./api.js";
import { element, tag } from "./dom.js";
import { address, badge, count, named, section, span, table, tryAgain } from "./parts.js";

/** @import { Glance, HealthProblem, Member, Problem, Shard } from "./api.js" */

const SHARDS_NAMED = 4;
/** The problems of the workload. A list shows the keys behind each, which replaces the hint. */
const LISTED = ["deadlock", "possible_deadlock", "quarantine", "conflict", "job_failed", "job_missed", "job_not_monitored"];
const ADVICE = {
  safe: { tone: "good", text: "Safe to restart now." },
  unsafe: { tone: "bad", text: "Do not restart." },
  unknown: { tone: "warn", text: "Unknown whether a restart is safe." },
};

/** @param {string} text */
function sentence(text) {
  return text.charAt(0).toUpperCase() + text.slice(1);
}

/** @param {string[]} reasons */
export function hasProblem(...reasons) {
  return cluster.problems.some(({ reason }) => reasons.includes(reason));
}

/** @param {(shard: Shard) => unknown} isSuch */
function shardsThat(isSuch) {
  return cluster.shards?.filter(isSuch).map(({ shard }) => shard) ?? [];
}

/** @param {Glance} glance Green means that no problem is listed. */
function toneOf({ sees_cluster, verdict, problems }) {
  if (!sees_cluster) return "unknown";
  return verdict === "healthy" && problems.length > 0 ? "warn" : verdict;
}

/** @param {Problem} failure Why there is no overview. */
export function noVerdict({ isRefusal, message }) {
  const title = isRefusal ? "Access denied" : "Health status unavailable: try another node";
  return tag("div.verdict.unknown", tag("h1", title), isRefusal && tryAgain(), tag("p", sentence(message)));
}

export function verdict() {
  const unknown = shardsThat(({ overview }) => !overview);
  return tag(
    `div.verdict.${toneOf(cluster)}`,
    tag("h1", sentence(cluster.summary)),
    !cluster.sees_cluster && tag("p", "The other nodes may still be serving, so open this page on another node."),
    cluster.sees_cluster && cluster.trouble !== undefined && tag("p", `Locks cannot be acquired${cluster.shards ? " in" : ":"} ${cluster.trouble}`),
    unknown.length > 0 && tag("p", `The counts and lists on this page do not include ${named("shard", unknown)}.`),
  );
}

/** @param {HealthProblem} problem Its badge links to its cause. */
export function problemRow({ severity, reason, shard, node, seen_by, for_ms, text, hint }) {
  const href = LISTED.includes(reason) ? address("problem", reason) : reason === "limit" ? address("usage", "") : address("node", `${node ?? ""}`);
  const [word, tone] = [severity.replaceAll("_", " "), ["warning", "degraded"].includes(severity) ? "warn" : "bad"];
  const where = shard === undefined ? "" : ` in shard ${shard}`;
  const observer = seen_by === undefined ? "" : ` by node ${seen_by}`;
  return tag(
    href === location.hash ? "li.current" : "li",
    element(`a.badge.${tone}`, { href, "aria-label": `${word}: ${text}` }, word),
    tag("b", sentence(text)),
    tag("p.aside", tag("code", reason), `${where}, seen${observer} ${for_ms < 1000 ? "just now" : `for ${span(for_ms)}`}`),
    hint !== undefined && !LISTED.includes(reason) && tag("p", `Hint: ${hint}`),
  );
}

/** @param {Member} member */
function advice({ restart = "unknown", restart_why, leads }) {
  const { tone, text } = ADVICE[restart];
  return [
    tag(`b.${tone}`, text),
    restart_why !== undefined && ` ${sentence(restart_why)}.`,
    restart === "safe" && leads && " The node transfers leadership on SIGTERM.",
  ];
}

/** @param {Member} member */
function stateOf({ node, trouble, leads, votes }) {
  const shardsWhere = (/** @type {(member: Member) => boolean} */ isSuch) =>
    shardsThat(({ overview }) => overview?.members.some((it) => it.node === node && isSuch(it)));
  if (!cluster.sees_cluster) return badge("plain", "unknown");
  if (trouble !== undefined) return shardsWhere((it) => it.trouble === undefined).length > 0 ? badge("warn", "partly down") : badge("bad", "down");
  if (!leads) return badge("plain", votes ? "follower" : "learner");
  if (!cluster.shards) return badge("good", "leader");
  const led = shardsWhere((it) => it.leads);
  return badge("good", led.length > SHARDS_NAMED ? `leads ${led.length} shards` : `leads ${named("shard", led)}`);
}

export function members() {
  const card = (/** @type {Member} */ member) => {
    const title = tag("div.title", tag("b", `Node ${member.node}`), stateOf(member));
    const name = location.hash === address("node", `${member.node}`) ? "li.current" : "li";
    return tag(name, title, tag("div.name.aside", member.address), tag("div.advice", advice(member)));
  };
  return tag("ul.members", cluster.members.map(card));
}

/** @param {Shard[]} all */
export function shards(all) {
  const nodes = (/** @type {Shard} */ { overview }, /** @type {(member: Member) => boolean} */ isSuch) =>
    overview?.members.filter(isSuch).map(({ node }) => node).join(", ");
  return section(
    "Shards",
    table(all, {
      Shard: ({ shard }) => `Shard ${shard}`,
      State: ({ overview, unknown = "" }) =>
        overview ? tag(`span.badge.${toneOf(overview)}`, overview.summary) : tag("span.problem", `Unknown: ${unknown.replace(/^shard \d+: /, "")}`),
      Leader: (shard) => nodes(shard, (it) => it.leads)?.replace(/^\d/, "node $&"),
      Nodes: (shard) => nodes(shard, () => true),
      Sessions: ({ overview }) => overview && count(overview.sessions),
      Held: ({ overview }) => overview && count(overview.held),
      Waiting: ({ overview }) => overview && count(overview.waiters),
    }),
  );
}
