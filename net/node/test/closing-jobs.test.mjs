// What a close records for 5 kinds of job beside 5 kinds of other work, which begins before or during the job.
// A record is right if the slot is done exactly if all steps ran, and no attempt was used.

import assert from "node:assert/strict";
import { describe, test } from "node:test";
import timers from "node:timers";
import { setTimeout as sleep } from "node:timers/promises";

// The client keeps the `setTimeout` that it finds when it is loaded.
const startTimer = timers.setTimeout;
let heldTimers;
timers.setTimeout = (callback, ms) => {
  if (!heldTimers || ms < 5000) return startTimer(callback, ms);
  heldTimers.set(ms, callback);
  return startTimer(() => {}, ms);
};
const { ADVISORY, clientOf, gate, granted, mock, queued, recorder, silent } = await import("./support.mjs");

/** Begins a close whose time limits never pass, however slow the machine is. The result skips to the last 1.5 s. */
function beginClose(client) {
  heldTimers = new Map();
  void client.close();
  const windUp = heldTimers.get(8500);
  heldTimers = undefined;
  return windUp;
}

const SLOT = { slot: "v1" };
/** Keeps the endless loop cheap. No result depends on this time. */
const PACE_MS = 250;

/** Each calls `ready`, and ends when the close reaches it. */
const OTHERS = {
  leader: (client, ready) => client.lead("other", {}, ({ signal }) => (ready(), sleep(1e9, 0, { signal }))),
  block: (client, ready) => client.lock("other", ADVISORY, (lock) => (ready(), lock.ended())),
  watch: (client, ready, proxy) => (proxy.once("watch", ready), client.watch({ key: "other" }).next()),
  waiter: (client, ready, proxy) => (proxy.once("wait", ready), client.lock("busy", ADVISORY)),
  async worker(client, ready) {
    for (;;) await client.lock("other", ADVISORY, () => (ready(), sleep(PACE_MS)));
  },
};
const STOPPED_FIRST = ["leader", "block", "watch"];

/** Each returns whether it has done all its steps. */
const JOBS = {
  blind: () => true,
  ownSignal: ({ run }) => !run.signal.aborted,
  followsOther: ({ hasOtherEnded }) => !hasOtherEnded,
  skipsErrors: ({ client }) => client.lock("step", ADVISORY, () => true).catch(() => false),
  async long({ client, windUp }) {
    for (;;) await client.lock("step", ADVISORY, silent).then(windUp);
  },
};

/** The key `busy` is held by a rival until `freed` opens. */
async function stage(t) {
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
  return { proxy, freed, connect: () => clientOf(t, { url: proxy.url, ttlMs: 3_600_000, logger: recorder() }) };
}

async function play(t, job, other, order, isShared) {
  const [{ proxy, connect }, begun, reached] = [await stage(t), gate(), gate()];
  const client = connect();
  const service = isShared ? client : connect();
  let [otherEnded, hasOtherEnded, isComplete] = [undefined, false, false];
  const startOther = (ready) => {
    otherEnded = OTHERS[other](service, ready, proxy).catch(silent).then(() => (hasOtherEnded = true));
  };
  if (order === "before") await new Promise(startOther);
  const work = async (run) => {
    begun.open();
    const windUp = await reached;
    isComplete = await JOBS[job]({ client, run, hasOtherEnded, windUp });
  };
  const running = client.once("job", SLOT, work).catch(silent);
  await begun;
  if (order === "during") await new Promise(startOther);
  const windUp = beginClose(client);
  await (isShared && STOPPED_FIRST.includes(other) ? otherEnded : client.get("round-trip"));
  reached.open(windUp);
  await Promise.all([running, client.close().then(() => service.close()), otherEnded]);
  const [record] = proxy.bodies("jobs/finish");
  if (record?.status === 0) return isComplete ? "right" : "falsely done";
  if (!record?.stopped) return "used an attempt";
  return isComplete ? "runs twice" : "right";
}

/** A shared client has to guess whether the work that it stops first is a part of the job. */
function wrongGuess(job, other, order) {
  if (!STOPPED_FIRST.includes(other)) return undefined;
  const countsAsPart = other === "leader" ? order === "before" : order === "during";
  if (countsAsPart) return ["blind", "skipsErrors"].includes(job) ? "runs twice" : undefined;
  return job === "followsOther" ? "falsely done" : undefined;
}

describe("a close during a job", () => {
  for (const isShared of [true, false]) {
    for (const job of Object.keys(JOBS)) {
      test(`records a job on ${isShared ? "a shared client" : "its own client"}: ${job}`, async (t) => {
        const scenes = Object.keys(OTHERS).flatMap((other) => [[job, other, "before"], [job, other, "during"]]);
        const results = await Promise.all(scenes.map((scene) => play(t, ...scene, isShared)));
        for (const [index, scene] of scenes.entries()) {
          const result = results[index];
          assert.ok(result === "right" || (isShared && result === wrongGuess(...scene)), `${scene}: ${result}`);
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
      const { proxy, freed, connect } = await stage(t);
      const client = connect();
      await client.once("job", SLOT, async () => {
        const waiting = wait(client, ({ signal }) => signal.throwIfAborted());
        await proxy.until("wait", 1);
        beginClose(client);
        await client.get("round-trip");
        assert.deepEqual(proxy.bodies("release"), []);
        freed.open();
        await waiting;
      });
    });

    test(`fails a wait in time for the job to be recorded as stopped: ${name}`, async (t) => {
      const { proxy, connect } = await stage(t);
      const client = connect();
      proxy.once("wait", () => timers.setImmediate(beginClose(client)));
      const work = async () => wait(client, silent).catch(silent);
      await assert.rejects(client.once("job", SLOT, work), { reason: "closed" });
      assert.equal(proxy.bodies("jobs/finish")[0].stopped, true);
    });
  }

  for (const [name, step] of Object.entries({
    block: (client, work) => client.lock("k", ADVISORY, work).catch(silent),
    handle: (client, work) => client.lock("k", ADVISORY).then(work),
  })) {
    test(`does not record a job as done that stops for the signal of a new lock: ${name}`, async (t) => {
      const { proxy, connect } = await stage(t);
      const client = connect();
      const work = async () => {
        const windUp = beginClose(client);
        await step(client, (lock) => (windUp(), lock.ended()));
      };
      await assert.rejects(client.once("job", SLOT, work), { reason: "closed" });
      assert.equal(proxy.bodies("jobs/finish")[0].stopped, true);
    });
  }
});
