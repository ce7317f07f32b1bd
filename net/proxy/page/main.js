// Keeps the page true with two loops, and answers the keyboard. One loop reads the overview, and never waits for the
// other, which reads the view that the address names.

import { Problem, abandonReads, cluster, forgetRefusals, readOverview } from "./api.js";
import { charts, record } from "./charts.js";
import { members, noVerdict, problemRow, shards, verdict } from "./cluster.js";
import { show, tag } from "./dom.js";
import { answerTo } from "./history.js";
import { causeView, home } from "./home.js";
import { keyView } from "./key.js";
import { rewind, turn } from "./pages.js";
import { address } from "./parts.js";
import { found } from "./search.js";
import { sessionView } from "./session.js";
import { usageView } from "./usage.js";

const EVERY_MS = 1000;
/** A view rests so many times as long as it took to read, which limits what an open page costs the cluster. */
const REST_FACTOR = 3;
const REST_MAX_MS = 10_000;
const OLD_MS = 5000;

/** Why the last overview, or the last view, could not be read. */
let /** @type {Problem | undefined} */ noOverview, /** @type {Problem | undefined} */ noView;
let [overviewAt, viewAt, timer, isChecking] = [0, Date.now(), 0, false];

const byId = (/** @type {string} */ id) => /** @type {HTMLInputElement} */ (document.getElementById(id));

/**
 * @param {string} hash It may have been typed.
 * @returns {{ view?: string, name: string, at?: number | "latest" }}
 */
function parsed(hash) {
  const [, view, name = "", at] = /^#\/(key|session|find|usage|problem|node)\/(.*?)(?:\?at=(latest|\d{1,14}))?$/.exec(hash) ?? [];
  try {
    return { view, name: decodeURIComponent(name), at: at === "latest" || at === undefined ? at : Number(at) };
  } catch {
    return { view, name };
  }
}

async function readView() {
  const { view, name, at } = parsed(location.hash);
  if (view === "key") return keyView(name, at);
  if (view === "session") return sessionView(name);
  if (view === "find") return found(name);
  if (view === "usage") return usageView(name);
  if (view === "problem") return causeView(name);
  return view === "node" ? [] : home();
}

/** What was last seen stays. If it may be out of date, it fades, and a bar that never scrolls away says why. */
function markAge() {
  if (!cluster) return;
  const isCutOff = !cluster.sees_cluster || (cluster.verdict === "down" && !cluster.shards);
  const isLate = Date.now() - viewAt > OLD_MS && `It was read at ${new Date(viewAt).toLocaleTimeString("en-GB")}.`;
  const why = (noOverview ?? noView)?.message ?? (isCutOff ? `The cluster's status is ${cluster.summary}.` : isLate);
  show(byId("stale"), [why && tag("p", `The data on this page may be out of date. ${why}`)]);
  byId("view").classList.toggle("old", why !== false);
  byId("nodes").classList.toggle("old", noOverview !== undefined || Date.now() - overviewAt > OLD_MS);
}

function showHealth() {
  const { view } = parsed(location.hash);
  const problems = noOverview ? [] : cluster.problems;
  show(byId("verdict"), [noOverview ? noVerdict(noOverview) : verdict()]);
  show(byId("problems"), problems.map(problemRow));
  byId("login").hidden = !noOverview?.isRefusal || noOverview.code === "foreign_origin";
  byId("name").textContent = cluster?.name ?? "";
  // A narrow tab shows only the beginning of its title.
  document.title = `${problems.length > 0 ? `(${problems.length}) ` : ""}${document.querySelector("h1")?.textContent} · ${cluster?.name ?? "Palisade"}`;
  show(byId("nodes"), cluster && (!view || view === "node") ? [members(), charts(), cluster.shards && shards(cluster.shards)] : []);
  markAge();
}

/** It also runs in a hidden tab, whose title is still seen. */
async function checkHealth() {
  markAge();
  if (isChecking) return;
  const before = !noOverview && cluster?.summary;
  isChecking = true;
  noOverview = await readOverview();
  isChecking = false;
  if (!noOverview) record();
  overviewAt = Date.now();
  showHealth();
  // Which reads a view makes depends on the problems, and on the shards that answer.
  if (!noOverview && cluster.summary !== before) void refresh();
}

/** A call replaces the one that is under way, so an answer to an earlier address is never shown. */
async function refresh() {
  clearTimeout(timer);
  const [signal, began] = [abandonReads(), Date.now()];
  if (!cluster || noOverview || document.hidden) return;
  const sections = await readView().catch((error) => (error instanceof Problem ? error : reportError(error)));
  if (signal.aborted) return;
  noView = sections instanceof Problem ? sections : undefined;
  if (Array.isArray(sections)) {
    show(byId("view"), sections);
    byId("view").classList.remove("asking");
    viewAt = began;
  }
  markAge();
  const rest = Math.min(Math.max((Date.now() - began) * REST_FACTOR, EVERY_MS), REST_MAX_MS);
  if (!noView?.isRefusal) timer = setTimeout(refresh, noView ? EVERY_MS : rest);
}

/** The user has navigated, has signed in, or has asked to try again. */
function askAgain() {
  forgetRefusals();
  void checkHealth();
  void refresh();
}

/** @param {HTMLElement} button */
async function copy(button) {
  // Without TLS a browser gives no clipboard. The selection then waits for Ctrl-C.
  if (button.previousSibling) getSelection()?.selectAllChildren(button.previousSibling);
  const written = navigator.clipboard?.writeText(button.dataset.copy ?? "").then(() => true, () => false);
  button.textContent = (await written) ? "Copied" : "Ctrl-C";
}

function showSearchText() {
  const { view, name } = parsed(location.hash);
  if (view === "find") byId("text").value = name;
}

addEventListener("hashchange", ({ oldURL }) => {
  const [before, now] = [parsed(new URL(oldURL).hash), parsed(location.hash)];
  // A question to the history is answered where it was asked. Until then, the earlier answer is hidden.
  byId("view").classList.add("asking");
  byId("view").querySelector("form")?.reset();
  if (before.view !== now.view || before.name !== now.name) {
    show(byId("view"), []);
    viewAt = Date.now();
    byId("main").focus({ preventScroll: true });
    scrollTo(0, 0);
  }
  if (cluster) showHealth();
  showSearchText();
  askAgain();
});
addEventListener("visibilitychange", () => Promise.all([checkHealth(), refresh()]));
addEventListener("click", ({ target }) => {
  if (!(target instanceof HTMLButtonElement)) return;
  if ("copy" in target.dataset) void copy(target);
  if ("again" in target.dataset) askAgain();
  if ("list" in target.dataset) {
    turn(target.dataset);
    const list = target.closest("section");
    if (list && list.getBoundingClientRect().top < 0) list.scrollIntoView();
    void refresh();
  }
});
addEventListener("keydown", (event) => {
  if (event.key === "/" && !(event.target instanceof HTMLInputElement)) {
    event.preventDefault();
    byId("text").select();
    byId("text").focus();
  }
});
addEventListener("submit", (event) => {
  event.preventDefault();
  const [form, before] = [/** @type {HTMLFormElement} */ (event.target), location.hash];
  if (form.id === "login") {
    // The token stays in this tab, until that is closed.
    sessionStorage.setItem("token", byId("token").value.trim());
    form.reset();
  } else {
    location.hash = form.id === "search" ? address("find", byId("text").value.trim()) : answerTo(form);
    rewind(location.hash);
  }
  if (location.hash === before) askAgain();
});
byId("zone").textContent = `Times are in ${Intl.DateTimeFormat().resolvedOptions().timeZone}.`;
showSearchText();
void checkHealth();
setInterval(checkHealth, EVERY_MS);
