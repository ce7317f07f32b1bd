// Calls of one client that travel together.

import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { once } from "node:events";
import { test } from "node:test";
import { setImmediate } from "node:timers/promises";

import { ADVISORY, BLOCKING, clientOf, gate, mock, READ, recorder, silent, times, until } from "./support.mjs";

/** A client that has a session, at a proxy that has forgotten its requests so far. */
async function started(t, proxy, url = proxy.url) {
  const client = clientOf(t, { url, ttlMs: 3_600_000 });
  const lock = await client.lock("first", ADVISORY);
  proxy.seen.length = 0;
  return [client, lock];
}

const sizes = (proxy) => proxy.bodies("batch").map(({ calls }) => calls.length);
const echo = ({ key }) => ({ ...READ, item: { key } });

test("the calls of one turn share a request and get their own answers, and a lone call is plain", async (t) => {
  const proxy = await mock(t, { "keys/get": echo });
  const [client] = await started(t, proxy);
  const items = await Promise.all(times(200, (n) => client.get(`k${n}`)));
  assert.ok(items.every(({ key }, n) => key === `k${n}`));
  await client.get("alone");
  assert.deepEqual(sizes(proxy).sort(), [128, 72]);
});

test("many callers need five connections, and keep them", async (t) => {
  const proxy = await mock(t);
  const client = clientOf(t, proxy.url);
  await Promise.all(
    times(300, async (n) => {
      for (let round = 0; round < 3; round++) await client.lock(`k${n}`, ADVISORY, () => {});
    }),
  );
  assert.ok(new Set(proxy.seen.map(({ socket }) => socket)).size <= 5);
});

test("calls gather behind two requests, releases go first, and a cancelled call is left out", async (t) => {
  const [answers, stop] = [gate(), new AbortController()];
  const proxy = await mock(t, { "keys/get": ({ key }) => (key === "slow" ? answers.then(() => READ) : READ) });
  const [client, lock] = await started(t, proxy);
  const calls = [];
  for (const count of [1, 2]) {
    calls.push(client.get("slow"));
    await proxy.until("keys/get", count);
  }
  calls.push(assert.rejects(client.get("cancelled", { signal: stop.signal }), { name: "AbortError" }));
  calls.push(...times(128, () => client.get("k")));
  await setImmediate();
  calls.push(lock.release());
  stop.abort();
  answers.open();
  await Promise.all(calls);
  assert.deepEqual([sizes(proxy), proxy.bodies("batch")[0].calls[0].path], [[128], "/v1/release"]);
  assert.ok(proxy.bodies("keys/get").every(({ key }) => key !== "cancelled"));
});

test("a stale read does not travel with calls that need a leader", async (t) => {
  const proxy = await mock(t, { "keys/get": echo });
  const [client] = await started(t, proxy);
  await Promise.all([client.get("a"), client.get("b"), client.get("old", { consistency: "stale" })]);
  assert.deepEqual(sizes(proxy), [2]);
});

test("a cancellation ends only its own call of a batch, and the last one closes the connection", async (t) => {
  const [answers, stops] = [gate(), times(2, () => new AbortController())];
  const proxy = await mock(t, { "keys/get": ({ key }) => (key === "k" ? answers.then(() => READ) : undefined) });
  const [client] = await started(t, proxy);
  const [leaving, staying] = [client.get("k", { signal: stops[0].signal }), client.get("k")];
  await proxy.until("batch", 1);
  stops[0].abort();
  await assert.rejects(leaving, { name: "AbortError" });
  answers.open();
  await staying;
  const unanswered = Promise.allSettled(times(2, () => client.get("silent", { signal: stops[1].signal })));
  await proxy.until("batch", 2);
  stops[1].abort();
  await Promise.all([unanswered, once(proxy.seen.at(-1).socket, "close")]);
});

test("only the calls that have failed are retried, and a batch with one false answer as a whole", async (t) => {
  for (const [fault, expected] of [
    [{ status: 503, code: "unavailable" }, ["a", "b", "c", "b"]],
    [{ not: "a read" }, ["a", "b", "c", "a", "b", "c"]],
  ]) {
    const faults = [fault];
    const proxy = await mock(t, { "keys/get": ({ key }) => (key === "b" && faults.shift()) || READ });
    const [client] = await started(t, proxy);
    await Promise.all(["a", "b", "c"].map((key) => client.get(key)));
    assert.deepEqual(
      proxy.bodies("keys/get").map(({ key }) => key),
      expected,
    );
  }
});

test("status 410 within a batch ends the session", async (t) => {
  const proxy = await mock(t, { "notes/set": () => ({ status: 410, code: "session_ended", cause: "evicted" }) });
  const [client, lock] = await started(t, proxy);
  await Promise.all([assert.rejects(lock.setNote("n"), { reason: "evicted" }), client.get("k")]);
  assert.deepEqual([sizes(proxy), lock.valid], [[2], false]);
});

test("calls that must pause keep no release from being sent", async (t) => {
  const proxy = await mock(t, { "keys/get": () => ({ status: 429, code: "too_many_requests", retry_after_ms: 1e6 }) });
  const [client, lock] = await started(t, proxy);
  const reads = times(600, () => client.get("k"));
  let ended = false;
  void Promise.allSettled(reads).then(() => (ended = true));
  await proxy.until("batch", 2);
  await lock.release();
  assert.equal(ended, false);
});

test("a call with little time does not spend it behind requests to a silent proxy", async (t) => {
  const [bad, good] = [await mock(t, { "keys/get": silent }), await mock(t)];
  const [client] = await started(t, bad, [bad.url, good.url]);
  const reads = [];
  for (const count of [1, 2]) {
    reads.push(client.get("k"));
    await bad.until("keys/get", count);
  }
  await Promise.all([client.lock("tried", { ...ADVISORY, timeoutMs: 0 }), ...reads]);
  assert.equal(good.bodies("keys/get").length, 2);
});

test("a silent shard holds up no calls of another", async (t) => {
  const shardOf = (key) => Number(key.startsWith("dead"));
  const proxy = await mock(t, {
    "keys/shard": ({ key }) => ({ shard: shardOf(key), shards: 2 }),
    "keys/get": ({ key }) => (shardOf(key) ? undefined : READ),
  });
  const client = clientOf(t, proxy.url);
  void Promise.allSettled(times(600, (n) => client.get(`dead${n}`)));
  await Promise.all(times(20, (n) => client.get(`k${n}`)));
  const shards = proxy.bodies("batch").map(({ calls }) => calls.filter(({ path }) => path === "/v1/keys/get"));
  assert.ok(shards.every((calls) => new Set(calls.map(({ body }) => shardOf(body.key))).size <= 1));
});

test("batches stay within the size that a proxy takes, and shrink for a load balancer that takes less", async (t) => {
  for (const bytesMax of [128 << 10, 1000]) {
    let refused = 0;
    const batch = (body, response, usual) => {
      if (Buffer.byteLength(JSON.stringify(body)) <= bytesMax) return usual(body);
      refused++;
      response.writeHead(413).end("<html>");
    };
    const [client] = await started(t, await mock(t, { batch }));
    await Promise.all(times(30, (n) => client.register(`k${n}`, "€".repeat(5000))));
    assert.equal(refused > 0, bytesMax === 1000);
  }
});

test("a gateway that blocks batches is named in the log, and gets no plain requests instead", async (t) => {
  for (const batch of BLOCKING) {
    const [proxy, logger] = [await mock(t, { batch }), recorder()];
    const client = clientOf(t, { url: proxy.url, logger });
    await client.lock("first", ADVISORY);
    const stop = new AbortController();
    const calls = Promise.allSettled(times(5, () => client.get("k", { signal: stop.signal })));
    await until(() => logger.lines.warn.some((line) => /^\/v1\/batch got status 40[345]; hint/.test(line)));
    stop.abort();
    assert.ok((await calls).every(({ status }) => status === "rejected"));
    assert.deepEqual(proxy.bodies("keys/get"), []);
  }
});
