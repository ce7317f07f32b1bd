// The verdict on the cluster, and its members.

import { Problem } from "./api.js";
import { tag } from "./dom.js";
import { badge, count } from "./parts.js";

/** @import { Member, Overview } from "./api.js" */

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

/** @param {Overview | Problem} cluster */
export function verdict(cluster) {
  if (cluster instanceof Problem) {
    const isRefused = ["unauthenticated", "not_allowed", "foreign_origin"].includes(cluster.code);
    const title = isRefused ? "Not allowed" : "No verdict from here: try another node";
    return tag("div.verdict.unknown", tag("h1", title), tag("p", sentence(cluster.message)), !isRefused && tag("p", "What is shown below is old."));
  }
  return tag(
    `div.verdict.${cluster.verdict}`,
    tag("h1", sentence(cluster.summary)),
    counted(cluster.failed_jobs, "job has failed", "jobs have failed"),
    counted(cluster.quarantined, "lock is in quarantine", "locks are in quarantine"),
    cluster.trouble !== undefined && tag("p", `Nothing can be locked: ${cluster.trouble}`),
  );
}

/**
 * @param {Overview} cluster
 * @param {Member} member
 */
function advice(cluster, { trouble, may_restart, leads }) {
  if (trouble !== undefined) return `${sentence(trouble)}. May restart.`;
  if (may_restart) return leads ? "May restart now: it hands over at SIGTERM." : "May restart now.";
  return cluster.verdict === "down" ? "Do not restart: bring the others back." : "Do not restart: a majority needs it.";
}

/** @param {Overview} cluster */
export function members(cluster) {
  const card = (/** @type {Member} */ member) => {
    const role = member.leads ? "leader" : member.votes ? "follower" : "learner";
    const state = member.trouble === undefined ? badge(member.leads ? "good" : "plain", role) : badge("bad", "down");
    const title = tag("div.title", tag("b", `Node ${member.node}`), state);
    return tag("li", title, tag("div.name.aside", member.address), tag("div.advice", advice(cluster, member)));
  };
  return tag("ul.members", cluster.members.map(card));
}
