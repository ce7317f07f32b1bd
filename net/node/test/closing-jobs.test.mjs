// What a close records for 5 kinds of job beside 5 kinds of other work, which begins before or during the job.
// A job that ends within the grace runs all its steps, and is done. A job that ends later is stopped.

import assert from "node:assert/strict";
import { describe, test } from "node:test";

import { ADVISORY, clientOf, gate, granted, mock, queued, recorder, silent, times } from "./support.mjs";

const SLOT = { slot: "v1" };

/** Each calls `ready`, and ends at the signal. Those that delay the signal also end when the job is `over`. */
const OTHERS = {
  leader: ({ client }, ready) => client.lead("other", {}, (leader) => (ready(), leader.ended())),
  block: ({ client, over }, ready) =>
    client.lock("other", ADVISORY, async (lock) => (ready(), Promise.race([lock.ended(), over]))),
  watch: ({ client, proxy }, ready) => (proxy.once("watch", ready), client.watch({ key: "other" }).next()),
  waiter: ({ client, proxy }, ready) => (proxy.once("wait", ready), client.lock("busy", ADVISORY)),
  async worker({ client }, ready) {
    for (;;) await client.lock("other", ADVISORY, () => (ready(), client.get("k")));
  },
};

/** Each returns whether it has done all its steps. */
const JOBS = {
  blind: () => true,
  ownSignal: ({ run }) => !run.signal.aborted,
  followsOther: ({ hasOtherEnded }) => !hasOtherEnded,
  skipsErrors: ({ client }) => client.lock("step", ADVISORY, () => true).catch(() => false),
  long: ({ client }) => Promise.all(times(10, () => client.lock("step", ADVISORY, silent))).then(() => true),
};

/** The key `busy` is held by a rival until `freed` opens. */
async function stage(t, closeGraceMs) {
  const [freed, keys] = [gate(), new Map()];
  const proxy = await mock(t, {
    "elections/campaign": granted,
    "jobs/once": granted,
    "locks/acquire": (body) => (keys.set(body.ticket, body.key), body.key === "busy" ? queued(body) : granted(body)),
    async wait({ tickets }) {
      await freed;
      return { granted: tickets.map((ticket) => granted({ ticket, key: keys.get(ticket) })), ask_again: [] };
    },
    watch: silent,
  });
  return { proxy, freed, client: clientOf(t, { url: proxy.url, ttlMs: 3_600_000, closeGraceMs, logger: recorder() }) };
}

async function play(t, closeGraceMs, job, other, order) {
  const [{ proxy, client }, over] = [await stage(t, closeGraceMs), gate()];
  let [otherEnded, hasOtherEnded, isComplete] = [undefined, false, false];
  const startOther = (ready) => {
    otherEnded = OTHERS[other]({ client, proxy, over }, ready).catch(silent).then(() => (hasOtherEnded = true));
  };
  if (order === "before") await new Promise(startOther);
  const work = async (run) => {
    if (order === "during") await new Promise(startOther);
    void client.close();
    await client.get("round-trip");
    isComplete = await JOBS[job]({ client, run, hasOtherEnded });
  };
  await client.once("job", SLOT, work).catch(silent).then(over.open);
  await Promise.all([client.close(), otherEnded]);
  const [record] = proxy.bodies("jobs/finish");
  if (record.status === 0) return isComplete ? "done" : "falsely done";
  return record.stopped ? "stopped" : "used an attempt";
}

describe("a close during a job", () => {
  for (const [closeGraceMs, expected] of [[3_600_000, "done"], [0, "stopped"]]) {
    for (const job of Object.keys(JOBS)) {
      test(`records the job as ${expected} with a grace of ${closeGraceMs} ms: ${job}`, async (t) => {
        for (const other of Object.keys(OTHERS)) {
          for (const order of ["before", "during"]) {
            assert.equal(await play(t, closeGraceMs, job, other, order), expected, `${other} ${order}`);
          }
        }
      });
    }
  }

  for (const [name, wait] of Object.entries({
    lock: (client, work) => client.lock("busy", ADVISORY, work),
    shared: (client, work) => client.lock("busy", { ...ADVISORY, shared: true }, work),
    set: (client, work) => client.lockAll(["a", "busy"], ADVISORY, work),
    nested: (client, work) => client.lock("a", ADVISORY, () => client.lock("busy", ADVISORY, work)),
    queue: (client, work) => Promise.all([1, 2, 3].map(() => client.lock("busy", ADVISORY, work))),
  })) {
    test(`lets a wait go on, and does not tell its work to stop: ${name}`, async (t) => {
      const { proxy, freed, client } = await stage(t, 3_600_000);
      await client.once("job", SLOT, async () => {
        const waiting = wait(client, ({ signal }) => signal.throwIfAborted());
        await proxy.until("wait", 1);
        void client.close();
        await client.get("round-trip");
        assert.deepEqual(proxy.bodies("release"), []);
        freed.open();
        await waiting;
      });
    });

    test(`fails a wait when the grace is over, and records the job as stopped: ${name}`, async (t) => {
      const { proxy, client } = await stage(t, 1);
      proxy.once("wait", () => client.close());
      const work = async () => wait(client, silent).catch(silent);
      await assert.rejects(client.once("job", SLOT, work), { reason: "closed" });
      assert.equal(proxy.bodies("jobs/finish")[0].stopped, true);
    });
  }
});
