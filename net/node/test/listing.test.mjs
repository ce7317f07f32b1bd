// Lists whose pages are of different moments, and watches that break in the middle of a revision.

import assert from "node:assert/strict";
import { test } from "node:test";

import { clientOf, mock, NOT_FOUND, READ, recorder } from "./support.mjs";

const event = (type, data, id) => `event: ${type}\n${id ? `id: ${id}\n` : ""}data: ${JSON.stringify(data)}\n\n`;
const row = (key) => event("row", { what: "stands", space: "lasting", key, value: "v", revision: "5", modified: "1" });
const change = (what, key, id) => event("change", { what, space: "lasting", key, value: "w", revision: "6" }, id);
const [LISTING, LISTED] = [event("listing", { why: "asked" }), event("listed", {}, "listed")];

/** A route that answers each watch with the next of these streams. */
const streams = (...all) => (_, response) =>
  void response.writeHead(200, { "content-type": "text/event-stream" }).end(all.shift().join(""));

async function lister(t, watch, revision = "2") {
  const page = ({ after }) =>
    after ? { ...READ, revision, items: [{ key: "b" }], more: false } : { ...READ, items: [{ key: "a" }], more: true };
  const [proxy, logger] = [await mock(t, { "keys/list": page, watch }), recorder()];
  return { proxy, warnings: logger.lines.warn, client: clientOf(t, { url: proxy.url, logger }) };
}

test("pages of one revision need no watch", async (t) => {
  const { client, proxy } = await lister(t, undefined, READ.revision);
  assert.deepEqual([(await client.list()).length, proxy.bodies("watch")], [2, []]);
});

test("a list forgets a broken listing, applies the changes within a listing, and sorts by UTF-8", async (t) => {
  for (const [asked, sent] of [["lease", "linearizable"], ["stale", undefined]]) {
    const whole = [LISTING, row("\u{1f600}"), row("gone"), change("deleted", "gone"), change("put", "\uff5e"), LISTED];
    const { client, proxy } = await lister(t, streams([LISTING, row("old")], [...whole, change("put", "later")]));
    const items = await client.list("", { consistency: asked });
    assert.deepEqual(items.map(({ key, modified }) => [key, modified]), [["\uff5e", 6n], ["\u{1f600}", 1n]]);
    assert.deepEqual(proxy.bodies("watch").map(({ consistency }) => consistency), [sent, sent]);
  }
});

test("a list warns and reads pages if its watch is refused", async (t) => {
  const problems = [[400, "bad_request"], [409, "limit_reached"], [429, "too_many_requests"]];
  for (const refuse of [...NOT_FOUND, ...problems.map(([status, code]) => () => ({ status, code }))]) {
    const { client, warnings } = await lister(t, refuse);
    assert.equal((await client.list()).length, 2);
    assert.match(warnings.join(), /one moment/);
  }
});

test("another shard's change does not complete the half of a write that a broken stream has left", async (t) => {
  const half = change("put", "a");
  const watch = streams([LISTING, LISTED, half], [change("put", "other", "2")], [half, change("put", "b", "3")]);
  const [{ client }, views] = [await lister(t, watch), []];
  for await (const view of client.follow("")) if (views.push([...view.keys()]) === 3) break;
  assert.deepEqual(views, [[], ["other"], ["other", "a", "b"]]);
});
