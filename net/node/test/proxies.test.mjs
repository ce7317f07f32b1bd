// What the client does with proxies that misbehave.

import assert from "node:assert/strict";
import { once } from "node:events";
import http from "node:http";
import net from "node:net";
import os from "node:os";
import { join } from "node:path";
import process from "node:process";
import { test } from "node:test";

import { ADVISORY, clientOf, folder, GRANTED, listen, mock } from "./support.mjs";

const silent = () => undefined;

test("a proxy that accepts and never answers is passed, with the same secret", async (t) => {
  const [dead, alive] = [await mock(t, { "sessions/open": silent }), await mock(t)];
  const lock = await clientOf(t, { url: [dead.url, alive.url], ttlMs: 3000 }).lock("k", ADVISORY);
  assert.deepEqual(alive.bodies("sessions/open"), dead.bodies("sessions/open"));
  assert.ok(lock.valid);
  assert.equal(dead.seen.length, 1);
});

test("another kind of port is named as such", async (t) => {
  const binary = net.createServer((socket) => socket.write("\x10\0\0\0no HTTP"));
  const admin = http.createServer((_, response) => response.writeHead(404).end());
  for (const server of [binary, admin]) {
    const client = clientOf(t, await listen(t, server));
    const calls = [() => client.get("k"), () => client.lock("k", ADVISORY), () => client.follow("").next()];
    for (const call of calls) await assert.rejects(call, { code: "misconfigured", message: /binary port/ });
  }
});

test("a redirect is not followed", async (t) => {
  const other = await mock(t);
  const proxy = await mock(t, {
    "keys/get": (_, response) => void response.writeHead(307, { location: other.url }).end(),
  });
  await assert.rejects(clientOf(t, proxy.url).get("k"), { code: "misconfigured" });
  assert.deepEqual(other.seen, []);
});

test("calls one after the other share a connection, and renewals have their own", async (t) => {
  const proxy = await mock(t);
  const client = clientOf(t, proxy.url);
  for (let n = 0; n < 5; n++) await client.lock("k", ADVISORY, () => {});
  assert.equal(new Set(proxy.seen.map(({ socket }) => socket)).size, 2);
});

test("epochs beyond 2^53 and bytes arrive whole", async (t) => {
  const note = { epoch: "1", value_hex: "ff00" };
  const proxy = await mock(t, {
    "locks/acquire": () => ({ ...GRANTED, epoch: "9007199254740993", signature: null, note }),
  });
  const lock = await clientOf(t, proxy.url).lock("k", ADVISORY);
  assert.deepEqual(
    [lock.epoch, lock.signature, lock.note.bytes],
    [9007199254740993n, undefined, Uint8Array.of(255, 0)],
  );
});

test("a suspend is known at the first question, and a later call opens a new session", async (t) => {
  if (process.platform !== "linux") return t.skip("SKIPPED: only on Linux does the uptime tell of a suspend");
  const proxy = await mock(t);
  const client = clientOf(t, proxy.url);
  const lock = await client.lock("k", ADVISORY);
  const { signal } = lock;
  const uptime = os.uptime;
  os.uptime = () => uptime() + 30;
  assert.deepEqual([lock.valid, lock.remainingMs, signal.reason.reason], [false, 0, "deadline_passed"]);
  assert.throws(() => lock.fence, { name: "LostError" });
  await assert.rejects(lock[Symbol.asyncDispose](), { reason: "deadline_passed" });
  assert.ok((await client.lock("k", ADVISORY)).valid);
  assert.deepEqual(
    proxy.seen.map(({ path }) => path),
    ["sessions/open", "locks/acquire", "sessions/open", "locks/acquire"],
  );
});

test("a forced release aborts the signal, and the callback form throws", async (t) => {
  const proxy = await mock(t, { "sessions/renew": () => ({ lost_tickets: [1] }) });
  const released = once(proxy, "release");
  const work = (lock) => once(lock.signal, "abort");
  await assert.rejects(clientOf(t, { url: proxy.url, ttlMs: 3000 }).lock("k", ADVISORY, work), { reason: "forced" });
  assert.equal((await released)[0].ticket, 1);
});

test("a grant that a renewal has named as lost is not believed", async (t) => {
  const proxy = await mock(t, {
    "sessions/renew": () => ({ lost_tickets: [1] }),
    "locks/acquire": ({ ticket }) =>
      ticket === 1 ? once(proxy, "release").then(() => GRANTED) : { ...GRANTED, epoch: "2" },
  });
  assert.equal((await clientOf(t, { url: proxy.url, ttlMs: 3000 }).lock("k", ADVISORY)).epoch, 2n);
});

test("no write overtakes one that nobody waits for any more", async (t) => {
  const stop = new AbortController();
  let tries = 0;
  const set = () => {
    stop.abort();
    return ++tries < 3 ? { status: 503, code: "unavailable" } : {};
  };
  const proxy = await mock(t, { "notes/set": set });
  const lock = await clientOf(t, proxy.url).lock("k", ADVISORY);
  await assert.rejects(lock.setNote("old", { signal: stop.signal }), { name: "AbortError" });
  await Promise.all([lock.setNote("new"), lock.release()]);
  const sent = proxy.seen.slice(2).map(({ body }) => [body.ticket, body.value]);
  assert.deepEqual(sent, [
    [2, "old"],
    [2, "old"],
    [2, "old"],
    [3, "new"],
    [1, undefined],
  ]);
});

test("a loss says why the renewals have failed", async (t) => {
  if (process.platform !== "linux") return t.skip("SKIPPED: only on Linux does the uptime tell of a suspend");
  const suspend = (seconds, uptime = os.uptime) => void (os.uptime = () => uptime() + seconds);
  for (const [status, code] of [
    [401, "unauthenticated"],
    [403, "not_allowed"],
    [503, "unavailable"],
  ]) {
    const proxy = await mock(t, { "sessions/renew": () => ({ status, code, detail: "the reason" }) });
    const lock = await clientOf(t, { url: proxy.url, ttlMs: 600_000 }).lock("k", ADVISORY);
    suspend(300);
    while (proxy.bodies("sessions/renew").length < 2) await once(proxy, "sessions/renew");
    suspend(300);
    assert.throws(() => lock.check(), { reason: "deadline_passed", message: /the reason/ });
  }
});

test("a tie is made again when its proxy ends it, and outlasts a loss", async (t) => {
  const ties = [];
  const tie = (_, response) => void (ties.push(response) === 1 ? response.end("{}\n") : response.write("{}\n"));
  const renew = () => ({ status: 410, code: "session_ended", cause: "evicted" });
  const proxy = await mock(t, { "sessions/tie": tie, "sessions/renew": renew }, join(folder(t), "p.sock"));
  const client = clientOf(t, { url: proxy.url, tied: true, ttlMs: 3000 });
  const lock = await client.lock("k", ADVISORY);
  await lock.ended();
  await client.get("k");
  assert.equal(lock.signal.reason.reason, "evicted");
  assert.deepEqual(
    ties.slice(1).map(({ destroyed }) => destroyed),
    [false],
  );
});

test("a watch resumes behind its last event, but not within a listing", async (t) => {
  const event = (type, data, id) => `event: ${type}\n${id ? `id: ${id}\n` : ""}data: ${JSON.stringify(data)}\n\n`;
  const change = (key, id) => event("change", { what: "put", space: "ephemeral", key, revision: "1", value: "" }, id);
  const streams = [
    event("listing", { why: "asked" }) + change("a", "c0"),
    event("listing", { why: "asked" }) + event("listed", {}, "c1") + event("progress", {}, "c2") + "event: cha",
    change("b", "c3") + event("error", { status: 503, code: "unavailable" }),
    event("error", { status: 410, code: "cluster_reset" }),
    event("error", { status: 403, code: "not_allowed" }),
  ];
  const watch = (_, response) =>
    void response.writeHead(200, { "content-type": "text/event-stream" }).end(streams.shift());
  const proxy = await mock(t, { watch });
  const seen = [];
  await assert.rejects(
    async () => {
      for await (const { type, key, missed } of clientOf(t, proxy.url).watch({ prefix: "" }))
        seen.push(key ?? missed ?? type);
    },
    { code: "not_allowed" },
  );
  assert.deepEqual(seen, [false, "a", true, "listed", "b"]);
  assert.deepEqual(
    proxy.bodies("watch").map(({ cursor }) => cursor),
    [undefined, undefined, "c2", "c3", undefined],
  );
});
