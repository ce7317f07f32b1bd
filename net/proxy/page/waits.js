// Who waits for whom: deadlocks, and the chain of holders behind a key. These reads examine all waits of the cluster.

import { Problem, cluster, list } from "./api.js";
import { hasProblem } from "./cluster.js";
import { tag, withClass } from "./dom.js";
import { ROWS, pager, sliced } from "./pages.js";
import { badge, command, count, keyLink, section, sessionLink, span, trouble } from "./parts.js";

/** @import { Answers, Blocker, Deadlock, Wait, WhyStep } from "./api.js" */

const DEADLOCKS_A_PAGE = 3;
/** So many holders of a key, and waits of a holder, are shown in a chain. */
const BRANCHES = 5;

/** A read of all waits would wait for a dead shard, and so would the whole view. */
export function canReadWaits() {
  return cluster.trouble === undefined || !cluster.shards?.some(({ overview }) => !overview);
}

/** @param {Deadlock} deadlock */
function cycle({ links, for_ms, command: line }) {
  const link = (/** @type {Deadlock["links"][number]} */ it) =>
    tag("li", sessionLink(it), " holds ", keyLink(it.key), line ? " and waits for " : " and may be waiting for ", keyLink(it.awaits), " ", tag("span.aside", `for ${span(it.waited_ms)}`));
  if (!line) {
    return tag(
      "div.cycle",
      tag("p", `Nothing in this cycle has moved for ${span(for_ms)}:`),
      tag("ol.chain.warn", links.map(link)),
      tag("p", "A holder may just be slow while another thread or process waits. Check whether the holders are making progress."),
    );
  }
  return tag(
    "div.cycle",
    tag("p", `${links.length === 1 ? "This holder has been waiting for itself" : `These ${count(links.length)} holders have been waiting for each other`} for ${span(for_ms)}:`),
    tag("ol.chain.bad", links.map(link)),
    tag("p", "The safest way out is to stop one of these processes, and to wait for its TTL."),
    command("This command ends the deadlock by taking a lock away. The old holder may keep running without the lock:", line.replace(/^palisade /, "")),
  );
}

/** A section for the certain deadlocks, and one for the possible deadlocks. */
export async function deadlocks() {
  if (!hasProblem("deadlock", "possible_deadlock")) return [];
  const page = await list("deadlocks/list", {});
  if (page instanceof Problem) return [section("Deadlocks", trouble(page))];
  const note = () => page.more && tag("p.aside", "Some deadlocks may not be listed, because not all waits could be examined.");
  const box = (/** @type {string} */ noun, /** @type {string} */ tone, /** @type {Deadlock[]} */ items) => {
    if (items.length === 0) return false;
    const title = `${noun}s`;
    const sheet = sliced(title, DEADLOCKS_A_PAGE, items);
    const all = section(title, sheet.items.map(cycle), note(), pager(title, sheet));
    all.firstElementChild?.replaceChildren(items.length === 1 ? noun : `${count(items.length)} ${title.toLowerCase()}`);
    return withClass(`alarm.${tone}.first`, all);
  };
  const boxes = [box("Deadlock", "bad", page.items), box("Possible deadlock", "warn", page.possible)];
  return boxes.some(Boolean) ? boxes : [page.more && section("Deadlocks", note())];
}

/**
 * @template T
 * @param {T[]} all
 * @param {(item: T) => Element} line
 * @param {string} what
 */
function some(all, line, what) {
  return [...all.slice(0, BRANCHES).map(line), all.length > BRANCHES && tag("div.aside", `and ${count(all.length - BRANCHES)} more ${what}`)];
}

/** @param {Wait} wait */
function waitLine({ key, waited_ms, blocks }) {
  const aside = `for ${span(waited_ms)}${blocks ? "" : ", possibly in another thread or process"}`;
  return tag("div.awaits", "waits for ", keyLink(key), " ", tag("span.aside", aside));
}

/**
 * @param {WhyStep} step
 * @param {string} subject The key whose page this is.
 * @param {boolean} isComplete Whether all waits were examined.
 */
function stepOf({ key, waiting, holders }, subject, isComplete) {
  const holderLines = (/** @type {Blocker} */ holder) => {
    const idle = holder.standing === "quarantined" ? badge("bad", "in quarantine") : isComplete && badge("plain", "not waiting for a lock");
    return tag(
      "div",
      tag("div", holder.key !== key && [keyLink(holder.key), " is "], "held by ", sessionLink(holder), " ", tag("span.aside", `for ${span(holder.held_ms)}`), " ", holder.waits.length === 0 && idle),
      some(holder.waits, waitLine, "waits"),
    );
  };
  const title = tag("div", tag("b", key === subject ? tag("span.name", key) : keyLink(key)), " ", waiting > 0 && tag("span.aside", `${count(waiting)} waiting`));
  return tag("li", title, holders.length === 0 && tag("div", "has no holder"), some(holders, holderLines, "holders"));
}

/**
 * The chain from a key to the holders that wait for no lock. It is left out while nobody in it waits.
 * @param {string} key
 * @param {Answers["locks/why"] | Problem} answer
 */
export function why(key, answer) {
  const title = "Who waits for whom";
  if (answer instanceof Problem) return !answer.isRefusal && section(title, trouble(answer));
  const { steps, deadlock, possible_deadlock: possible, more } = answer;
  if (!steps.some((step) => step.waiting > 0)) return false;
  const sheet = sliced(title, ROWS, steps);
  const chain = section(
    title,
    tag("ol.chain.plain", sheet.items.map((step) => stepOf(step, key, !more))),
    more && tag("p.aside", "The chain may be incomplete, because not all waits could be examined."),
    pager(title, sheet),
  );
  return tag(
    "div.stack",
    deadlock && withClass("alarm.bad", section("Deadlock", cycle(deadlock))),
    possible && withClass("alarm.warn", section("Possible deadlock", cycle(possible))),
    chain,
  );
}
