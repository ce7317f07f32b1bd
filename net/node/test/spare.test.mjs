// The spare thread renews a session while the event loop is blocked. The proxies run here, and the clients in programs.

import assert from "node:assert/strict";
import { existsSync, readFileSync, renameSync, writeFileSync } from "node:fs";
import https from "node:https";
import { join } from "node:path";
import process from "node:process";
import { describe, test } from "node:test";

import { Lease } from "../dist/lease.js";
import { folder, granted, listen, mock, program, restorable, run, silent, suspend, SUSPENDS } from "./support.mjs";

const START = `import { Client } from "palisade-client"; import fs from "node:fs";
  import threads from "node:worker_threads";
  const ADVISORY = { advisory: true }, TTL_MS = 5000, warnings = [];
  const logger = { debug() {}, info() {}, warn: (line) => warnings.push(line), error: console.error };
  const clientOf = (options) => new Client({ ttlMs: TTL_MS, logger, ...options });
  const blockUntil = (isOver) => {
    while (!isOver()) Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 10);
  };
  /** Blocks until the lease has been extended so often, or is lost. */
  const block = (held, renewals = 1) => {
    let before = Infinity;
    blockUntil(() => {
      const left = held.remainingMs;
      [renewals, before] = [renewals - (left > before), left];
      return left === 0 || renewals === 0;
    });
    return held.valid || held.signal.reason.reason;
  };`;
const LOCK = `const client = clientOf(), lock = await client.lock("k", ADVISORY);`;
const ROUTES = { "jobs/once": granted, "elections/campaign": granted };
const shardOf = ({ key }) => key.charCodeAt(0) % 3;
const SHARDED = {
  "keys/shard": (it) => ({ shard: shardOf(it), shards: 3 }),
  "sessions/open": (it) => ({ session: it.key + it.secret, session_id: it.key, ttl_ms: it.ttl_ms, shard: shardOf(it) }),
};

async function play(t, source, routes, env) {
  const proxy = await mock(t, { ...ROUTES, ...routes });
  const printed = await program(START + source, { PALISADE_URL: proxy.url, ...env });
  return { proxy, printed, renewals: proxy.bodies("sessions/renew").length };
}

describe("a blocked program", { concurrency: 6 }, () => {
  test("keeps a lock or a job from the tick of its first grant, and then ends", async (t) => {
    const calls = [`lock("k", ADVISORY, work)`, `once("k", { slot: "s" }, work)`, `lockAll(["k"], ADVISORY, work)`];
    const work = `const work = (held) => console.log(block(held, 2));`;
    const plays = calls.map((call) => play(t, `${work} await clientOf().${call};`));
    for (const { printed } of await Promise.all(plays)) assert.equal(printed, "true");
  });

  test("keeps its lease if it looks at the lease only afterwards", async (t) => {
    const FLAG = join(folder(t), "flag");
    let count = 0;
    const renew = () => (++count === 3 && writeFileSync(FLAG, ""), { lost_tickets: [] });
    const source = `${LOCK} blockUntil(() => fs.existsSync(process.env.FLAG));
      await new Promise((resolve) => setTimeout(resolve));
      await lock.release(); console.log(warnings);`;
    assert.equal((await play(t, source, { "sessions/renew": renew }, { FLAG })).printed, "[]");
  });

  test("does not stay a leader, a member or registered for the sake of locks that it has released", async (t) => {
    const routes = { "pools/share": () => ({ take: 1, free: 1, give_back: [], of: 1, unassigned: 0, next_ms: 1000 }) };
    routes["locks/acquire"] = (body) => granted({ ...body, key: body.of && !body.member ? `${body.key}#0` : body.key });
    const source = `${LOCK} await client.once("job", { slot: "s" }, () => {});
      await client.register("r", ""); await client.elect("e");
      await client.share("p", { of: 1, ...ADVISORY }, (place) => {
        void lock.release();
        console.log(block(place));
        void client.close();
      });`;
    assert.equal((await play(t, source, routes)).printed, "deadline_passed");
  });

  test("keeps a job until its result is recorded", async (t) => {
    const source = `const client = clientOf(), leader = await client.elect("e");
      await client.once("k", { slot: "s" }, () => void setImmediate(() => console.log(block(leader))));`;
    assert.equal((await play(t, source)).printed, "true");
  });

  test("keeps the sessions that hold locks, of all its clients and shards, with one thread", async (t) => {
    const source = `let started = 0; process.on("worker", () => started++);
      const [one, two] = [clientOf(), clientOf()];
      const locks = [await one.lock("a", ADVISORY), await one.lock("b", ADVISORY), await two.lock("a", ADVISORY)];
      console.log(block(await one.elect("c")), ...locks.map(({ valid }) => valid), started);`;
    assert.equal((await play(t, source, SHARDED)).printed, "deadline_passed true true true 1");
  });

  test("is renewed only until the earliest longest hold of its open locks", async (t) => {
    const source = `${LOCK} const hold = (key, maxHoldMs) => client.lock(key, { ...ADVISORY, maxHoldMs });
      await hold("long", 3_600_000);
      await (await hold("ended", 2000)).release();
      console.log(block(lock));
      await hold("short", 1000);
      console.log(block(lock, Infinity));`;
    assert.equal((await play(t, source)).printed, "true\ndeadline_passed");
  });

  test("is not renewed after a forced release or the end of its session", async (t) => {
    for (const answer of [{ lost_tickets: [1] }, { status: 410, code: "session_ended", cause: "evicted" }]) {
      const routes = { "sessions/renew": () => answer };
      const { printed, renewals } = await play(t, `${LOCK} console.log(block(lock));`, routes);
      assert.deepEqual([printed, renewals], ["deadline_passed", 1]);
    }
  });

  test("keeps a job although its registrations are displaced, but not a leadership that was taken", async (t) => {
    const source = `const client = clientOf(), registration = await client.register("r", "1");
      await client.elect("e"); await registration.set("2"); await client.lock("first", { advisory: true }, () => {});
      await client.register("s", "");
      await client.once("k", { slot: "s" }, (run) => (console.log(block(run, 2)), process.exit()));`;
    const losing = async (path) => {
      const latest = () => new Map(proxy.bodies(path).map(({ key, ticket }) => [key, ticket]));
      const renew = () => ({ lost_tickets: [...latest().values()] });
      const proxy = await mock(t, { ...ROUTES, "sessions/renew": renew });
      return program(START + source, { PALISADE_URL: proxy.url });
    };
    assert.deepEqual(await Promise.all(["keys/put", "elections/campaign"].map(losing)), ["true", "deadline_passed"]);
  });

  test("hears of a forced release when it wakes, and then keeps its other lock again", async (t) => {
    const FLAG = join(folder(t), "flag");
    let lost_tickets = [2];
    const routes = {
      "sessions/renew": () => (writeFileSync(FLAG, ""), { lost_tickets }),
      release: () => ((lost_tickets = []), { outcome: "forced" }),
    };
    const source = `${LOCK} const other = await client.lock("other", ADVISORY);
      blockUntil(() => fs.existsSync(process.env.FLAG));
      await other.ended(); await client.get("k");
      console.log(other.signal.reason.reason, block(lock));`;
    assert.equal((await play(t, source, routes, { FLAG })).printed, "forced true");
  });

  test("is renewed only as long as a close would wait, also in a session that is newer than the close", async (t) => {
    const closes = `const client = clientOf({ closeGraceMs: 1000 }), lock = await client.lock("k", ADVISORY);
      void client.close();`;
    const late = `const late = await client.lock("late", ADVISORY);`;
    const source = `${closes} ${late} console.log(block(lock, Infinity), block(late, Infinity)); process.exit();`;
    const { printed, renewals } = await play(t, source, SHARDED);
    assert.equal(printed, "deadline_passed deadline_passed");
    assert.ok(renewals > 0);
  });

  test("counts from when a renewal was sent, and a late answer revives nothing", async (t) => {
    const answers = [];
    // The first attempt is answered when the third has arrived. All others are answered after the loss.
    const renew = () =>
      new Promise((resolve) => answers.push(() => resolve({ lost_tickets: [] })) === 3 && answers[0]());
    const get = () => (answers.forEach((answer) => answer()), { status: 403, code: "no" });
    const source = `${LOCK} block(lock);
      console.log(lock.remainingMs < 0.9 * TTL_MS - 400, block(lock));
      await client.get("k").catch(() => {});
      console.log(lock.valid);`;
    const { printed } = await play(t, source, { "sessions/renew": renew, "keys/get": get });
    assert.equal(printed, "true deadline_passed\nfalse");
  });

  test("loses its lock in a suspend, and the thread sends nothing afterwards", SUSPENDS, async (t) => {
    // A thread that starts after the suspend must count the suspend too. Each thread has its own `os`.
    const source = `const slept = new Int32Array(new SharedArrayBuffer(4));
      const sleeper = (os, slept) => {
        const [uptime, wall] = [os.uptime, Date.now];
        [os.uptime, Date.now] = [() => uptime() + slept[0], () => wall() + slept[0] * 1000];
      };
      sleeper(await import("node:os").then((os) => os.default), slept);
      threads.setEnvironmentData("slept", slept);
      const prelude = "(" + sleeper + ")(require('os'), require('worker_threads').getEnvironmentData('slept'));";
      threads.Worker = class extends threads.Worker { constructor(code, how) { super(prelude + code, how); } };
      await clientOf().get("k");
      slept[0] += 600;
      ${LOCK} console.log(block(lock));
      slept[0] += 600;
      // The thread renews a later session at a time by which it would have renewed the first.
      console.log(block(await clientOf().lock("k", ADVISORY)), lock.valid);`;
    const { printed, proxy } = await play(t, source);
    const sessions = proxy.bodies("sessions/renew").map(({ session }) => session);
    assert.deepEqual([printed, sessions.length, new Set(sessions).size], ["true\ntrue false", 2, 2]);
  });

  test("is renewed at another URL, with its cluster ID and its newest token", async (t) => {
    const [tokenFile, socket] = ["token", "socket"].map((name) => join(folder(t), name));
    const rotate = (token) => {
      writeFileSync(`${tokenFile}~`, token, { mode: 0o600 });
      renameSync(`${tokenFile}~`, tokenFile);
    };
    rotate("first");
    const failing = await mock(t, { "sessions/renew": silent });
    const working = await mock(t, { "sessions/renew": () => (rotate("second"), { lost_tickets: [] }) }, socket);
    for (const proxy of [failing, working]) restorable(proxy);
    const options = JSON.stringify({ url: [failing.url, working.url], tokenFile });
    const source = `console.log(block(await clientOf(${options}).lock("k", ADVISORY), 2));`;
    assert.equal(await program(START + source), "true");
    const heads = working.seen.filter(({ path }) => path === "sessions/renew").map(({ headers }) => headers);
    assert.deepEqual([heads[0].authorization, heads.at(-1).authorization], ["Bearer first", "Bearer second"]);
    assert.equal(heads[0]["palisade-cluster"], "a".repeat(16));
  });

  test("is renewed over TLS, with a CA and a token from pipes, or with the CAs of its own thread", async (t) => {
    const cwd = folder(t);
    const key = "-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout key";
    await run("openssl", `req -x509 ${key} -subj /O=a -addext subjectAltName=IP:127.0.0.1 -out ca`.split(" "), { cwd });
    const [proxy, pem] = [await mock(t), (name) => readFileSync(join(cwd, name))];
    const server = https.createServer({ cert: pem("ca"), key: pem("key") }, proxy.listeners("request")[0]);
    const PALISADE_URL = (await listen(t, server)).replace("http", "https");
    const env = { ...process.env, PALISADE_URL, CA: join(cwd, "ca") };
    const source = `${START} ${LOCK} console.log(block(lock));`;
    const piped = `PALISADE_AUTHORITIES=<(cat "$CA") PALISADE_TOKEN_FILE=<(echo hush) "$0" --input-type=module -e "$1"`;
    const trusting = `(await import("node:tls")).setDefaultCACertificates([fs.readFileSync(process.env.CA, "utf8")]);`;
    assert.equal(await run("bash", ["-c", piped, process.execPath, source], { env }), "true");
    assert.ok(proxy.seen.every(({ headers }) => headers.authorization === "Bearer hush"));
    assert.equal(await program(trusting + source, env), "true");
  });

  test("runs its preloads only once", async (t) => {
    const [preload, marker] = ["preload.cjs", "marker"].map((name) => join(folder(t), name));
    const mark = `require("fs").writeFileSync(${JSON.stringify(marker)}, "")`;
    writeFileSync(preload, `if (!require("worker_threads").isMainThread) ${mark};`);
    const env = { ...process.env, PALISADE_URL: (await mock(t)).url, NODE_OPTIONS: `--require ${preload}` };
    const args = ["-r", preload, "--input-type=module", "-e", `${START} ${LOCK} console.log(block(lock));`];
    assert.deepEqual([await run(process.execPath, args, { env }), existsSync(marker)], ["true", false]);
  });

  test("loses its lock, with a warning, if no thread can start", async (t) => {
    const source = `${LOCK} console.log(warnings.length, /cannot run a worker thread/.test(warnings), block(lock));`;
    const env = { NODE_OPTIONS: "--permission --allow-fs-read=* --allow-net" };
    assert.equal((await play(t, source, {}, env)).printed, "1 true deadline_passed");
  });

  test("gets a new thread after the first has ended for lack of sessions", async (t) => {
    const source = `const started = new Promise((resolve) => process.once("worker", resolve));
      ${LOCK} await lock.release(); await client.close();
      const thread = await started;
      thread.ref();
      await new Promise((resolve) => thread.on("exit", resolve));
      console.log(block(await clientOf().lock("k", ADVISORY)));`;
    assert.equal((await play(t, source)).printed, "true");
  });
});

test("many short locks cost the thread one message", async (t) => {
  const source = `const posts = (await import("node:test")).mock.method(threads.Worker.prototype, "postMessage");
    const client = clientOf({ ttlMs: 3_600_000 });
    for (let n = 0; n < 20; n++) await client.lock("k", { ...ADVISORY, maxHoldMs: 60_000 }, () => {});
    console.log(posts.mock.callCount());`;
  assert.equal((await play(t, source)).printed, "1");
});

test("the thread leaves an outage to an event loop that is awake", SUSPENDS, () => {
  const lease = new Lease(600_000);
  lease.countHolds(1);
  suspend(301);
  lease.tick();
  assert.ok(lease.needsSpare, "one tick after a stall");
  lease.tick();
  assert.ok(!lease.needsSpare);
  suspend(3);
  assert.ok(lease.needsSpare);
  suspend(300);
  lease.extend(Number.MAX_SAFE_INTEGER);
  assert.deepEqual([lease.leftMs(), lease.needsSpare], [0, false]);
});
