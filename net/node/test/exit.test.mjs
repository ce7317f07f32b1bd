// When a program ends, and what it leaves. An unhandled rejection or an await that never settles would fail these.

import assert from "node:assert/strict";
import { describe, test } from "node:test";

import { granted, mock, program, silent } from "./support.mjs";

const START = `import { Client } from "palisade-client"; const client = new Client({ ttlMs: 3_600_000 });`;
const LOCK = `${START} const lock = await client.lock("k", { advisory: true });`;

describe("a program", { concurrency: true }, () => {
  test("ends although it holds a lock, and closes its session", async (t) => {
    const proxy = await mock(t);
    await program(LOCK, { PALISADE_URL: proxy.url });
    assert.deepEqual(
      proxy.seen.map(({ path }) => path),
      ["keys/shard", "sessions/open", "locks/acquire", "sessions/close"],
    );
  });

  test("ends although a longest hold has not passed, and after it has waited for one lock of several", async (t) => {
    const source = `${START} const options = { advisory: true, maxHoldMs: 3_000_000 };
      await client.lock("k", options);
      const all = await client.lockAll(["a", "b"], options);
      await Promise.all([all.ended(), all.locks.get("a").release()]);
      console.log(all.locks.get("b").valid);`;
    assert.equal(await program(source, { PALISADE_URL: (await mock(t)).url }), "true");
  });

  test("tracks no async context unless it asks for that", async (t) => {
    const source = `${START} import { AsyncLocalStorage, createHook } from "node:async_hooks";
      import { mock } from "node:test";
      const runs = mock.method(AsyncLocalStorage.prototype, "run");
      const hooks = mock.method(Object.getPrototypeOf(createHook({})), "enable");
      await client.lock("k", { advisory: true }, () => client.lockAll(["a"], { advisory: true }, () => {}));
      const before = runs.mock.callCount() + hooks.mock.callCount();
      await new Client({ trackCallers: true }).lock("k", { advisory: true }, () => {});
      console.log(before, hooks.mock.callCount());`;
    assert.equal(await program(source, { PALISADE_URL: (await mock(t)).url }), "0 1");
  });

  test("ends although nothing answers its release or its close", async (t) => {
    const proxy = await mock(t, { release: silent, "sessions/close": silent });
    const source = `${LOCK} await lock[Symbol.asyncDispose](); console.log(lock.valid);`;
    assert.equal(await program(source, { PALISADE_URL: proxy.url }), "false");
  });

  test("lives while it waits for a lock, also between two tries", async (t) => {
    const answers = [
      { status: 429, code: "too_many_requests", retry_after_ms: 50 },
      { state: "queued", ticket: 1 },
    ];
    const proxy = await mock(t, { "locks/acquire": (body) => answers.shift() ?? granted(body) });
    assert.equal(await program(`${LOCK} console.log(lock.fence);`, { PALISADE_URL: proxy.url }), "k@1/1");
  });

  test("lives while it waits for the end of a leadership, which a blocked event loop brings", async (t) => {
    const proxy = await mock(t, { "elections/campaign": granted });
    const source = `${START.replace("3_600_000", "1500")}
      const lock = await client.elect("k");
      const ended = lock.ended();
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, lock.remainingMs + 1);
      console.log(lock.valid);
      await ended;`;
    assert.equal(await program(source, { PALISADE_URL: proxy.url }), "false");
    assert.deepEqual(proxy.bodies("sessions/close"), []);
  });

  test("frees the keys of ended work after a lapse, with or without a close", async (t) => {
    for (const ending of ["", "process.exit(await client.close());"]) {
      const proxy = await mock(t, { "sessions/renew": silent });
      const source = `${START.replace("3_600_000", "3000")}
        const work = async () => client.lock("k", { advisory: true }, (lock) => lock.ended());
        await client.register("r", "", {}, work).catch(() => {}); ${ending}`;
      await program(source, { PALISADE_URL: proxy.url });
      assert.deepEqual([proxy.bodies("release")[0].ticket, proxy.bodies("keys/delete")[0].key], [2, "r"]);
    }
  });

  test("keeps its lock although each turn of its event loop outlasts the patience with a renewal", async (t) => {
    const proxy = await mock(t);
    const source = `${LOCK.replace("3_600_000", "6000")}
      for (let before = Infinity; lock.remainingMs < before; ) {
        before = lock.remainingMs;
        Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 700);
        await new Promise(setImmediate);
      }
      console.log(lock.valid);`;
    assert.equal(await program(source, { PALISADE_URL: proxy.url }), "true");
  });

  test("gets a free lock although it blocks beyond the timeout before anything is sent", async (t) => {
    const source = `${START}
      const lock = client.lock("k", { advisory: true, timeoutMs: 0 });
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 4000);
      console.log((await lock).fence);`;
    assert.equal(await program(source, { PALISADE_URL: (await mock(t)).url }), "k@1/1");
  });

  test("is told if it has replaced Node's own timers before it has loaded the client", async () => {
    const source = `(await import("node:test")).mock.timers.enable();
      new (await import("palisade-client")).Client({ logger: { ...console, error: console.log } });`;
    assert.match(await program(source), /fake timers .* load palisade-client first/);
  });

  test("is told when no proxy answers", async (t) => {
    const proxy = await mock(t, { "sessions/open": (_, response) => void response.destroy() });
    const source = `${START}
      await client.lock("k", { advisory: true, timeoutMs: 0 }).catch((e) => console.log(e.code, e.message));`;
    assert.match(await program(source, { PALISADE_URL: proxy.url }), /^unavailable .*127\.0\.0\.1.*PALISADE_URL/);
  });
});
