// Against the cluster that PALISADE_URL names.

import assert from "node:assert/strict";
import { getEventListeners } from "node:events";
import process from "node:process";
import { test } from "node:test";

import { BusyError, GivenUpError, LostError } from "palisade-client";

import { ADVISORY, clientOf, CLUSTER, examples, fresh, program, times, untilWaiting } from "./support.mjs";

process.on("warning", (warning) => assert.fail(warning));

test("tasks of one client exclude each other, and their fences rise", CLUSTER, async (t) => {
  const [client, key, epochs] = [clientOf(t), fresh(), []];
  let inside = 0;
  const work = async (lock) => {
    assert.equal(++inside, 1);
    await lock.setNote(String(Number(lock.note?.value ?? 0) + 1));
    epochs.push(lock.epoch);
    inside--;
  };
  await Promise.all(Array.from({ length: 100 }, () => client.lock(key, { resource: key }, work)));
  assert.ok(epochs.every((epoch, n) => n === 0 || epoch > epochs[n - 1]));
  assert.equal((await client.note(key)).value, "100");
});

test("shared locks admit each other, and a timeout names a holder", CLUSTER, async (t) => {
  const [client, key] = [clientOf(t, { owner: "reader" }), fresh()];
  await Promise.all([1, 2].map(() => client.lock(key, { ...ADVISORY, shared: true })));
  for (const timeoutMs of [0, 0.5, 20]) {
    const busy = (error) => error instanceof BusyError && error.holder.owner === "reader";
    await assert.rejects(client.lock(key, { ...ADVISORY, timeoutMs }), busy);
  }
  await untilWaiting(client, key, 0);
  await assert.rejects(client.lock(key, { resource: key }), { name: "RefusedError", code: "class_mismatch" });
});

test("a signal ends waits with its reason, and keeps no listener", CLUSTER, async (t) => {
  const [client, key, stop] = [clientOf(t), fresh(), new AbortController()];
  const options = { ...ADVISORY, signal: stop.signal };
  const lock = await client.lock(key, options);
  await client.get(key, { signal: stop.signal });
  for await (const members of client.follow(key, { signal: stop.signal })) if (members) break;
  assert.deepEqual(getEventListeners(stop.signal, "abort"), []);
  const waits = Promise.allSettled(Array.from({ length: 20 }, () => client.lock(key, options)));
  await untilWaiting(client, key, 2);
  stop.abort("enough");
  assert.deepEqual(new Set((await waits).map(({ reason }) => reason)), new Set(["enough"]));
  await untilWaiting(client, key, 0);
  assert.deepEqual(getEventListeners(stop.signal, "abort"), []);
  assert.ok(lock.valid);
  await assert.rejects(client.lock(fresh(), options), (reason) => reason === "enough");
});

test("1,100 callers of one key neither fill their session nor starve another client", CLUSTER, async (t) => {
  const [client, other, key, order] = [clientOf(t), clientOf(t), `{${fresh()}}`, []];
  const lock = await client.lock(key, ADVISORY);
  const stop = new AbortController();
  const wait = (who, name) => who.lock(key, { ...ADVISORY, signal: stop.signal }, () => order.push(name));
  const waits = Promise.allSettled(Array.from({ length: 1100 }, () => wait(client, "own")));
  await untilWaiting(client, key, 2);
  await client.lock(`${key}/unrelated`, { ...ADVISORY, timeoutMs: 0 });
  const rival = wait(other, "other");
  await untilWaiting(client, key, 3);
  await lock.release();
  await rival;
  stop.abort();
  await waits;
  assert.equal(order.indexOf("other"), 2);
  await other.lock(key, ADVISORY);
});

test("locks, places of a pool and turns of a job all reach their waiters", CLUSTER, async (t) => {
  const [holder, client, prefix] = [clientOf(t), clientOf(t), `{${fresh()}}`];
  const keys = Array.from({ length: 20 }, (_, n) => `${prefix}/${n}`);
  const [pool, job] = [`${prefix}/pool`, `${prefix}/job`];
  const held = await Promise.all(keys.map((key) => holder.lock(key, ADVISORY)));
  for (let place = 0; place < 2; place++) held[keys.length] = await holder.lock(pool, { ...ADVISORY, of: 2 });
  let waits;
  const fail = async () => {
    waits = keys.map((key) => client.lock(key, ADVISORY));
    waits.push(client.lock(pool, { ...ADVISORY, of: 2 }), client.once(job, { slot: "s" }, () => "ran"));
    for (const key of [...keys, pool, job]) await untilWaiting(client, key, 1);
    throw new RangeError();
  };
  await assert.rejects(holder.once(job, { slot: "s" }, fail), RangeError);
  await Promise.all(held.map((lock) => lock.release()));
  const [place, run] = (await Promise.all(waits)).slice(-2);
  assert.deepEqual([place.place, run.value], [1, "ran"]);
});

test("an argument that the proxy or JSON refuses fails only its own call of a batch", CLUSTER, async (t) => {
  const [client, key] = [clientOf(t), `{${fresh()}}`];
  await client.register(key, "v");
  const calls = [`${key}\ud800`, 1n, "", key].map((key) => client.get(key).catch((error) => error));
  const [half, bigint, empty, good] = await Promise.all(calls);
  assert.deepEqual([half.code, bigint.name, empty.code, good.value], ["bad_request", "TypeError", "bad_request", "v"]);
});

test("disposal releases once, and a release is no loss", CLUSTER, async (t) => {
  const [client, key] = [clientOf(t), fresh()];
  const lock = await client.lock(key, ADVISORY);
  const ended = lock.ended();
  await lock[Symbol.asyncDispose]();
  await Promise.all([ended, lock.release()]);
  assert.deepEqual([lock.valid, lock.signal.aborted], [false, false]);
  assert.throws(() => lock.fence, { reason: "released" });
  await assert.rejects(
    client.lock(key, ADVISORY, () => Promise.reject(new RangeError())),
    RangeError,
  );
  assert.equal(await client.lock(key, ADVISORY, () => 7), 7);
});

test("closing stops locks, and ends waits and watches", CLUSTER, async (t) => {
  const [client, other, key] = [clientOf(t, { closeGraceMs: 0 }), clientOf(t), fresh()];
  const lock = await client.lock(key, ADVISORY);
  const released = assert.rejects(lock.ended().then(() => lock.release()), { reason: "closed" });
  const wait = assert.rejects(client.lock(key, ADVISORY), { code: "closed" });
  const following = client.follow(key);
  await following.next();
  const next = following.next();
  await client[Symbol.asyncDispose]();
  await Promise.all([wait, released]);
  assert.ok((await next).done);
  assert.ok(lock.signal.reason instanceof LostError);
  await assert.rejects(client.get(key), { code: "closed" });
  await other.lock(key, ADVISORY);
});

test("a burst of locks and registrations succeeds, and is listed beyond one page", CLUSTER, async (t) => {
  const [client, prefix] = [clientOf(t), `{${fresh()}}`];
  const many = (take) => Promise.all(Array.from({ length: 1000 }, (_, n) => take(`${prefix}/${n}`)));
  const locks = await many((key) => client.lock(key, ADVISORY));
  await Promise.all(locks.map((lock) => lock.release()));
  await many((key) => client.register(key, ""));
  await clientOf(t).register(`${prefix}/on the second page`, "");
  assert.equal(new Set((await client.list(prefix)).map(({ key }) => key)).size, 1001);
});

test("readers that are granted together all get their inner locks", CLUSTER, async (t) => {
  const [client, key] = [clientOf(t), `{${fresh()}}`];
  const writer = await clientOf(t).lock(key, ADVISORY);
  const inner = (n) => () => client.lockAll([`${key}/${n}/a`, `${key}/${n}/b`], ADVISORY, () => {});
  const readers = times(400, (n) => client.lock(key, { ...ADVISORY, shared: true }, inner(n)));
  await untilWaiting(client, key, 400);
  await Promise.all([writer.release(), ...readers]);
});

test("a leader proclaims, and is read at each consistency", CLUSTER, async (t) => {
  const [client, key] = [clientOf(t), fresh()];
  await client.elect(key, { value: "one" }, async (leader) => {
    await leader.proclaim(Uint8Array.of(0xff));
    for (const consistency of ["linearizable", "lease", "stale"]) {
      let read;
      do read = await client.leader(key, { consistency });
      while (consistency === "stale" && read?.bytes[0] !== 0xff);
      assert.deepEqual([read.epoch, read.bytes], [leader.epoch, Uint8Array.of(0xff)]);
    }
  });
  assert.equal(await client.leader(key), undefined);
});

test("a client has one registration of a key at a time, and is followed", CLUSTER, async (t) => {
  const [client, key] = [clientOf(t), fresh()];
  const following = client.follow(key);
  const untilValue = async (value) => {
    while ((await following.next()).value.get(key) !== value);
  };
  const first = await client.register(key, "1");
  await assert.rejects(client.register(key, "other"), { code: "owned_by_other" });
  await untilValue("1");
  const [, second] = await Promise.all([first.release(), client.register(key, "2")]);
  assert.equal((await client.get(key)).value, "2");
  await second.set("3");
  await untilValue("3");
  await second.release();
  await untilValue(undefined);
});

test("a watch goes on behind a saved cursor", CLUSTER, async (t) => {
  const [client, key] = [clientOf(t), fresh()];
  let cursor;
  for await ({ cursor } of client.watch({ key })) if (cursor) break;
  await client.register(key, "v");
  const { value: event } = await client.watch({ key, cursor }).next();
  assert.deepEqual([event.type, event.what, event.value, typeof event.revision], ["change", "put", "v", "bigint"]);
});

test("a throw is a failed try, and a success is not run again", CLUSTER, async (t) => {
  const [client, key] = [clientOf(t), fresh()];
  const fail = () => Promise.reject(new RangeError());
  for (const error of [RangeError, RangeError, GivenUpError])
    await assert.rejects(client.once(key, { slot: "v1" }, fail), error);
  assert.deepEqual(await client.once(key, { slot: "v1", tries: 3 }, (run) => run.slot), { ran: true, value: "v1" });
  const { ran, record } = await client.once(key, { slot: "v1" }, fail);
  assert.deepEqual([ran, record.state, record.tries], [false, "done", 3]);
});

test("a generator is refused as work, and is no success of a job", CLUSTER, async (t) => {
  const client = clientOf(t);
  for (const generator of [function* () {}, async function* () {}]) {
    for (const work of [generator, () => generator(), async () => generator()]) {
      const key = fresh();
      await assert.rejects(client.lock(key, ADVISORY, work), /generator/);
      await assert.rejects(client.elect(`${key}/led`, {}, work), /generator/);
      await assert.rejects(client.register(key, "", {}, work), /generator/);
      await assert.rejects(client.once(`${key}/job`, { slot: "v1" }, work), /generator/);
      assert.equal((await client.describe(key)).holding, 0);
      assert.ok((await client.once(`${key}/job`, { slot: "v1" }, () => {})).ran);
    }
  }
});

test("a lock that is over neither shows nor frees the next grant of its key", CLUSTER, async (t) => {
  const [client, key] = [clientOf(t), fresh()];
  const earlier = await client.lock(key, ADVISORY, (lock) => lock);
  const later = await client.lock(key, ADVISORY);
  assert.throws(() => earlier.fence, LostError);
  await assert.rejects(earlier.setNote("stale"), LostError);
  await earlier.release();
  assert.deepEqual([earlier.epoch < later.epoch, (await client.describe(key)).holding], [true, 1]);
});

test("locks, records, events and errors can be written as JSON", CLUSTER, async (t) => {
  const [client, key, json] = [clientOf(t), fresh(), (value) => JSON.parse(JSON.stringify(value))];
  const leader = await client.elect(key, { value: Uint8Array.of(0xff) });
  const [epoch, barrier] = [String(leader.epoch), String(leader.barrier)];
  assert.deepEqual(json(leader), { key, valid: true, epoch, barrier });
  await leader.setNote("half");
  for (const note of [leader.note, await client.note(key)]) assert.deepEqual(json(note), { epoch, value: "half" });
  assert.equal(json(await client.leader(key)).valueHex, "ff");
  assert.equal(json(await client.describe(key)).holders[0].epoch, epoch);
  const busy = json(await client.elect(key, { timeoutMs: 0 }).catch((error) => error));
  assert.deepEqual([busy.code, busy.holder.epoch, busy.message.includes(key)], ["busy", epoch, true]);

  json([await client.register(key, "v"), await client.get(key), await client.list(key)]);
  for await (const event of client.watch({ key })) if (json(event).type === "listed") break;
  const once = (slot, work) => client.once(`${key}/job`, { slot, tries: 1 }, work).catch((error) => error);
  assert.equal((await once("a", json)).value.slot, "a");
  assert.equal(json(await once("a", json)).record.state, "done");
  await once("b", assert.fail);
  assert.equal(json(await once("b", json)).record.state, "failed");
});

test("the examples of the manual run", CLUSTER, async () => {
  // The one that needs `pg` runs in the test of the package, and `testing.test.mjs` runs its own.
  const [first, ...others] = examples("js").filter((example) => !/"pg"|startCluster/.test(example));
  assert.match(await program(first), /^write with the fence report@\d+\/\d+$/);
  assert.ok(others.length >= 4);
  const start = first.slice(0, first.indexOf("await"));
  for (const example of others) assert.notEqual(await program(start + example), "", example);
});
