// Closing a client or a candidate, and the other limits of 10 s. The tests run concurrently, so they share that wait.

import assert from "node:assert/strict";
import { describe, test } from "node:test";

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
const START = `import { Client } from "palisade-client"; const client = new Client();`;

/** The key `other` is in a second shard. */
async function scene(t, routes) {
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
  return { proxy, client: clientOf(t, { url: proxy.url, ttlMs: 3_600_000, logger }), freed, warnings, warned };
}

describe("with open blocks", { concurrency: true }, () => {
  for (const [name, block] of Object.entries(BLOCKS)) {
    test(`a close from an inherited context lets the work finish, and then frees all: ${name}`, async (t) => {
      const [{ client, proxy, freed, warnings }, closes] = [await scene(t), []];
      const plain = await client.lock("other", ADVISORY);
      const close = () => closes.push(client.close().then(() => freed().slice(1)));
      const call = block(client, async (held) => {
        held.signal.addEventListener("abort", close);
        close();
        await Promise.all([held.ended(), plain.ended()]);
        if (name !== "once") await assert.rejects(client.lock("new", ADVISORY), { code: "closed" });
        await client.update("other", () => "saved", { ifHeld: plain });
        assert.deepEqual([held.valid, freed()], [!["lead", "elect"].includes(name), []]);
      });
      // The work has seen the signal, so it may be only half done.
      await (name === "lead" ? call : assert.rejects(call, { reason: "closed" }));
      if (name === "once") assert.equal(proxy.bodies("jobs/finish")[0].stopped, true);
      assert.deepEqual((await Promise.all(closes)).flat(), Array(4).fill("sessions/close"));
      assert.deepEqual([plain.valid, warnings], [false, []]);
      await assert.rejects(client.get("other"), { code: "closed" });
    });

    test(`work that never looks at its signal succeeds during a close: ${name}`, async (t) => {
      const { client } = await scene(t);
      await block(client, async () => (void client.close(), client.set("k", "v")));
    });

    test(`closing frees no key in any shard until work that outlasts the limit has ended: ${name}`, async (t) => {
      const [{ client, proxy, freed, warnings }, closed, end] = [await scene(t), gate(), gate()];
      const plain = await client.lock("other", ADVISORY);
      const call = block(client, async (held) => (await client.close(), closed.open(held), end));
      assert.deepEqual([(await closed).valid, plain.valid], [false, false]);
      await clientOf(t, proxy.url).get("k");
      assert.deepEqual(freed(), []);
      assert.match(warnings[0], /the work for mine has not ended/);
      if (name === "lead") await call;
      end.open();
      if (name !== "lead") await assert.rejects(call, { reason: "closed" });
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

  test("a job that a close stops through its leader's signal or through a watch is not done", async (t) => {
    for (const [look, status] of [
      [(client, leader) => leader.ended(), 1],
      [(client, leader) => client.set("k", "v").then(() => leader.valid), 1],
      [(client) => client.watch({ key: "k" }).next(), 1],
      [(client) => client.follow("k").next(), 1],
      [(client) => client.set("k", "v"), 0],
    ]) {
      const { client, proxy } = await scene(t, { watch: silent });
      await client.lead("leader", {}, async (leader) => {
        const earlier = [leader.ended(), client.follow("k").next()];
        await BLOCKS.once(client, async () => Promise.all([look(client, leader), void client.close(), ...earlier]));
      });
      assert.equal(proxy.bodies("jobs/finish")[0].status, status);
    }
  });

  test("a job that stops for a signal that was saved before the job began is not done", async (t) => {
    const handle = (client, work) => client.elect("mine").then(work);
    for (const around of [...Object.values(BLOCKS), handle]) {
      const { client, proxy } = await scene(t);
      const job = async ({ signal }) => client.once("job", { slot: "v1" }, () => (client.close(), signal.aborted));
      await around(client, job).catch(silent);
      assert.equal(proxy.bodies("jobs/finish")[0].stopped, true);
    }
  });

  test("a job takes new keys during a close, and their work is told to stop when the job has ended", async (t) => {
    const { client, proxy } = await scene(t);
    const { value: lock } = await BLOCKS.once(client, async () => {
      void client.close();
      for (const block of [BLOCKS.lock, BLOCKS.lockAll, BLOCKS.register]) {
        await block(client, ({ signal }) => signal.throwIfAborted());
      }
      return client.lock("late", { ...ADVISORY, quarantine: true });
    });
    await assert.rejects(client.lock("new", ADVISORY), { code: "closed" });
    await client.get("k");
    assert.deepEqual([lock.signal.aborted, lock.valid, proxy.bodies("sessions/close")], [true, true, []]);
    await lock.release();
  });

  for (const [name, step] of Object.entries({
    campaign: (client, close) => (close(), client.elect("k")),
    candidate: (client, close) => client.lead("k", {}, close),
    watch: (client, close) => (close(), client.follow("k").next()),
    block: (client, close) => BLOCKS.lock(client, (lock) => (close(), lock.ended())),
    handle: (client, close) => client.lock("k", ADVISORY).then((lock) => (close(), lock.ended())),
    job: (client, close) => (close(), client.once("k", { slot: "v1" }, assert.fail)),
  })) {
    test(`a job that ignores a step that the close has ended is not done: ${name}`, async (t) => {
      const { client, proxy } = await scene(t);
      const call = BLOCKS.once(client, async () => step(client, () => void client.close()).catch(silent));
      await assert.rejects(call, { reason: "closed" });
      assert.equal(proxy.bodies("jobs/finish")[0].stopped, true);
    });
  }

  test("a job is done although the close stops a candidate and rejects another worker's job", async (t) => {
    const [{ client, proxy }, begun, elected, end] = [await scene(t, { watch: silent }), gate(), gate(), gate()];
    const leading = client.lead("k", {}, async (leader) => (elected.open(), leader.ended()));
    await elected;
    const job = BLOCKS.once(client, async () => (begun.open(), end));
    await begun;
    const standby = client.lead("k", { onLeader: silent }, silent);
    void client.close();
    const rejected = BLOCKS.once(client, assert.fail).catch(({ code }) => [code, proxy.bodies("jobs/finish").length]);
    await Promise.all([leading, standby]);
    end.open();
    assert.deepEqual([(await job).ran, await rejected], [true, ["closed", 1]]);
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
      assert.deepEqual([lock.signal.aborted, lock.valid, freed()], [true, !isLate, []]);
      await (isLate ? assert.rejects(lock.release(), { reason: "closed" }) : lock.release());
      await proxy.until("sessions/close", 1);
    }
  });

  test("a close keeps the success of a job, and a stopped run uses no attempt", async (t) => {
    for (const how of ["cancel", "close"]) {
      for (const [fails, tries, stopped] of [[false, 2, false], [true, 2, true], [true, 1, false]]) {
        if (how === "cancel" && !fails) continue;
        const [{ client, proxy }, stop] = [await scene(t), new AbortController()];
        const work = () => {
          void (how === "cancel" ? stop.abort() : client.close());
          if (fails) throw new RangeError();
        };
        const call = client.once("job", { slot: "v1", tries, signal: stop.signal }, work);
        await (fails ? assert.rejects(call, RangeError) : call);
        await client.close();
        const [result] = proxy.bodies("jobs/finish");
        assert.deepEqual([result.status, Boolean(result.stopped)], [Number(fails), stopped]);
      }
    }
  });

  test("a close waits for the result of a cancelled run whose call has returned", async (t) => {
    const [recorded, stop] = [gate(), new AbortController()];
    const { client, proxy } = await scene(t, { "jobs/finish": () => recorded });
    const work = () => (stop.abort(), stop.signal.throwIfAborted());
    await assert.rejects(client.once("job", { slot: "v1", signal: stop.signal }, work), { name: "AbortError" });
    const closed = client.close();
    await client.get("k");
    assert.deepEqual(proxy.bodies("sessions/close"), []);
    recorded.open({});
    await closed;
  });

  test("a job call from a pool fails in time for the outer job to stop", async (t) => {
    const [{ client, proxy }, asked] = [await scene(t), gate()];
    const inner = assert.rejects(asked.then(() => client.once("inner", { slot: "v1" }, assert.fail)), /closed/);
    await assert.rejects(BLOCKS.once(client, () => (void client.close(), asked.open(), inner)), { code: "lost" });
    assert.equal(proxy.bodies("jobs/finish")[0].stopped, true);
  });

  test("a close ends in an outage, and the unrecorded job is not a success", async (t) => {
    const { client } = await scene(t, { "jobs/finish": silent, "sessions/close": silent });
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
