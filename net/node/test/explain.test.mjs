// Which grants the client names for a wait.

import assert from "node:assert/strict";
import { test } from "node:test";

import { ADVISORY, clientOf, granted, mock, program, queued, silent } from "./support.mjs";

/** A client for which every key that begins with `busy` is held, and its explanations so far. */
async function explaining(t) {
  const acquire = (body) =>
    body.key.startsWith("busy") ? queued(body) : { ...granted(body), fence: `${body.key}@1/1` };
  const proxy = await mock(t, { "locks/acquire": acquire, wait: silent });
  const client = clientOf(t, { url: proxy.url, ttlMs: 3_600_000 });
  const explained = () => proxy.bodies("waits/explain").map(({ key, holding }) => [key, holding]);
  return { proxy, client, explained };
}

const padded = (...fences) => [...fences, ...Array(8 - fences.length).fill("unknown@9223372036854775807/1")];

test("a wait inside a callback stays unknown however it is awaited, and a set names its own keys", async (t) => {
  const { proxy, client, explained } = await explaining(t);
  const ways = {
    returned: (call) => call,
    wrapped: (call) => new Promise((resolve, reject) => call.then((lock) => resolve(lock), reject)),
    observed: (call) => (call.catch(silent), call),
    started: (call, lock) => (call.catch(silent), lock.ended()),
  };
  for (const [key, way] of Object.entries(ways)) {
    client.lock(key, ADVISORY, (lock) => way(client.lock(`busy/${key}`, ADVISORY), lock)).catch(silent);
  }
  await proxy.until("locks/acquire", 8);
  // The second explanation shows that the review of the older waits is complete.
  for (const count of [1, 2]) {
    client.lockAll([`a${count}`, `busy/${count}`], ADVISORY).catch(silent);
    await proxy.until("waits/explain", count);
  }
  assert.deepEqual(explained(), [1, 2].map((count) => [`busy/${count}`, padded(`a${count}@1/1`)]));
});

test("a claim names the keys of a set that queues behind it, and becomes unknown when the set leaves", async (t) => {
  const [{ proxy, client, explained }, stop] = [await explaining(t), new AbortController()];
  void Promise.allSettled([client.lock("busy", ADVISORY), client.lock("busy", ADVISORY)]);
  client.lockAll(["a", "busy"], { ...ADVISORY, signal: stop.signal }).catch(silent);
  await proxy.until("waits/explain", 1);
  stop.abort();
  await proxy.until("waits/explain", 2);
  assert.deepEqual(explained().map(([, holding]) => holding), [padded("a@1/1"), padded()]);
});

test("hooks for promises are off before and after a job", async (t) => {
  const source = `import { executionAsyncId } from "node:async_hooks"; import { Client } from "palisade-client";
    const client = new Client();
    const work = async () => console.log((await 0 || executionAsyncId()) === (await 0 || executionAsyncId()));
    await client.lock("k", { advisory: true }, work);
    await client.once("job", { slot: "v1" }, () => {});
    await client.lead("election", {}, () => work().then(() => void client.close()));`;
  const proxy = await mock(t, { "elections/campaign": granted, "jobs/once": granted });
  assert.equal(await program(source, { PALISADE_URL: proxy.url }), "true\ntrue");
});
