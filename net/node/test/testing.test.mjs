// The cluster that applications start for their own tests.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { readdirSync, watch, writeFileSync } from "node:fs";
import { join } from "node:path";
import process from "node:process";
import { describe, test } from "node:test";

import { attach } from "palisade-client/testing";

import { ADVISORY, clientOf, CLUSTER, examples, folder, fresh, program, recorder, ROOT } from "./support.mjs";
import { mock, times, untilWaiting } from "./support.mjs";

const PROGRAM = { skip: !process.env.PALISADE_BIN && "SKIPPED: PALISADE_BIN names no program" };
const START = `import { startCluster } from "palisade-client/testing";`;
const LOCK = `${START} const cluster = await startCluster();
  console.log((await cluster.client().lock("k", { advisory: true })).valid);`;

async function untilEmpty(path) {
  const watcher = watch(path);
  while (readdirSync(path).length > 0) await once(watcher, "change");
  watcher.close();
}

describe("a test cluster", { concurrency: 2 }, () => {
  test("runs the manual's example whatever the environment says, and its stop leaves nothing", PROGRAM, async (t) => {
    const TMPDIR = folder(t);
    const env = { TMPDIR, PALISADE_URL: "@", PALISADE_TOKEN_FILE: join(TMPDIR, "none"), PALISADE_CLUSTER_ID: "x" };
    assert.equal(await program(examples("js").find((code) => code.includes("startCluster")), env), "false");
    assert.deepEqual(readdirSync(TMPDIR), []);
  });

  test("does not keep a program alive, and ends with it", PROGRAM, async (t) => {
    const TMPDIR = folder(t);
    assert.equal(await program(LOCK, { TMPDIR }), "true");
    await untilEmpty(TMPDIR);
  });

  test("ends with a program that is killed", PROGRAM, async (t) => {
    const TMPDIR = folder(t);
    const args = ["--input-type=module", "--eval", `${LOCK} process.stdin.resume();`];
    const child = spawn(process.execPath, args, { cwd: ROOT, env: { ...process.env, TMPDIR } });
    await Promise.race([once(child.stdout, "data"), once(child, "exit")]);
    const running = readdirSync(TMPDIR).length;
    child.kill("SIGKILL");
    assert.equal(running, 1);
    await untilEmpty(TMPDIR);
  });

  test("says why its program is of no use", async (t) => {
    const PALISADE_BIN = join(folder(t), "palisade");
    const failure = async (script) => {
      if (script) writeFileSync(PALISADE_BIN, `#!/bin/sh\n${script}\n`, { mode: 0o755 });
      return program(`${START} await startCluster().catch((e) => console.log(e.code, e.message));`, { PALISADE_BIN });
    };
    assert.match(await failure(), /^misconfigured .*ENOENT.*set PALISADE_BIN/);
    assert.match(await failure("echo unknown option >&2; exit 2"), /status 2: unknown option/);
    assert.match(await failure("echo hello; read line"), /printed "hello/);
  });
});

describe("a test's outage", { ...PROGRAM, concurrency: 2 }, () => {
  test("holds calls up until it ends, spares the locks, and can end with a stop", async () => {
    const source = `${START} import assert from "node:assert/strict";
      const cluster = await startCluster();
      const client = cluster.client({ ttlMs: 300_000, logger: { ...console, warn() {}, info() {}, debug() {} } });
      const lock = await client.lock("k", { advisory: true });
      await Promise.all([cluster.resume(), cluster.interrupt(), cluster.interrupt()]);
      await assert.rejects(fetch(cluster.url), ({ cause }) => cause.code === "ECONNREFUSED");
      const isLocked = client.lock("other", { advisory: true }, () => client.isLocked("k"));
      await cluster.resume();
      console.log(await isLocked, lock.valid);
      await cluster.interrupt();
      await cluster.stop();
      await assert.rejects(cluster.resume(), /has been stopped/);`;
    assert.equal(await program(source), "true true");
  });

  test("of one cluster does not involve another, although they have one ID", async () => {
    const source = `${START}
      const clusters = [await startCluster(), await startCluster()], lines = [];
      const logger = { debug: (line) => lines.push(line), info() {}, warn() {}, error() {} };
      const lockIn = (cluster) => cluster.client({ ttlMs: 300_000, logger }).lock("k", { advisory: true });
      const locks = await Promise.all(clusters.map(lockIn));
      await clusters[1].interrupt();
      await clusters[0].revoke("k");
      console.log(locks[0].cluster === locks[1].cluster, locks[0].valid, locks[1].valid, lines.length);`;
    assert.equal(await program(source), "true false true 0");
  });

  test("fails with a program that does not know the order, and with an attached cluster", async (t) => {
    const PALISADE_BIN = join(folder(t), "palisade");
    const script = `#!/bin/sh\necho '{"url":"http://a.invalid","endpoints":""}'; while read line; do :; done\n`;
    writeFileSync(PALISADE_BIN, script, { mode: 0o755 });
    const source = `${START} await (await startCluster()).interrupt().catch((e) => console.log(e.message));`;
    assert.match(await program(source, { PALISADE_BIN }), /did not interrupt its node .* a current `palisade`/);
    await using fixture = attach((await mock(t)).url);
    await assert.rejects(fixture.interrupt(), /attached/);
  });
});

describe("an attached fixture", CLUSTER, () => {
  // No regular renewal can report the loss.
  const options = { ttlMs: 3_600_000, logger: recorder() };
  const attached = (t) => {
    const fixture = attach(process.env.PALISADE_URL, options);
    t.after(fixture.stop);
    return fixture;
  };

  test("revokes every kind of grant at once, also from a client that it has not created", async (t) => {
    const [{ revoke }, client] = [attached(t), clientOf(t, options)];
    const other = await client.lock(fresh(), ADVISORY);
    const lose = async (lock, key = lock.key) => {
      await revoke(key);
      assert.equal(lock.signal.reason.reason, "forced");
    };
    for (const hold of [
      (key) => client.lock(key, { ...ADVISORY, quarantine: true }, lose),
      (key) => client.lock(key, { ...ADVISORY, of: 2 }, lose),
      (key) => client.lock(key, { ...ADVISORY, of: 2 }, (lock) => lose(lock, `${key}#${lock.place}`)),
      (key) => client.elect(key, {}, lose),
      (key) => client.once(key, { slot: "v1" }, lose),
    ]) {
      await assert.rejects(hold(fresh()), { reason: "forced" });
    }
    assert.ok(other.valid);
    await assert.rejects(revoke(fresh()), { code: "not_held" });
  });

  test("revokes all shared holders, spares their successor, and leaves the cluster running", async (t) => {
    const [fixture, key] = [attached(t), fresh()];
    const client = fixture.client();
    const readers = await Promise.all(times(101, () => client.lock(key, { ...ADVISORY, shared: true })));
    const writer = client.lock(key, ADVISORY);
    await untilWaiting(client, key, 1);
    await fixture.revoke(key);
    assert.deepEqual([readers.some(({ valid }) => valid), (await writer).valid], [false, true]);
    await fixture.stop();
    await clientOf(t).lock(key, ADVISORY);
  });
});
