// Which grants the client names for a wait.

import assert from "node:assert/strict";
import { test } from "node:test";

import { ADVISORY, clientOf, gate, granted, mock, program, queued, silent } from "./support.mjs";

/** A client for which every key that begins with `busy` is held, and its explanations so far. */
async function explaining(t) {
  const acquire = (body) =>
    body.key.startsWith("busy") ? queued(body) : { ...granted(body), fence: `${body.key}@1/1` };
  const proxy = await mock(t, { "locks/acquire": acquire, "elections/campaign": queued, wait: silent });
  const client = clientOf(t, { url: proxy.url, ttlMs: 3_600_000 });
  const explained = () => proxy.bodies("waits/explain").map(({ key, holding }) => [key, holding]);
  return { proxy, client, explained };
}

test("beside a lock without a callback, only waits that certainly block a grant are explained", async (t) => {
  const { proxy, client, explained } = await explaining(t);
  await client.lock("handle", ADVISORY);
  const nested = () => Promise.all([client.elect("busy/election"), client.lock("busy/nested", ADVISORY)]);
  void Promise.allSettled([
    client.lock("busy/unknown", ADVISORY),
    client.lock("outer", ADVISORY, nested),
  ]);
  await proxy.until("waits/explain", 1);
  void Promise.allSettled([client.lockAll(["a", "busy/all"], ADVISORY)]);
  await proxy.until("waits/explain", 2);
  assert.deepEqual(explained(), [
    ["busy/nested", ["outer@1/1"]],
    ["busy/all", ["a@1/1"]],
  ]);
});

test("a callback's grant is named only if the callback awaits the call", async (t) => {
  const { proxy, client, explained } = await explaining(t);
  const deep = async (call, depth = 50) => await (depth > 0 ? deep(call, depth - 1) : call());
  const awaiting = {
    returned: (call) => call(),
    deep,
    chained: (call) => call().then(String).finally(silent),
    all: (call) => Promise.all([gate(), call()]),
    settled: (call) => Promise.allSettled([call()]),
    holder: (call) => call({ holder: client.holder() }),
  };
  const others = {
    started: (call) => call().catch(silent) && gate(),
    any: (call) => Promise.any([call(), gate()]),
  };
  const ways = Object.entries({ ...awaiting, ...others });
  const settings = () => [Error.stackTraceLimit, Error.prepareStackTrace];
  const before = settings();
  for (const [key, way] of ways) {
    const call = (options) => client.lock(`busy/${key}`, { ...ADVISORY, ...options });
    client.lock(key, ADVISORY, () => way(call)).catch(silent);
  }
  await proxy.until("waits/explain", ways.length);
  const expected = ways.map(([key]) => [`busy/${key}`, key in awaiting ? [`${key}@1/1`] : []]);
  assert.deepEqual(explained().sort(), expected.sort());
  assert.deepEqual(settings(), before);
});

test("a grant is no longer named when its callback stops awaiting the call", async (t) => {
  const { proxy, client, explained } = await explaining(t);
  const enough = gate();
  client.lock("outer", ADVISORY, () => Promise.race([client.lock("busy", ADVISORY), enough]).then(gate)).catch(silent);
  await proxy.until("waits/explain", 1);
  enough.open();
  await proxy.until("waits/explain", 2);
  assert.deepEqual(explained(), [
    ["busy", ["outer@1/1"]],
    ["busy", []],
  ]);
});

test("a callback turns on no hooks for promises", async (t) => {
  const source = `import { executionAsyncId } from "node:async_hooks"; import { Client } from "palisade-client";
    await new Client().lock("k", { advisory: true }, async () => {
      const ids = [await 0 || executionAsyncId(), await 0 || executionAsyncId()];
      console.log(ids[0] === ids[1]);
    });`;
  assert.equal(await program(source, { PALISADE_URL: (await mock(t)).url }), "true");
});
