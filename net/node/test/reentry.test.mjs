// Who can re-enter a lock: an explicit holder. And whom `trackCallers` takes for the holder.

import assert from "node:assert/strict";
import { AsyncResource } from "node:async_hooks";
import { randomBytes } from "node:crypto";
import { lookup } from "node:dns";
import { EventEmitterAsyncResource, once } from "node:events";
import { readFile } from "node:fs";
import { stat } from "node:fs/promises";
import net from "node:net";
import process from "node:process";
import { describe, test } from "node:test";
import { clearInterval, setImmediate, setInterval, setTimeout } from "node:timers";
import timers from "node:timers/promises";
import { MessageChannel } from "node:worker_threads";

import { ADVISORY, clientOf, gate, granted, listen, mock, program, recorder, times } from "./support.mjs";

/** Its proxy grants every claim with a new epoch, so only a call that re-enters repeats an epoch. */
async function mocked(t, options) {
  const proxy = await mock(t, { "locks/acquire": (body) => ({ ...granted(body), epoch: String(body.ticket) }) });
  const logger = recorder();
  return { proxy, warnings: logger.lines.warn, client: clientOf(t, { url: proxy.url, logger, ...options }) };
}

describe("a holder", () => {
  test("shares one grant and one note among its concurrent calls", async (t) => {
    const { client, proxy } = await mocked(t);
    const holder = client.holder();
    const [last, ...others] = await Promise.all(times(5, () => client.lock("k", { ...ADVISORY, holder })));
    await others[0].setNote("shared");
    for (const level of others) await level.release();
    assert.deepEqual([last.note.value, holder.holds("k"), proxy.bodies("release")], ["shared", true, []]);
    await last.release();
    assert.deepEqual([holder.holds("k"), proxy.bodies("release").map(({ ticket }) => ticket)], [false, [1]]);
  });

  test("gets no new grant until the callback that has lost the key has ended", async (t) => {
    const { client, proxy } = await mocked(t);
    const [options, loss] = [{ ...ADVISORY, holder: client.holder() }, { reason: "max_hold" }];
    const work = async (held) => {
      await held.ended();
      assert.equal(options.holder.holds("k"), false);
      await assert.rejects(client.lock("k", options), loss);
      await assert.rejects(client.lockAll(["k"], options), loss);
    };
    await assert.rejects(client.lock("k", { ...options, maxHoldMs: 50 }, work), loss);
    await assert.rejects(client.lockAll(["k"], { ...options, maxHoldMs: 50 }, work), loss);
    assert.equal(proxy.bodies("locks/acquire").length, 2);
  });

  test("loses every level at the max hold of the first, also after that level has ended", async (t) => {
    const { client, proxy, warnings } = await mocked(t);
    const options = { ...ADVISORY, holder: client.holder() };
    const first = await client.lock("k", { ...options, maxHoldMs: 1000 });
    const inner = [await client.lock("k", options), await client.lockAll(["k"], { ...options, maxHoldMs: 3_600_000 })];
    await first.release();
    await proxy.until("release", 1);
    assert.deepEqual([inner.map(({ signal }) => signal.reason.reason), warnings.length], [["max_hold", "max_hold"], 1]);
    assert.notEqual((await client.lock("k", options)).epoch, first.epoch);
  });

  test("keeps no lock that has ended", async (t) => {
    const source = `
      import { setImmediate } from "node:timers/promises";
      import { setFlagsFromString } from "node:v8";
      import { runInNewContext } from "node:vm";
      import { Client } from "palisade-client";
      const client = new Client();
      globalThis.holder = client.holder();
      const use = async (key, maxHoldMs) => {
        const lock = await client.lock(key, { advisory: true, holder, maxHoldMs });
        await (maxHoldMs ? lock.ended() : lock.release());
        return new WeakRef(lock.grant);
      };
      const grants = [await use("expired", 1), await use("released")];
      await setImmediate();
      setFlagsFromString("--expose-gc");
      runInNewContext("gc")();
      console.log(grants.filter((grant) => grant.deref()).length);`;
    assert.equal(await program(source, { PALISADE_URL: (await mock(t)).url }), "0");
  });

  test("belongs to one client, and to one call of a locked function", async (t) => {
    const [{ client }, { client: other }] = [await mocked(t), await mocked(t)];
    for (const holder of [other.holder(), {}, null]) {
      await assert.rejects(client.lock("k", { ...ADVISORY, holder }), /same client/);
    }
    assert.throws(() => client.locked("k", { ...ADVISORY, holder: client.holder() }, assert.fail), TypeError);
    const epochs = client.locked("k", { ...ADVISORY, holder: (holder) => holder }, async (lock, holder, depth) =>
      depth === 0 ? [] : [lock.epoch, ...(await epochs(holder, depth - 1))],
    );
    assert.deepEqual(await epochs(client.holder(), 2), [1n, 1n]);
  });
});

test("the option reentrant is rejected, and the error names `holder`", async (t) => {
  const [{ client, proxy }, options] = [await mocked(t), { ...ADVISORY, reentrant: true }];
  const error = { name: "TypeError", message: /unknown option reentrant; hint: .*holder/ };
  await assert.rejects(client.lock("k", options, assert.fail), error);
  await assert.rejects(client.lockAll(["k"], options, assert.fail), error);
  assert.throws(() => client.locked("k", options, assert.fail), error);
  assert.deepEqual(proxy.seen, []);
});

describe("a tracked callback", () => {
  test("holds its key after any await, in its tasks, and in a callback that it has bound", async (t) => {
    const { client } = await mocked(t, { trackCallers: true });
    const holds = () => client.holds("k");
    const thenable = () => ({ then: (resolve) => setImmediate(resolve) });
    const waits = [() => {}, () => timers.setImmediate(), () => stat("."), () => client.get("k"), thenable];
    const answers = await client.lock("k", ADVISORY, () =>
      Promise.all([
        ...waits.map(async (wait) => (await wait(), holds())),
        new Promise((resolve) => setImmediate(AsyncResource.bind(() => resolve(holds())))),
      ]),
    );
    assert.deepEqual(new Set(answers), new Set([true]));
  });

  const oneShots = {
    timer: setTimeout,
    "unreferenced timer": (call) => setTimeout(call).unref(),
    immediate: setImmediate,
    tick: process.nextTick,
    microtask: globalThis.queueMicrotask,
    "fs callback": (call) => readFile(new URL(import.meta.url), call),
    "dns callback": (call) => lookup("localhost", call),
    "crypto callback": (call) => randomBytes(1, call),
  };

  for (const [name, schedule] of Object.entries(oneShots)) {
    test(`holds its key in its own ${name}`, async (t) => {
      const [{ client }, seen] = [await mocked(t, { trackCallers: true }), gate()];
      await client.lock("k", ADVISORY, () => (schedule(() => schedule(() => seen.open(client.holds("k")))), seen));
      assert.equal(await seen, true);
    });
  }

  // The holder is the first to use each resource, which then calls back for somebody else.
  const resources = {
    async socket(t, callback) {
      const { port } = new URL(await listen(t, net.createServer((socket) => socket.end("row"))));
      await once(net.connect(port, "127.0.0.1").once("data", callback), "close");
    },
    port(t, callback) {
      const { port1, port2 } = new MessageChannel();
      t.after(() => port1.close());
      port1.once("message", callback);
      port2.postMessage("row");
    },
    interval(_, callback) {
      const timer = setInterval(() => (clearInterval(timer), callback()));
    },
    emitter: (_, callback) => new EventEmitterAsyncResource({ name: "shared" }).once("row", callback).emit("row"),
    async "socket that is idle"(t, callback) {
      const { port } = new URL(await listen(t, net.createServer()));
      const socket = net.connect(port, "127.0.0.1").setTimeout(1, () => (socket.destroy(), callback()));
    },
    "socket that cannot connect"(_, callback) {
      const fail = (_host, _options, done) => setImmediate(done, new Error("no address"));
      net.connect({ host: "db.invalid", port: 1, lookup: fail }).once("error", callback);
    },
  };
  const detours = [(call) => call(), async (call) => (await timers.setImmediate(), call()), ...Object.values(oneShots)];

  for (const [name, open] of Object.entries(resources)) {
    test(`does not lend its key to the callback of a shared ${name}`, async (t) => {
      const { client } = await mocked(t, { trackCallers: true });
      await client.lock("k", ADVISORY, async () => {
        for (const detour of detours) {
          const seen = gate();
          await open(t, () => detour(() => seen.open(client.holds("k"))));
          assert.equal(await seen, false);
        }
      });
    });
  }
});
