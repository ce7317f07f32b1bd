// Callers of one client that wait: together at the proxy, and in the client's queue of a key.

import assert from "node:assert/strict";
import { test } from "node:test";

import { ADVISORY, BLOCKING, clientOf, gate, granted, mock, queued, recorder, silent } from "./support.mjs";
import { times, until } from "./support.mjs";

/** A proxy that queues every claim. `answer` ends its newest wait, and a new wait ends the previous one. */
async function queueing(t, routes) {
  const wait = () => {
    proxy.answer?.();
    return new Promise((resolve) => (proxy.answer = (lists) => resolve({ granted: [], ask_again: [], ...lists })));
  };
  const proxy = await mock(t, { "locks/acquire": queued, wait, ...routes });
  proxy.claims = () => proxy.bodies("locks/acquire");
  /** Until the newest wait names so many tickets, and that ticket among them. */
  proxy.untilNamed = async (count, ticket) => {
    for (let waits = proxy.bodies("wait"); ; waits = proxy.bodies("wait")) {
      const { tickets = [] } = waits.at(-1) ?? {};
      if (tickets.length === count && (!ticket || tickets.includes(ticket))) return;
      await proxy.until("wait", waits.length + 1);
    }
  };
  return [proxy, clientOf(t, { url: proxy.url, ttlMs: 3_600_000 })];
}

/** Calls that the end of the test closes. */
function unawaited(calls) {
  void Promise.allSettled(calls);
  return calls;
}

test("all queued claims share a wait, which brings their grants and outlasts a caller that leaves", async (t) => {
  const [[proxy, client], stop] = [await queueing(t), new AbortController()];
  const signalOf = (n) => (n === 0 ? stop.signal : undefined);
  const locks = unawaited(times(50, (n) => client.lock(`k${n}`, { ...ADVISORY, of: 3, signal: signalOf(n) })));
  await proxy.untilNamed(50);
  assert.deepEqual(
    proxy.claims().flatMap(({ wait_ms }) => (wait_ms > 1 ? [wait_ms] : [])),
    [1000, 1000],
  );
  stop.abort();
  await assert.rejects(locks[0], { name: "AbortError" });
  proxy.answer({ granted: [granted({ ticket: 1, key: "k0#0" }), granted({ ticket: 8, key: "k7#2" })] });
  assert.equal((await locks[7]).place, 2);
  await proxy.untilNamed(48);
  assert.deepEqual([proxy.claims().length, proxy.bodies("release").map(({ ticket }) => ticket)], [50, [1]]);
});

test("the cause decides whether the session is full", async (t) => {
  for (const [cause, isFull] of [["keys_per_session", true], ["claims", false], [undefined, false]]) {
    const problem = { status: 409, code: "limit_reached", limit: 1000, cause };
    const [, client] = await queueing(t, { "locks/acquire": () => problem });
    const error = await client.lock("k", ADVISORY).catch((thrown) => thrown);
    assert.deepEqual([error.problem.cause, error.message.includes("additional client")], [cause, isFull]);
  }
});

test("a wait names all tickets, and its callers fail with the reason if a proxy takes fewer", async (t) => {
  const tooMany = { status: 400, code: "bad_request", field: "tickets", detail: "the list must have 1 to 1000" };
  const wait = ({ tickets }) => (tickets.length > 1000 ? tooMany : silent());
  const [, client] = await queueing(t, { wait });
  const locks = times(1001, (n) => client.lock(`k${n}`, ADVISORY));
  await Promise.all(locks.map((lock) => assert.rejects(lock, /must have 1 to 1000/)));
});

test("a campaign and a claim with quarantine wait only in the shared wait", async (t) => {
  const [proxy, client] = await queueing(t, { "elections/campaign": queued });
  unawaited([client.elect("a"), client.lock("b", { ...ADVISORY, quarantine: true })]);
  await proxy.untilNamed(2);
  assert.deepEqual([proxy.claims()[0].wait_ms, proxy.bodies("elections/campaign")[0].wait_ms], [1, 1]);
});

test("a wait's grant of another key or ticket is not believed", async (t) => {
  const [proxy, client] = await queueing(t);
  const lock = client.lock("k", ADVISORY);
  const grants = [granted({ ticket: 1, key: "other" }), granted({ ticket: 2, key: "k" })];
  for (const [index, grant] of [...grants, { ...granted({ ticket: 1, key: "k" }), epoch: "9" }].entries()) {
    await proxy.until("wait", index + 1);
    proxy.answer({ granted: [grant] });
  }
  assert.equal((await lock).epoch, 9n);
});

test("a third wait closes the oldest, if that does not end", async (t) => {
  const [proxy, client] = await queueing(t, { wait: silent });
  for (const count of [1, 2, 3]) {
    unawaited([client.lock(`k${count}`, ADVISORY)]);
    await proxy.untilNamed(count);
  }
  const sockets = proxy.seen.filter(({ path }) => path === "wait").map(({ socket }) => socket);
  if (!sockets[0].destroyed) await new Promise((resolve) => sockets[0].on("close", resolve));
  assert.deepEqual([sockets[1].destroyed, sockets[2].destroyed], [false, false]);
});

test("a gateway that blocks the shared wait is named in the log", async (t) => {
  for (const wait of BLOCKING) {
    const [proxy, logger] = [await mock(t, { "locks/acquire": queued, wait }), recorder()];
    unawaited([clientOf(t, { url: proxy.url, logger }).lock("k", ADVISORY)]);
    await until(() => logger.lines.warn.some((line) => /^\/v1\/wait got status 40[345]; hint/.test(line)));
    assert.equal(proxy.bodies("locks/acquire").length, 1);
  }
});

test("two callers of a key have claims, or 16 of a pool, or all readers", async (t) => {
  for (const [keys, options, claims] of [
    [1, {}, 2],
    [1, { shared: true }, 400],
    [1, { of: 100 }, 16],
    [100, {}, 200],
  ]) {
    const [proxy, client] = await queueing(t);
    unawaited(times(400, (n) => client.lock(`k${n % keys}`, { ...ADVISORY, ...options })));
    await proxy.untilNamed(claims);
    await client.get("k");
    assert.equal(proxy.claims().length, claims);
  }
});

test("callers of a key get their claims in order, past those that have left", async (t) => {
  const [[proxy, client], stop] = [await queueing(t), new AbortController()];
  const signalOf = (n) => (n % 3 === 2 ? stop.signal : undefined);
  const locks = unawaited(times(9, (n) => client.lock("k", { resource: String(n), signal: signalOf(n) })));
  await proxy.untilNamed(2);
  stop.abort();
  for (const [index, n] of [0, 1, 3, 4].entries()) {
    proxy.answer({ granted: [granted({ ticket: index + 1, key: "k" })] });
    await (await locks[n]).release();
    await proxy.untilNamed(2, index + 3);
  }
  const claims = proxy.claims().sort((a, b) => a.ticket - b.ticket);
  assert.equal(claims.map(({ resource }) => resource).join(""), "013467");
});

test("a timeout in the client's queue names the present holder, and a try skips the queue", async (t) => {
  const held = { status: 409, code: "held", holder: { owner: "present" } };
  const [proxy, client] = await queueing(t, { "locks/acquire": (body) => (body.wait_ms ? queued(body) : held) });
  unawaited(times(3, () => client.lock("k", ADVISORY)));
  await proxy.untilNamed(2);
  for (const timeoutMs of [0, 1]) {
    await assert.rejects(client.lock("k", { ...ADVISORY, timeoutMs }), { code: "busy", message: /present/ });
  }
  assert.deepEqual([proxy.claims().length, proxy.bodies("release")], [4, []]);
});

test("callers that time out together share one request for the holder", async (t) => {
  const held = { status: 409, code: "held", holder: { owner: "present" } };
  const [proxy, client] = await queueing(t, { "locks/acquire": (body) => (body.wait_ms ? queued(body) : held) });
  unawaited(times(2, () => client.lock("k", ADVISORY)));
  await proxy.untilNamed(2);
  await Promise.all(times(100, () => assert.rejects(client.lock("k", { ...ADVISORY, timeoutMs: 1 }), /present/)));
  assert.ok(proxy.claims().length < 10);
});

test("an eviction ends the callers in the client's queue too, and an expiry ends none", async (t) => {
  for (const cause of ["evicted", "expired"]) {
    const ends = gate();
    const [proxy, client] = await queueing(t, {
      "locks/acquire": (body) => (proxy.bodies("sessions/open").length > 1 ? granted(body) : queued(body)),
      wait: () => ends.then(() => ({ status: 410, code: "session_ended", cause })),
    });
    const calls = Promise.allSettled(times(10, () => client.lock("k", ADVISORY, () => "held")));
    await proxy.untilNamed(2);
    ends.open();
    const results = new Set((await calls).map(({ value, reason }) => value ?? reason.reason));
    assert.deepEqual([...results], [cause === "evicted" ? cause : "held"]);
  }
});

test("a reader and a writer of one key are not sent together", async (t) => {
  const [proxy, client] = await queueing(t);
  const locks = unawaited(times(3, (n) => client.lock("k", { ...ADVISORY, shared: n !== 1 })));
  for (const [index, lock] of locks.entries()) {
    await proxy.untilNamed(1, index + 1);
    assert.equal(proxy.claims().length, index + 1);
    proxy.answer({ granted: [granted({ ticket: index + 1, key: "k" })] });
    await lock;
  }
});

test("a claim gets the refusal that has finished its ticket", async (t) => {
  const refused = new Set();
  const refuse = ({ ticket }) =>
    refused.has(ticket)
      ? { status: 409, code: "ticket_finished", ticket, outcome: "refused" }
      : (refused.add(ticket), { status: 400, code: "bad_request" });
  const [, client] = await queueing(t, { "locks/acquire": refuse });
  await Promise.all(times(20, (n) => assert.rejects(client.lock(`k${n}`, ADVISORY), { code: "bad_request" })));
});
