// The verdict on the cluster, its problems, its members, and its shards. The server decides all of these.

import { Problem } from "./api.js";
import { tag } from "./dom.js";
import { badge, count, section, span, table } from "./parts.js";

/** @import { Glance, HealthProblem, Member, Overview, Shard } from "./api.js" */

const SHARDS_NAMED = 4;
const ADVICE = {
  safe: { tone: "good", text: "Safe to restart now." },
  unsafe: { tone: "bad", text: "Do not restart." },
  unknown: { tone: "warn", text: "Unknown whether a restart is safe." },
};

/** @param {string} text */
function sentence(text) {
  return text.charAt(0).toUpperCase() + text.slice(1);
}

/**
 * @param {number} number
 * @param {string} one
 * @param {string} many
 */
function counted(number, one, many) {
  return number > 0 && badge("bad", `${count(number)} ${number === 1 ? one : many}`);
}

/** @param {Shard[]} shards */
function named(shards) {
  return `${shards.length === 1 ? "shard" : "shards"} ${shards.map(({ shard }) => shard).join(", ")}`;
}

/** @param {Overview} cluster */
function unknown(cluster) {
  return cluster.shards?.filter(({ overview }) => !overview) ?? [];
}

/** @param {Glance} glance */
export function healthWord({ sees_cluster, verdict }) {
  return sees_cluster ? verdict : "unknown";
}

/** @param {Glance} glance Green means that no problem is listed. */
function toneOf(glance) {
  const word = healthWord(glance);
  return word === "healthy" && glance.problems.length ? "warn" : word;
}

/** @param {Overview | Problem} cluster */
export function verdict(cluster) {
  if (cluster instanceof Problem) {
    const isRefused = ["unauthenticated", "not_allowed", "foreign_origin"].includes(cluster.code);
    const title = isRefused ? "Access denied" : "Health status unavailable: try another node";
    return tag("div.verdict.unknown", tag("h1", title), tag("p", sentence(cluster.message)), !isRefused && tag("p", "The data below is out of date."));
  }
  return tag(
    `div.verdict.${toneOf(cluster)}`,
    tag("h1", sentence(cluster.summary)),
    counted(cluster.failed_jobs, "job has failed", "jobs have failed"),
    counted(cluster.quarantined, "lock is in quarantine", "locks are in quarantine"),
    !cluster.sees_cluster && tag("p", "The other nodes may still be serving, so open this page on another node. The data below may be out of date."),
    cluster.sees_cluster && cluster.trouble !== undefined && tag("p", `Locks cannot be acquired${cluster.shards ? " in" : ":"} ${cluster.trouble}`),
    unknown(cluster).length > 0 && tag("p", `The counts and lists on this page do not include ${named(unknown(cluster))}.`),
  );
}

/**
 * @param {Overview} cluster
 * @param {(problem: HealthProblem) => Element | false} largestUser
 */
export function problems(cluster, largestUser) {
  return cluster.problems.map((problem) => {
    const { severity, reason, shard, seen_by, for_ms, text, hint } = problem;
    const where = shard === undefined ? "" : ` in shard ${shard}`;
    const observer = seen_by === undefined ? "" : ` by node ${seen_by}`;
    return tag(
      "li",
      badge(["warning", "degraded"].includes(severity) ? "warn" : "bad", severity.replaceAll("_", " ")),
      tag(
        "div",
        tag("p", tag("b", sentence(text))),
        largestUser(problem),
        hint !== undefined && tag("p", `Hint: ${hint}`),
        tag("p.aside", tag("code", reason), `${where}, seen${observer} ${for_ms < 1000 ? "just now" : `for ${span(for_ms)}`}`),
      ),
    );
  });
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

/**
 * The shards in which a node is such a member.
 * @param {Overview} cluster
 * @param {number} node
 * @param {(member: Member) => boolean} isSuch
 */
function shardsWith(cluster, node, isSuch) {
  return cluster.shards?.filter(({ overview }) => overview?.members.some((it) => it.node === node && isSuch(it))) ?? [];
}

/**
 * @param {Overview} cluster
 * @param {Member} member
 */
function stateOf(cluster, { node, trouble, leads, votes }) {
  if (!cluster.sees_cluster) return badge("plain", "unknown");
  if (trouble !== undefined) return shardsWith(cluster, node, (it) => it.trouble === undefined).length > 0 ? badge("warn", "partly down") : badge("bad", "down");
  if (!leads) return badge("plain", votes ? "follower" : "learner");
  if (!cluster.shards) return badge("good", "leader");
  const led = shardsWith(cluster, node, (it) => it.leads);
  return badge("good", led.length > SHARDS_NAMED ? `leads ${led.length} shards` : `leads ${named(led)}`);
}

/** @param {Overview} cluster */
export function members(cluster) {
  const card = (/** @type {Member} */ member) => {
    const title = tag("div.title", tag("b", `Node ${member.node}`), stateOf(cluster, member));
    return tag("li", title, tag("div.name.aside", member.address), tag("div.advice", advice(member)));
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
