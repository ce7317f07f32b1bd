// Chooses the view by the address, renews it every second, and answers the keyboard.

import { Problem, read, useToken } from "./api.js";
import { record } from "./charts.js";
import { healthWord, problems, verdict } from "./cluster.js";
import { element, patch } from "./dom.js";
import { answerTo } from "./history.js";
import { home } from "./home.js";
import { keyView } from "./key.js";
import { rewind, turn } from "./pages.js";
import { address } from "./parts.js";
import { keepRenewing, renewSoon } from "./renewal.js";
import { found, searchAgain } from "./search.js";
import { sessionView } from "./session.js";
import { largestUsers, usageView } from "./usage.js";

/** @import { Overview } from "./api.js" */

/** @param {string} id */
function byId(id) {
  return /** @type {HTMLInputElement} */ (document.getElementById(id));
}

/** @param {string} text An address may have been typed. */
function decoded(text) {
  try {
    return decodeURIComponent(text);
  } catch {
    return text;
  }
}

/**
 * @param {string} hash
 * @returns {{ view?: string, name: string, at?: number | "latest" }}
 */
function parsed(hash) {
  const [, view, name = "", at] = /^#\/(key|session|find|usage)\/(.*?)(?:\?at=(latest|\d{1,14}))?$/.exec(hash) ?? [];
  return { view, name: decoded(name), at: at === "latest" || at === undefined ? at : Number(at) };
}

/**
 * @param {Overview} cluster
 * @param {string} hash
 */
function viewOf(cluster, hash) {
  const { view, name, at } = parsed(hash);
  if (view === "key") return keyView(cluster, name, at);
  if (view === "session") return sessionView(cluster, name);
  if (view === "usage") return usageView(cluster, name);
  return view === "find" ? found(cluster, name) : home(cluster);
}

function showSearchText() {
  const { view, name } = parsed(location.hash);
  if (view === "find") byId("text").value = name;
}

async function renew() {
  const [hash, answer] = [location.hash, await read("cluster/overview")];
  const [cluster, code] = answer instanceof Problem ? [undefined, answer.code] : [answer, ""];
  if (cluster) record(cluster);
  patch(byId("verdict"), [verdict(answer)]);
  patch(byId("problems"), cluster ? problems(cluster, await largestUsers(cluster)) : []);
  byId("login").hidden = code !== "unauthenticated" && code !== "not_allowed";
  byId("name").textContent = cluster?.name ?? "";
  document.title = cluster ? `${cluster.name} is ${healthWord(cluster)} · Palisade` : "Palisade";
  // What was last seen stays, and looks old.
  byId("view").classList.toggle("old", !cluster);
  if (cluster) {
    const views = await viewOf(cluster, hash);
    // A section that is absent keeps its position, so that the others keep their focus and selection when it appears.
    if (hash === location.hash) patch(byId("view"), views.map((view) => (view instanceof Element ? view : element("div", { hidden: "" }))));
  }
}

/** @param {HTMLElement} button */
async function copy(button) {
  // Without TLS a browser gives no clipboard. The selection then waits for Ctrl-C.
  if (button.previousSibling) getSelection()?.selectAllChildren(button.previousSibling);
  const written = navigator.clipboard?.writeText(button.dataset.copy ?? "").then(() => true, () => false);
  button.textContent = (await written) ? "Copied" : "Ctrl-C";
}

addEventListener("hashchange", ({ oldURL }) => {
  const [before, now] = [parsed(new URL(oldURL).hash), parsed(location.hash)];
  // A question to the history is answered where it was asked.
  if (before.view !== now.view || before.name !== now.name) {
    if (document.activeElement !== byId("text")) byId("view").focus({ preventScroll: true });
    for (const form of byId("view").querySelectorAll("form")) form.reset();
    scrollTo(0, 0);
  }
  showSearchText();
  renewSoon();
});
addEventListener("visibilitychange", renewSoon);
addEventListener("click", ({ target }) => {
  if (!(target instanceof HTMLButtonElement)) return;
  if ("copy" in target.dataset) return void copy(target);
  if ("again" in target.dataset) searchAgain();
  if ("list" in target.dataset) {
    turn(target.dataset);
    const list = target.closest("section");
    if (list && list.getBoundingClientRect().top < 0) list.scrollIntoView();
  }
  renewSoon();
});
addEventListener("keydown", (event) => {
  if (event.key === "/" && !(event.target instanceof HTMLInputElement)) {
    event.preventDefault();
    byId("text").select();
    byId("text").focus();
  }
});
byId("search").addEventListener("submit", (event) => {
  event.preventDefault();
  location.hash = address("find", byId("text").value.trim());
  rewind(location.hash);
  searchAgain();
  renewSoon();
});
byId("view").addEventListener("submit", (event) => {
  event.preventDefault();
  if (event.target instanceof HTMLFormElement) location.hash = answerTo(event.target);
});
byId("login").addEventListener("submit", (event) => {
  event.preventDefault();
  useToken(byId("token").value.trim());
  byId("token").value = "";
  searchAgain();
  renewSoon();
});
byId("zone").textContent = `Times are in ${Intl.DateTimeFormat().resolvedOptions().timeZone}.`;
showSearchText();
void keepRenewing(renew);
