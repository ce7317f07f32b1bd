// What the client does with proxies that misbehave.

import assert from "node:assert/strict";
import { once } from "node:events";
import http from "node:http";
import net from "node:net";
import { join } from "node:path";
import { test } from "node:test";

import { ADVISORY, clientOf, folder, granted, listen, mock, READ, recorder } from "./support.mjs";
import { silent, suspend, SUSPENDS } from "./support.mjs";

test("a proxy that accepts and never answers is passed, with the same secret", async (t) => {
  const [dead, alive] = [await mock(t, { "sessions/open": silent }), await mock(t)];
  const lock = await clientOf(t, { url: [dead.url, alive.url], ttlMs: 3000 }).lock("k", ADVISORY);
  assert.deepEqual(alive.bodies("sessions/open"), dead.bodies("sessions/open"));
  assert.ok(lock.valid);
  assert.deepEqual(dead.bodies("locks/acquire"), []);
});

test("another kind of port is named as such", async (t) => {
  const binary = net.createServer((socket) => socket.write("\x10\0\0\0no HTTP"));
  const admin = http.createServer((_, response) => response.writeHead(404).end());
  for (const [server, message] of [
    [binary, /binary port/],
    [admin, /admin port/],
  ]) {
    const client = clientOf(t, await listen(t, server));
    const calls = [() => client.get("k"), () => client.lock("k", ADVISORY), () => client.follow("").next()];
    for (const call of calls) await assert.rejects(call, { code: "misconfigured", message });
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
    "locks/acquire": (body) => ({ ...granted(body), epoch: "9007199254740993", signature: null, note }),
  });
  const lock = await clientOf(t, proxy.url).lock("k", ADVISORY);
  assert.deepEqual(
    [lock.epoch, lock.signature, lock.note.bytes],
    [9007199254740993n, undefined, Uint8Array.of(255, 0)],
  );
});

test("a suspend is known at the first question, and a later call opens a new session", SUSPENDS, async (t) => {
  const proxy = await mock(t);
  const client = clientOf(t, proxy.url);
  const lock = await client.lock("k", ADVISORY);
  const { signal } = lock;
  suspend(30);
  assert.deepEqual([lock.valid, lock.remainingMs, signal.reason.reason], [false, 0, "deadline_passed"]);
  assert.throws(() => lock.fence, { name: "LostError" });
  await assert.rejects(lock[Symbol.asyncDispose](), { reason: "deadline_passed" });
  assert.ok((await client.lock("k", ADVISORY)).valid);
  await proxy.until("release", 1);
  assert.deepEqual(
    proxy.seen.map(({ path }) => path).filter((path) => path !== "release"),
    ["keys/shard", "sessions/open", "locks/acquire", "sessions/open", "locks/acquire"],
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
    "locks/acquire": (body) =>
      body.ticket === 1 ? once(proxy, "release").then(() => granted(body)) : { ...granted(body), epoch: "2" },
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
  const sent = proxy.seen.slice(3).map(({ body }) => [body.ticket, body.value]);
  assert.deepEqual(sent, [
    [2, "old"],
    [2, "old"],
    [2, "old"],
    [3, "new"],
    [1, undefined],
  ]);
});

test("a loss says why the renewals have failed", SUSPENDS, async (t) => {
  for (const [status, code] of [
    [401, "unauthenticated"],
    [403, "not_allowed"],
    [503, "unavailable"],
  ]) {
    const proxy = await mock(t, { "sessions/renew": () => ({ status, code, detail: "the reason" }) });
    const lock = await clientOf(t, { url: proxy.url, ttlMs: 600_000 }).lock("k", ADVISORY);
    suspend(300);
    await proxy.until("sessions/renew", 2);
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

test("a renewal that is answered after an earlier one still extends the lease", SUSPENDS, async (t) => {
  const answers = [];
  const proxy = await mock(t, { "sessions/renew": () => new Promise((resolve) => answers.push(resolve)) });
  const client = clientOf(t, { url: proxy.url, ttlMs: 600_000 });
  const lock = await client.lock("k", ADVISORY);
  suspend(250);
  await proxy.until("sessions/renew", 1);
  suspend(100);
  await proxy.until("sessions/renew", 2);
  for (const [attempt, leaseMs] of [400_000, 550_000].entries()) {
    assert.ok(lock.remainingMs < leaseMs);
    answers[attempt]({ lost_tickets: [] });
    while (lock.remainingMs < leaseMs) await client.get("k");
  }
});

test("of many silent attempts eight stay open, among them the oldest and the newest", async (t) => {
  const proxy = await mock(t, { "sessions/renew": silent });
  const lock = await clientOf(t, { url: proxy.url, ttlMs: 6000, logger: recorder() }).lock("k", ADVISORY);
  await Promise.race([proxy.until("sessions/renew", 10), lock.ended()]);
  if (!lock.valid) return t.skip("SKIPPED: the machine is too slow for ten attempts");
  const sockets = proxy.seen.filter(({ path }) => path === "sessions/renew").map(({ socket }) => socket);
  if (!sockets[4].destroyed) await once(sockets[4], "close");
  assert.deepEqual([sockets[0].destroyed, sockets[9].destroyed], [false, false]);
});

test("a kept connection that the proxy has closed is no failure of its route", async (t) => {
  const get = (_, response) => (first.bodies("keys/get").length === 2 ? void response.destroy() : READ);
  const [first, second] = [await mock(t, { "keys/get": get }), await mock(t)];
  const client = clientOf(t, [first.url, second.url]);
  for (let n = 0; n < 3; n++) await client.get("k");
  assert.deepEqual([first.bodies("keys/get").length, second.bodies("keys/get").length], [4, 0]);
});

test("an endless answer or event is cut off, and the next URL is asked", async (t) => {
  const endless = (_, response) => {
    const more = () => response.write("x".repeat(1 << 20));
    response.writeHead(200, { "content-type": "text/event-stream" }).on("drain", more);
    more();
  };
  const listed = (_, response) =>
    void response.writeHead(200, { "content-type": "text/event-stream" }).write("event: listed\ndata: {}\n\n");
  const urls = [await mock(t, { "keys/get": endless, watch: endless }), await mock(t, { watch: listed })];
  for (const call of [(client) => client.get("k"), (client) => client.watch({ key: "k" }).next()]) {
    await call(clientOf(t, { url: urls.map(({ url }) => url) }));
    const { socket } = urls[0].seen.at(-1);
    if (!socket.destroyed) await new Promise((resolve) => socket.on("close", resolve));
  }
});

test("a wait goes on when its session expires, and ends when an operator evicts it", async (t) => {
  const acquire = ({ ticket }) => {
    const cause = ["", "expired", "", "evicted"][proxy.bodies("locks/acquire").length - 1];
    return cause ? { status: 410, code: "session_ended", cause } : { state: "queued", ticket };
  };
  const proxy = await mock(t, { "locks/acquire": acquire });
  await assert.rejects(clientOf(t, proxy.url).lock("k", ADVISORY), { reason: "evicted" });
  assert.equal(new Set(proxy.bodies("sessions/open").map(({ secret }) => secret)).size, 2);
});

test("shards are asked for again when an open or a claim shows that they have changed", async (t) => {
  const [shards, refusals] = [[0, 1, 1], [{ status: 409, code: "other_shard" }]];
  const proxy = await mock(t, {
    "keys/shard": () => ({ shard: shards.shift(), shards: 2 }),
    "sessions/open": ({ secret, ttl_ms }) => ({ session: `1-1.${secret}`, session_id: "1-1", ttl_ms, shard: 1 }),
    "locks/acquire": (body) => refusals.shift() ?? granted(body),
  });
  assert.ok((await clientOf(t, proxy.url).lock("k", ADVISORY)).valid);
  assert.deepEqual(shards, []);
  assert.equal(new Set(proxy.bodies("sessions/open").map(({ secret }) => secret)).size, 2);
});

test("a burst of first calls asks for the shards once", async (t) => {
  const proxy = await mock(t);
  const client = clientOf(t, proxy.url);
  await Promise.all(Array.from({ length: 20 }, (_, n) => client.lock(`k${n}`, ADVISORY)));
  assert.deepEqual([proxy.bodies("keys/shard").length, proxy.bodies("sessions/open").length], [1, 1]);
});

test("a block whose signal has aborted leaves its release to the background", async (t) => {
  const [proxy, stop] = [await mock(t, { release: silent }), new AbortController()];
  await clientOf(t, proxy.url).lock("k", { ...ADVISORY, signal: stop.signal }, () => stop.abort());
  await proxy.until("release", 1);
  assert.equal(proxy.seen.at(-1).socket.destroyed, false);
});

test("a result and a deletion outlast a moment with a wrong token", async (t) => {
  const refusing = (times) => () => (times-- > 0 ? { status: 401, code: "unauthenticated" } : {});
  const proxy = await mock(t, { "jobs/once": granted, "jobs/finish": refusing(4), "keys/delete": refusing(4) });
  const client = clientOf(t, proxy.url);
  assert.ok((await client.once("job", { slot: "s" }, () => {})).ran);
  await (await client.register("k", "v")).release();
});
