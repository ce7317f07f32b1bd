// The whole cluster, with what needs somebody first.

import { actList, newestActs } from "./acts.js";
import { Problem, read, within } from "./api.js";
import { charts } from "./charts.js";
import { members, shards } from "./cluster.js";
import { element, tag, withClass } from "./dom.js";
import { JOBS, MISSED, jobPage, missedPage } from "./jobs.js";
import { HELD, ROWS } from "./lists.js";
import { hasRows, leading, listing, paged } from "./pages.js";
import { address, badge, count, holderOf, keyLink, since, span, who } from "./parts.js";
import { deadlocks } from "./waits.js";

/** @import { Lock, Overview, Pool } from "./api.js" */
/** @import { Columns } from "./parts.js" */

/** @param {Pool} pool */
function places({ held, size, drained = [] }) {
  const bar = element("svg.meter", { "aria-hidden": "true" }, [
    element("rect", { width: `${Math.min(held / size, 1) * 100}%`, height: "100%" }),
  ]);
  return tag("div", `${count(held)} of ${count(size)} held`, bar, drained.length > 0 && badge("warn", `${count(drained.length)} drained`));
}

/** @param {Overview} cluster */
async function conflicts(cluster) {
  const title = "Resource conflicts";
  const ask = (/** @type {object} */ range) => read("resources/list", { conflicts: true, ...range, ...within(cluster) });
  const sheet = await paged(title, ROWS, ask, (it) => it.resource);
  if (!hasRows(sheet)) return false;
  const intro = tag("p", "Each of these resources is locked under several keys, so the holders do not exclude each other. Choose one key for each resource, and retire the other keys.");
  const list = listing(title, sheet, "", {
    Resource: (it) => tag("span.name", it.resource),
    Keys: ({ keys, count: all }) =>
      tag("div", keys.map((key) => tag("div", keyLink(key))), all > keys.length && tag("div.aside", `and ${count(all - keys.length)} more`)),
  }, intro);
  return withClass("alarm.warn", list);
}

/**
 * One read follows the other, so the page takes one of the few connections of an administration port.
 * @param {Overview} cluster
 */
export async function home(cluster) {
  const acts = await newestActs(cluster);
  // Only who may read all keys may read the acts and the resources.
  const isPartial = acts instanceof Problem && acts.code === "not_allowed";
  const none = (/** @type {string} */ text) => (isPartial ? "None that you have permission to read." : text);
  /**
   * @param {string} title
   * @param {string} state
   * @param {string} ifEmpty
   * @param {Columns<Lock>} columns
   */
  const locks = async (title, state, ifEmpty, columns) => {
    const ask = (/** @type {number} */ limit) => read("locks/find", { state, limit, ...within(cluster) });
    return listing(title, await leading(title, ROWS, ask, "Search for a key or an owner."), none(ifEmpty), columns);
  };
  const awaited = await locks("Locks with waiters", "awaited", "No locks have waiters.", {
    ...HELD,
    "Longest wait": (lock) => tag("b", span(lock.waited_ms ?? 0)),
  });
  awaited.firstElementChild?.append(element("a", { href: address("find", "") }, "All keys"));
  const jobs = await jobPage(cluster, "Jobs", {});
  // While all jobs fit one page, that page shows those that have failed or have missed a run.
  const isLong = !(jobs instanceof Problem) && (jobs.number > 0 || jobs.next !== undefined);
  const failed = isLong && (await jobPage(cluster, "Failed jobs", { failed: true }));
  const missed = isLong && (await missedPage(cluster, "Missed runs"));
  const pools = await paged("Pools", ROWS, (range) => read("pools/list", { ...range, ...within(cluster) }), (it) => it.key);
  const [certain = false, possible = false] = await deadlocks(cluster);
  return [
    certain,
    possible,
    members(cluster),
    charts(cluster),
    withClass("urgent", awaited),
    !isPartial && (await conflicts(cluster)),
    await locks("Quarantined locks", "quarantined", "No locks are in quarantine.", {
      ...HELD,
      Holder: ({ holder }) => holder && who(holder),
      "": ({ key }) => element("a", { href: address("key", key) }, "How to release this lock"),
    }),
    failed && hasRows(failed) && listing("Failed jobs", failed, "", JOBS),
    missed && hasRows(missed) && listing("Missed runs", missed, "", MISSED),
    listing("Jobs", jobs, none("No jobs have run."), JOBS),
    tag(
      "div.pair",
      await locks("Elections", "led", "No election has a leader.", {
        Election: (lock) => keyLink(lock.key),
        Leader: (lock) => holderOf(lock.holder, 1),
        "Leader for": ({ holder }) => holder && since(holder.held_ms),
        Candidates: (lock) => count(lock.waiting),
      }),
      listing("Pools", pools, none("There are no pools."), {
        Pool: (pool) => keyLink(pool.key),
        Places: places,
        Waiters: (pool) => count(pool.waiting),
      }),
    ),
    cluster.shards && shards(cluster.shards),
    actList(acts),
  ];
}
