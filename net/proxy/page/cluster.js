// The verdict on the cluster, its members, and its shards.

import { Problem } from "./api.js";
import { tag } from "./dom.js";
import { badge, count, section, table } from "./parts.js";

/** @import { Member, Overview, Shard } from "./api.js" */

const SHARDS_NAMED = 4;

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

/**
 * Names the nodes that are the cause. The summary counts voters or shards, which then follow as an aside.
 * @param {Overview} cluster
 */
function headline({ verdict, summary, members }) {
  const causes = members.flatMap(({ trouble, votes }) => (votes && trouble !== undefined ? [trouble] : []));
  if (verdict === "healthy" || causes.length === 0) return tag("h1", sentence(summary));
  const extent = summary.replace(/^\w+: (?=\d)/, "").replace(/^(\w+): /, "$1 in ");
  const lines = causes.map((cause) => cause.replace(/^(shards? [\d, ]+): (.*)/, "$2 in $1"));
  return tag("h1", sentence(`${verdict}: ${lines.join(", ")}`), " ", tag("small", sentence(extent)));
}

/** @param {Overview | Problem} cluster */
export function verdict(cluster) {
  if (cluster instanceof Problem) {
    const isRefused = ["unauthenticated", "not_allowed", "foreign_origin"].includes(cluster.code);
    const title = isRefused ? "Access denied" : "Health status unavailable: try another node";
    return tag("div.verdict.unknown", tag("h1", title), tag("p", sentence(cluster.message)), !isRefused && tag("p", "The data below is out of date."));
  }
  return tag(
    `div.verdict.${cluster.verdict}`,
    headline(cluster),
    counted(cluster.failed_jobs, "job has failed", "jobs have failed"),
    counted(cluster.quarantined, "lock is in quarantine", "locks are in quarantine"),
    cluster.trouble !== undefined && tag("p", `Locks cannot be acquired${cluster.shards ? " in" : ":"} ${cluster.trouble}`),
    unknown(cluster).length > 0 && tag("p", `The counts and lists on this page do not include ${named(unknown(cluster))}.`),
  );
}

/**
 * @param {Overview} cluster
 * @param {Member} member
 */
function advice(cluster, { node, trouble, may_restart, leads }) {
  if (trouble !== undefined && may_restart) return `${sentence(trouble)}. Safe to restart.`;
  if (may_restart) return leads ? "Safe to restart now. The node transfers leadership on SIGTERM." : "Safe to restart now.";
  const needing = shardsWith(cluster, node, (it) => !it.may_restart);
  const before = trouble === undefined ? "" : `${sentence(trouble)}. `;
  if (cluster.shards && needing.length === 0) return `${before}A restart may be unsafe: the state of ${named(unknown(cluster))} is unknown.`;
  if (cluster.verdict === "down") return `${before}Do not restart: bring the other nodes back first.`;
  if (needing.length > 1) return `${before}Do not restart: ${needing.length === cluster.shards?.length ? "all shards" : named(needing)} need this node for a majority.`;
  return `${before}Do not restart: ${cluster.shards ? named(needing) : "the cluster"} needs this node for a majority.`;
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
    return tag("li", title, tag("div.name.aside", member.address), tag("div.advice", advice(cluster, member)));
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
        overview ? tag(`span.badge.${overview.verdict}`, overview.summary) : tag("span.problem", `Unknown: ${unknown.replace(/^shard \d+: /, "")}`),
      Leader: (shard) => nodes(shard, (it) => it.leads)?.replace(/^\d/, "node $&"),
      Nodes: (shard) => nodes(shard, () => true),
      Sessions: ({ overview }) => overview && count(overview.sessions),
      Held: ({ overview }) => overview && count(overview.held),
      Waiting: ({ overview }) => overview && count(overview.waiters),
    }),
  );
}
