// Chooses the view by the address, renews it every second, and answers the keyboard.

import { Problem, read, useToken } from "./api.js";
import { record } from "./charts.js";
import { verdict } from "./cluster.js";
import { patch } from "./dom.js";
import { found, home } from "./home.js";
import { keyView } from "./key.js";
import { address } from "./parts.js";
import { sessionView } from "./session.js";

/** @import { Overview } from "./api.js" */

const RENEW_MS = 1000;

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
 * @param {Overview} cluster
 * @param {string} hash
 */
function viewOf(cluster, hash) {
  const [, view, name = ""] = /^#\/(key|session|find)\/(.*)$/.exec(hash) ?? [];
  if (view === "key") return keyView(cluster, decoded(name));
  if (view === "session") return sessionView(cluster, decoded(name));
  return view === "find" ? found(cluster, decoded(name)) : home(cluster);
}

async function renew() {
  const [hash, answer] = [location.hash, await read("cluster/overview")];
  const [cluster, code] = answer instanceof Problem ? [undefined, answer.code] : [answer, ""];
  if (cluster) record(cluster);
  patch(byId("verdict"), [verdict(answer)]);
  byId("login").hidden = code !== "unauthenticated" && code !== "not_allowed";
  byId("name").textContent = cluster?.name ?? "";
  document.title = cluster ? `${cluster.name} is ${cluster.verdict} · Palisade` : "Palisade";
  // What was last seen stays, and looks old.
  byId("view").classList.toggle("old", !cluster);
  if (cluster) {
    const views = await viewOf(cluster, hash);
    if (hash === location.hash) patch(byId("view"), views);
  }
}

let wake = () => {};
let isAsked = false;

function renewSoon() {
  isAsked = true;
  wake();
}

async function run() {
  for (;;) {
    isAsked = false;
    if (!document.hidden) await renew().catch(reportError);
    if (isAsked) continue;
    await new Promise((resolve) => {
      wake = () => resolve(undefined);
      setTimeout(wake, RENEW_MS);
    });
  }
}

/** @param {HTMLElement} button */
async function copy(button) {
  // Without TLS a browser gives no clipboard. The selection then waits for Ctrl-C.
  if (button.previousSibling) getSelection()?.selectAllChildren(button.previousSibling);
  const written = navigator.clipboard?.writeText(button.dataset.copy ?? "").then(() => true, () => false);
  button.textContent = (await written) ? "Copied" : "Ctrl-C";
}

addEventListener("hashchange", () => {
  if (document.activeElement !== byId("prefix")) byId("view").focus({ preventScroll: true });
  scrollTo(0, 0);
  renewSoon();
});
addEventListener("visibilitychange", renewSoon);
addEventListener("click", ({ target }) => {
  if (target instanceof HTMLElement && "copy" in target.dataset) void copy(target);
});
addEventListener("keydown", (event) => {
  if (event.key === "/" && !(event.target instanceof HTMLInputElement)) {
    event.preventDefault();
    byId("prefix").select();
    byId("prefix").focus();
  }
});
byId("search").addEventListener("submit", (event) => {
  event.preventDefault();
  location.hash = address("find", byId("prefix").value.trim());
});
byId("login").addEventListener("submit", (event) => {
  event.preventDefault();
  useToken(byId("token").value.trim());
  byId("token").value = "";
  renewSoon();
});
byId("zone").textContent = `Times are in ${Intl.DateTimeFormat().resolvedOptions().timeZone}.`;
void run();
