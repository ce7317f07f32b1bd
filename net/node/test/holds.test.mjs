// Several keys in one call, the longest hold, re-entrance and locked functions.

import assert from "node:assert/strict";
import { getEventListeners } from "node:events";
import { describe, test } from "node:test";

import { BusyError } from "palisade-client";

import { ADVISORY, clientOf, CLUSTER, fresh, gate, granted, mock, queued, recorder } from "./support.mjs";
import { times, untilWaiting } from "./support.mjs";

const TRACKED = { trackCallers: true };
const FALSE_FENCE = { "keys/write": () => ({ status: 409, code: "guard_failed", guard: 0 }) };
const keysOf = (count, prefix = fresh()) => times(count, (n) => `${prefix}/${n}`);
const lockedOf = (client, keys) => Promise.all(keys.map((key) => client.isLocked(key)));
const block = (ms) => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms);

async function mocked(t, routes, options) {
  const proxy = await mock(t, routes);
  return { proxy, client: clientOf(t, { url: proxy.url, logger: recorder(), ...options }) };
}

describe("lockAll", () => {
  test("takes each key once, in the order of UTF-8 and not of UTF-16", async (t) => {
    const { client, proxy } = await mocked(t);
    await client.lockAll(["\u{1f600}", "\uff5e", "b", "B", "b"], ADVISORY);
    assert.deepEqual(proxy.bodies("locks/acquire").map(({ key }) => key), ["B", "b", "\uff5e", "\u{1f600}"]);
  });

  test("refuses wrong keys before it sends anything", async (t) => {
    const { client, proxy } = await mocked(t);
    const wrong = [[["a"]], [{ a: "r" }, ADVISORY], ["ab"], [[], ADVISORY], [keysOf(65), ADVISORY], [{ a: undefined }]];
    for (const args of [...wrong, [[1], ADVISORY], [{ a: "r" }, { maxHoldMs: 0 }]]) {
      await assert.rejects(client.lockAll(...args), TypeError);
    }
    assert.deepEqual(proxy.seen, []);
  });

  test("callers with opposite orders all finish, one at a time", CLUSTER, async (t) => {
    const [clients, keys] = [times(2, () => clientOf(t)), keysOf(3)];
    let inside = 0;
    const work = async (all) => {
      assert.deepEqual([++inside, Object.keys(all.fences)], [1, keys]);
      assert.equal((await clients[0].describe(keys[1])).resource, `r:${keys[1]}`);
      inside--;
    };
    const resources = (n) => new Map((n % 3 ? keys : [...keys].reverse()).map((key) => [key, `r:${key}`]));
    await Promise.all(times(12, (n) => clients[n % 2].lockAll(resources(n), {}, work)));
    assert.deepEqual(await lockedOf(clients[0], keys), [false, false, false]);
  });

  test("keeps nothing after a timeout, an abort or a refusal", CLUSTER, async (t) => {
    const [client, other, [a, b, c]] = [clientOf(t), clientOf(t), keysOf(3)];
    const leftNothing = () => other.lock(a, ADVISORY, () => untilWaiting(other, b, 0));
    await other.lock(b, ADVISORY);
    for (const timeoutMs of [0, 30]) {
      await assert.rejects(client.lockAll([a, b], { ...ADVISORY, timeoutMs }), { name: "BusyError", key: b });
      await leftNothing();
    }
    const stop = new AbortController();
    const waiting = client.lockAll([a, b], { ...ADVISORY, signal: stop.signal }).catch((reason) => reason);
    await untilWaiting(other, b, 1);
    stop.abort("enough");
    assert.deepEqual([await waiting, getEventListeners(stop.signal, "abort")], ["enough", []]);
    await leftNothing();
    await other.elect(c);
    await assert.rejects(client.lockAll([a, c], ADVISORY), { code: "class_mismatch" });
    await leftNothing();
  });

  test("releases every ticket, whichever claim is under way at the abort", async (t) => {
    for (const at of ["a", "b", "c"]) {
      const stop = new AbortController();
      const acquire = (body) => (body.key === at && stop.abort("enough"), granted(body));
      const { client, proxy } = await mocked(t, { "locks/acquire": acquire });
      const all = client.lockAll(["a", "b", "c"], { ...ADVISORY, signal: stop.signal }, assert.fail);
      await assert.rejects(all, (reason) => reason === "enough");
      await proxy.until("release", proxy.bodies("locks/acquire").length);
      assert.equal(proxy.bodies("locks/acquire").at(-1).key, at);
    }
  });

  test("begins again if it loses an earlier key while it waits for a later one", async (t) => {
    const routes = {
      "locks/acquire": (body) => (body.ticket === 3 ? queued(body) : granted(body)),
      "sessions/renew": () => ({ lost_tickets: proxy.bodies("wait").length > 0 ? [1] : [] }),
      wait: () => undefined,
    };
    const { client, proxy } = await mocked(t, routes, { ttlMs: 3000 });
    const all = await client.lockAll(["a", "b", "c"], ADVISORY);
    assert.deepEqual([all.valid, proxy.bodies("locks/acquire").map(({ key }) => key).join("")], [true, "abcabc"]);
    assert.deepEqual([...new Set(proxy.bodies("release").map(({ ticket }) => ticket))].sort(), [1, 2, 3]);
  });

  test("is lost with any lock, and keeps the others until it is released", async (t) => {
    const { client, proxy } = await mocked(t, FALSE_FENCE);
    const all = await client.lockAll(["a", "b"], ADVISORY);
    const [{ signal }, ended] = [all, all.ended()];
    await assert.rejects(all.locks.get("a").set("k", "v"), (error) => error === signal.reason);
    await ended;
    assert.throws(() => all.fences, { name: "LostError" });
    assert.deepEqual([all.valid, all.locks.get("b").valid], [false, true]);
    await assert.rejects(all.release(), { name: "LostError" });
    assert.ok(proxy.bodies("release").some(({ ticket }) => ticket === 2));
  });
});

describe("the longest hold", () => {
  test("tells a hung holder, then passes the key on, and spares the session's other locks", CLUSTER, async (t) => {
    const [client, other] = [clientOf(t, { logger: recorder() }), clientOf(t)];
    const [key, spared] = keysOf(2, `{${fresh()}}`);
    const kept = await client.lock(spared, ADVISORY);
    const hang = async ({ signal }) => {
      await other.lock(key, ADVISORY);
      assert.equal(signal.reason.reason, "max_hold");
    };
    await assert.rejects(client.lock(key, { ...ADVISORY, maxHoldMs: 50 }, hang), { message: /maximum hold time/ });
    assert.ok(kept.valid && (await other.isLocked(spared)));
  });

  test("is read from the clock, by a lock, a set of locks and a leadership", async (t) => {
    const { client, proxy } = await mocked(t, { "elections/campaign": granted });
    const options = { ...ADVISORY, maxHoldMs: 40 };
    for (const take of [
      () => client.lock("k", options),
      () => client.lockAll(["a", "b"], options),
      () => client.elect("e", { maxHoldMs: 40 }),
    ]) {
      const held = await take();
      assert.ok(held.remainingMs <= 40);
      block(41);
      assert.deepEqual([held.signal.reason.reason, held.valid], ["max_hold", false]);
    }
    await proxy.until("release", 4);
  });

  test("does nothing after a release", async (t) => {
    const { client, proxy } = await mocked(t);
    const lock = await client.lock("k", { ...ADVISORY, maxHoldMs: 500 }, (lock) => lock);
    await (await client.lock("later", { ...ADVISORY, maxHoldMs: 500 })).ended();
    await proxy.until("release", 2);
    assert.deepEqual([lock.signal.aborted, proxy.bodies("release").map(({ ticket }) => ticket)], [false, [1, 2]]);
  });
});

describe("re-entrance", () => {
  test("lets a loss reach all levels, and takes no new grant inside a lost one", async (t) => {
    const { client, proxy } = await mocked(t, FALSE_FENCE, TRACKED);
    const options = { ...ADVISORY, holder: client.holder() };
    let levels = 0;
    const outer = client.lock("k", options, async () => {
      const lose = (lock) => lock.set("a", "v").catch(() => {});
      await assert.rejects(client.lock("k", options, lose), { name: "LostError" });
      await assert.rejects(client.lock("k", options, assert.fail), { name: "LostError" });
      assert.equal(client.holds("k"), false);
      levels++;
    });
    await assert.rejects(outer, { name: "LostError" });
    assert.deepEqual([levels, proxy.bodies("locks/acquire").length], [1, 1]);
  });

  test("keeps the key for a level that outlives the outer one, but not for a task that has not entered", async (t) => {
    const [{ client, proxy }, [outerEnded, checked]] = [await mocked(t, {}, TRACKED), times(2, gate)];
    const options = { ...ADVISORY, holder: client.holder() };
    let inner, stray;
    const lock = await client.lock("k", options, (lock) => {
      inner = client.lock("k", options, () => checked.then(() => client.holds("k")));
      stray = outerEnded.then(() => client.holds("k"));
      return lock;
    });
    outerEnded.open();
    assert.deepEqual([await stray, lock.valid, proxy.bodies("release")], [false, false, []]);
    checked.open();
    assert.deepEqual([await inner, lock.valid, proxy.bodies("release").length], [true, false, 1]);
  });

  test("survives an error of an inner level, and refuses other terms", async (t) => {
    const { client } = await mocked(t);
    const options = { ...ADVISORY, holder: client.holder() };
    const shared = { ...options, shared: true };
    await client.lock("k", shared, async (lock) => {
      await assert.rejects(client.lock("k", shared, () => Promise.reject(new RangeError())), RangeError);
      await assert.rejects(client.lock("k", options, assert.fail), /shared lock "k" exclusively/);
      await assert.rejects(client.lock("k", { ...shared, advisory: false, resource: "r" }, assert.fail), /resource/);
      assert.ok(lock.valid);
    });
  });

  test("holds knows every callback with trackCallers, and otherwise does not guess", async (t) => {
    const routes = { "elections/campaign": granted, "jobs/once": granted };
    const [{ client }, { client: plain }] = [await mocked(t, routes, TRACKED), await mocked(t)];
    const holds = () => client.holds("k");
    assert.ok(await client.lock("k", ADVISORY, holds));
    assert.ok(await client.lockAll(["j", "k"], ADVISORY, () => client.lock("other", ADVISORY, holds)));
    assert.ok(await client.elect("k", {}, holds));
    assert.ok((await client.once("k", { slot: "s" }, holds)).value);
    assert.equal(holds(), false);
    await assert.rejects(plain.lock("k", ADVISORY, () => plain.holds("k")), /trackCallers/);
    assert.equal(plain.holds("k"), false);
  });
});

describe("a locked function", () => {
  test("makes its key and resource from its arguments, and keeps `this`", async (t) => {
    const { client, proxy } = await mocked(t);
    const work = function (lock, id, sum) {
      return [this.name, lock.key, id, sum];
    };
    const bank = { name: "bank", pay: client.locked((id) => `k/${id}`, { resource: (id) => `r/${id}` }, work) };
    assert.deepEqual(await bank.pay(7, 100), ["bank", "k/7", 7, 100]);
    assert.equal(proxy.bodies("locks/acquire")[0].resource, "r/7");
    await assert.rejects(client.locked(() => undefined, ADVISORY, work)(), TypeError);
    assert.throws(() => client.locked("k", { ...ADVISORY, skip: true }, work), TypeError);
  });

  test("skips a busy call, but hides no BusyError of its own work", CLUSTER, async (t) => {
    const [client, [busy, free]] = [clientOf(t), keysOf(2)];
    await client.lock(busy, ADVISORY);
    const work = () => client.lock(busy, { ...ADVISORY, timeoutMs: 0 });
    const call = client.locked((key) => key, { ...ADVISORY, skipIfBusy: true }, work);
    assert.equal(await call(busy), undefined);
    await assert.rejects(call(free), BusyError);
  });
});
