// The callers in Node: workload.mjs SYSTEM ADDRESS CALLERS new|own|one CLIENT. run.py has the protocol.
// CLIENT is the compiled client of Palisade. The other libraries are found through NODE_PATH.

import { createRequire } from "node:module";
import { performance } from "node:perf_hooks";
import process from "node:process";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";

const TTL_MS = 30_000;
// A lease that expired during the run would cost etcd a commit in the round of another system.
const ETCD_TTL_S = 3600;
const HOLD_MS = 1;
// etcd3 does not wait by itself.
const RETRY_MS = 100;
const NEW_PREFIX = "shop/production/order-locks/";

const [system, address, callers, keys, compiled] = process.argv.slice(2);
const load = createRequire(import.meta.url);

/** @returns {Promise<(key: string) => Promise<{ release(): Promise<unknown> }>>} */
async function locks() {
  if (system === "palisade") {
    /** @type {typeof import("../../net/node/src/index.js")} */
    const { Client } = await import(compiled);
    const client = new Client();
    return (key) => client.lock(key, { resource: key });
  }
  if (system === "redis") {
    const [Redis, Redlock] = [load("ioredis").default, load("redlock").default];
    const redlock = new Redlock([new Redis(`redis://${address}`)], { retryCount: -1 });
    return (key) => redlock.acquire([key], TTL_MS);
  }
  const { Etcd3, EtcdLockFailedError } = load("etcd3");
  const etcd = new Etcd3({ hosts: address });
  return async (key) => {
    for (;;) {
      try {
        return await etcd.lock(key).ttl(ETCD_TTL_S).acquire();
      } catch (error) {
        if (!(error instanceof EtcdLockFailedError)) throw error;
        await sleep(RETRY_MS);
      }
    }
  };
}

const randomDigits = () => ((Math.random() * 2 ** 32) >>> 0).toString(16).padStart(8, "0");

const lock = await locks();
for await (const seconds of createInterface({ input: process.stdin })) {
  const end = performance.now() + Number(seconds) * 1000;
  const counts = { cycles: 0, handovers: 0, worst_ms: 0 };
  let holder = -1;

  /** @param {number} caller */
  const run = async (caller) => {
    const key = `k${process.pid}-${keys === "one" ? 0 : caller}`;
    let asked = performance.now();
    do {
      const held = await lock(keys === "new" ? NEW_PREFIX + randomDigits() + randomDigits() : key);
      if (keys === "one") {
        const now = performance.now();
        if (now < end && holder !== -1 && holder !== caller) counts.handovers++;
        holder = caller;
        counts.worst_ms = Math.max(counts.worst_ms, now - asked);
        await sleep(HOLD_MS);
        if (holder !== caller) throw new Error(`${system} granted one key to two callers`);
      }
      await held.release();
      counts.cycles++;
    } while ((asked = performance.now()) < end);
  };
  await Promise.all(Array.from({ length: Number(callers) }, (_, caller) => run(caller)));
  process.stdout.write(`${JSON.stringify(counts)}\n`);
}
process.exit();
