// Closing a client or a candidate, and other time limits. The tests run concurrently, so they share their waits.

import assert from "node:assert/strict";
import { describe, test } from "node:test";

import { attach } from "palisade-client/testing";

import { ADVISORY, clientOf, gate, granted, mock, program, recorder, silent } from "./support.mjs";

const BLOCKS = {
  lock: (client, work) => client.lock("mine", { ...ADVISORY, quarantine: true }, work),
  lockAll: (client, work) => client.lockAll(["mine"], ADVISORY, work),
  locked: (client, work) => client.locked("mine", ADVISORY, work)(),
  elect: (client, work) => client.elect("mine", {}, work),
  lead: (client, work) => client.lead("mine", {}, work),
  once: (client, work) => client.once("mine", { slot: "v1" }, work),
  register: (client, work) => client.register("mine", "v", {}, work),
};
const FREEING = ["release", "jobs/finish", "keys/delete", "sessions/close"];
const START = `import { Client } from "palisade-client"; const client = new Client({ closeGraceMs: 0 });`;
const HOUR_MS = 3_600_000;

/** The key `other` is in a second shard. */
async function scene(t, routes, closeGraceMs = 0) {
  const shardOf = (key) => Number(key === "other");
  const proxy = await mock(t, {
    "elections/campaign": granted,
    "jobs/once": granted,
    "keys/shard": ({ key }) => ({ shard: shardOf(key), shards: 2 }),
    "sessions/open": ({ key, secret, ttl_ms }) => {
      const shard = shardOf(key);
      return { session: `${shard}-1.${secret}`, session_id: `${shard}-1`, ttl_ms, shard };
    },
    ...routes,
  });
  const [warnings, warned] = [[], gate()];
  const logger = { ...recorder(), warn: (line) => warned.open(warnings.push(line)) };
  // On a slow machine, the client sends some requests twice.
  const distinct = () => new Map(proxy.seen.map(({ path, body }) => [path + JSON.stringify(body), path]));
  const freed = () => [...distinct().values()].filter((path) => FREEING.includes(path));
  const client = clientOf(t, { url: proxy.url, ttlMs: HOUR_MS, closeGraceMs, logger });
  return { proxy, client, freed, warnings, warned };
}

describe("with open blocks", { concurrency: true }, () => {
  for (const [name, block] of Object.entries(BLOCKS)) {
    test(`a close from an inherited context lets the work save its state, and then frees all: ${name}`, async (t) => {
      const [{ client, proxy, freed, warnings }, closes] = [await scene(t), []];
      const plain = await client.lock("other", ADVISORY);
      const close = () => closes.push(client.close().then(() => freed().slice(2)));
      const call = block(client, async (held) => {
        held.signal.addEventListener("abort", close);
        close();
        await Promise.all([held.ended(), plain.ended()]);
        await assert.rejects(client.lock("new", ADVISORY), { code: "closed" });
        await client.update("other", () => "saved", { ifHeld: plain });
        assert.deepEqual([held.valid, freed()], [false, []]);
        assert.throws(() => held.check(), { reason: "closed" });
        await assert.rejects(plain.release(), { reason: "closed" });
      });
      // The work has seen the signal, so it may be only half done.
      await (name === "lead" ? call : assert.rejects(call, { reason: "closed" }));
      if (name === "once") assert.equal(proxy.bodies("jobs/finish")[0].stopped, true);
      assert.deepEqual((await Promise.all(closes)).flat(), Array(4).fill("sessions/close"));
      assert.deepEqual([plain.valid, warnings], [false, []]);
      await assert.rejects(client.get("other"), { code: "closed" });
    });

    test(`work succeeds only if it ends before the signal: ${name}`, async (t) => {
      for (const closeGraceMs of [0, HOUR_MS]) {
        const { client } = await scene(t, {}, closeGraceMs);
        const call = block(client, async () => (void client.close(), client.set("k", "v")));
        const isSignalled = closeGraceMs === 0 || ["elect", "register"].includes(name);
        await (isSignalled && name !== "lead" ? assert.rejects(call, { reason: "closed" }) : call);
      }
    });

    test(`closing frees no key in any shard until work that outlasts the limit has ended: ${name}`, async (t) => {
      const [{ client, proxy, freed, warnings }, closed, end] = [await scene(t), gate(), gate()];
      const plain = await client.lock("other", ADVISORY);
      const call = block(client, async (held) => (await client.close(), closed.open(held), end));
      assert.deepEqual([(await closed).valid, plain.valid], [false, false]);
      await clientOf(t, proxy.url).get("k");
      assert.deepEqual(freed(), []);
      assert.match(warnings[0], /the work for other, mine has not ended/);
      if (name === "lead") await call;
      end.open();
      if (name !== "lead") await assert.rejects(call, { reason: "closed" });
      await assert.rejects(plain.release(), { reason: "closed" });
      await proxy.until("sessions/close", 2);
    });

    test(`only a plain function's pending promise causes a warning: ${name}`, async (t) => {
      const [deliberate, begun] = [[await scene(t), await scene(t)], [gate(), gate()]];
      block(deliberate[0].client, (async (held) => (begun[0].open(), held.ended())).bind(null)).catch(silent);
      block(deliberate[1].client, (held) => (begun[1].open(), held.ended())).catch(silent);
      await Promise.all(begun);
      const { client, freed, warnings, warned } = await scene(t);
      await Promise.race([warned, block(client, (held) => held.ended().then(silent))]);
      assert.match(warnings.join(), /^the callback for "mine" returned a promise .* hint/);
      assert.deepEqual([freed(), ...deliberate.map((it) => it.warnings)], [[], [], []]);
      await Promise.all([client.close(), ...deliberate.map((it) => it.client.close())]);
    });
  }

  test("the listener of one lock finds all others stopped, and cannot release one as a success", async (t) => {
    const { client, proxy } = await scene(t);
    const [first, second] = [await client.lock("mine", ADVISORY), await client.lock("other", ADVISORY)];
    const seen = gate();
    first.signal.onabort = () => seen.open([second.valid, second.release().catch(({ reason }) => reason)]);
    void client.close();
    assert.deepEqual(await Promise.all(await seen), [false, "closed"]);
    await assert.rejects(first[Symbol.asyncDispose](), { reason: "closed" });
    assert.notDeepEqual(proxy.bodies("sessions/close"), []);
  });

  test("a release after the signal fails although the cluster does not respond to it", async (t) => {
    const { client } = await scene(t, { release: silent });
    const lock = await client.lock("mine", ADVISORY);
    void client.close();
    await assert.rejects(lock[Symbol.asyncDispose](), { reason: "closed" });
  });

  test("a released lock does not delay a close, and its release succeeds when the session is closed", async (t) => {
    const { client, proxy, freed, warnings } = await scene(t, { release: silent }, HOUR_MS);
    const [lock, set] = [await client.lock("mine", ADVISORY), await client.lockAll(["a", "b"], ADVISORY)];
    const releases = [lock.release(), set[Symbol.asyncDispose]()].map((it) => it.then(() => freed().at(-1)));
    await proxy.until("release", 3);
    const closed = client.close();
    assert.equal(await Promise.race([closed, ...releases]), "sessions/close");
    await Promise.all([closed, ...releases]);
    assert.deepEqual([lock.signal.aborted, warnings], [false, []]);
  });

  test("a close waits for the release of a lock with quarantine, also after its call has returned", async (t) => {
    const [arrived, stop] = [gate(), new AbortController()];
    const { client, proxy, warnings } = await scene(t, { release: () => arrived }, HOUR_MS);
    const lock = await client.lock("mine", { ...ADVISORY, quarantine: true, signal: stop.signal });
    stop.abort();
    await lock[Symbol.asyncDispose]();
    const closed = client.close();
    await client.get("k");
    assert.deepEqual(proxy.bodies("sessions/close"), []);
    arrived.open({ outcome: "released" });
    await closed;
    assert.deepEqual(warnings, []);
  });

  test("a lost lock without a callback delays a close only if it has quarantine", async (t) => {
    for (const quarantine of [false, true]) {
      const evicted = () => ({ status: 410, code: "session_ended", cause: "evicted" });
      const { client } = await scene(t, { "notes/set": evicted }, HOUR_MS);
      const lock = await client.lock("mine", { ...ADVISORY, quarantine });
      await assert.rejects(lock.setNote("v"), { code: "lost" });
      const closed = client.close();
      if (quarantine) {
        await client.lock("other", ADVISORY, silent);
        await assert.rejects(lock.release(), { reason: "evicted" });
      }
      await closed;
    }
  });

  test("an elected leader that loops on `valid` notices a close, and can still write", async (t) => {
    const { client, proxy } = await scene(t);
    const call = BLOCKS.elect(client, async (leader) => {
      void client.close();
      if (!leader.valid) await leader.setNote("saved");
    });
    await assert.rejects(call, { reason: "closed" });
    assert.equal(proxy.bodies("notes/set")[0].value, "saved");
  });

  test("a close frees a handle with quarantine only after its release", async (t) => {
    for (const isLate of [false, true]) {
      const { client, proxy, freed } = await scene(t);
      const lock = await client.lock("mine", { ...ADVISORY, quarantine: true });
      const closed = client.close();
      await (isLate ? closed : client.set("k", "v"));
      assert.deepEqual([lock.signal.aborted, lock.valid, freed()], [true, false, []]);
      await assert.rejects(lock.release(), { reason: "closed" });
      await proxy.until("sessions/close", 1);
    }
  });

  test("a job that fails uses no attempt only if it was stopped, and has a second attempt", async (t) => {
    for (const [how, tries, stopped] of [
      ["cancel", 2, true],
      ["cancel", 1, false],
      ["signal", 2, true],
      ["signal", 1, false],
      ["grace", 2, false],
    ]) {
      const [{ client, proxy }, stop] = [await scene(t, {}, how === "grace" ? HOUR_MS : 0), new AbortController()];
      const work = () => {
        void (how === "cancel" ? stop.abort() : client.close());
        throw new RangeError();
      };
      await assert.rejects(client.once("job", { slot: "v1", tries, signal: stop.signal }, work), RangeError);
      await client.close();
      const [result] = proxy.bodies("jobs/finish");
      assert.deepEqual([result.status, Boolean(result.stopped)], [1, stopped]);
    }
  });

  test("a close waits for the result of a cancelled run whose call has returned", async (t) => {
    const [recorded, stop] = [gate(), new AbortController()];
    const { client, proxy } = await scene(t, { "jobs/finish": () => recorded }, HOUR_MS);
    const work = () => (stop.abort(), stop.signal.throwIfAborted());
    await assert.rejects(client.once("job", { slot: "v1", signal: stop.signal }, work), { name: "AbortError" });
    const closed = client.close();
    await client.get("k");
    assert.deepEqual(proxy.bodies("sessions/close"), []);
    recorded.open({});
    await closed;
  });

  test("a job call from a pool fails in time for the outer job to stop", async (t) => {
    const [{ client, proxy }, asked] = [await scene(t, {}, 100), gate()];
    const inner = assert.rejects(asked.then(() => client.once("inner", { slot: "v1" }, assert.fail)), /closed/);
    await assert.rejects(BLOCKS.once(client, () => (void client.close(), asked.open(), inner)), { code: "lost" });
    assert.equal(proxy.bodies("jobs/finish")[0].stopped, true);
  });

  test("a close ends in an outage, and the unrecorded job is not a success", async (t) => {
    const { client } = await scene(t, { "jobs/finish": silent, "sessions/close": silent }, 1);
    await assert.rejects(BLOCKS.once(client, () => void client.close()), { code: "lost" });
    await client.close();
  });

  test("a stopped candidate whose work hangs warns, and keeps all keys until the work ends", async (t) => {
    const [{ client, freed, warnings, warned }, stop, end] = [await scene(t), new AbortController(), gate()];
    const near = await client.lock("near", ADVISORY);
    const leading = client.lead("mine", { signal: stop.signal }, async () => (stop.abort(), end));
    await warned;
    assert.deepEqual([near.valid, freed()], [true, []]);
    assert.match(warnings[0], /"mine" has not ended/);
    end.open();
    await assert.rejects(leading, { name: "AbortError" });
  });

  test("an exit asks the work to stop, and lifts no quarantine under work that goes on", async (t) => {
    for (const [listener, expected] of [["resolve", ["release", "sessions/close"]], ["null", []]]) {
      const { proxy, freed } = await scene(t);
      const source = `${START} client.lock("k", { advisory: true, quarantine: true },
        ({ signal }) => new Promise((resolve) => (signal.onabort = ${listener}))).catch(() => {});`;
      await program(source, { PALISADE_URL: proxy.url });
      assert.deepEqual(freed(), expected);
    }
  });

  test("a close that gives up prints its warning before the caller can exit", async (t) => {
    const { proxy } = await scene(t);
    const source = `${START} process.on("warning", ({ message }) => console.log(message));
      await client.lock("k", { advisory: true }, async () => process.exit(await client.close()));`;
    assert.match(await program(source, { PALISADE_URL: proxy.url }), /the work for k has not ended/);
  });

  test("a signal handler that the leader has installed can exit after the close", async (t) => {
    const { proxy, freed } = await scene(t);
    const source = `${START} await client.lead("k", {}, async (leader) => {
      process.once("SIGTERM", () => client.close().then(() => process.exit()));
      process.kill(process.pid);
      await leader.ended();
    });`;
    await program(source, { PALISADE_URL: proxy.url });
    assert.deepEqual(freed(), ["release", "sessions/close"]);
  });
});

// This runs alone, because a fixture would get the calls of the other tests' clients.
test("the end of a fixture frees locks that were never released", async (t) => {
  const { proxy, freed } = await scene(t);
  const fixture = attach(proxy.url, { closeGraceMs: HOUR_MS });
  await fixture.client().lockAll(["a", "b"], ADVISORY);
  await fixture.stop();
  assert.deepEqual(freed(), ["sessions/close"]);
});
