// A candidate that campaigns again and again, and the observers of an election.

import assert from "node:assert/strict";
import { getEventListeners } from "node:events";
import { test } from "node:test";
import { setTimeout } from "node:timers/promises";

import { LostError, UnavailableError } from "palisade-client";

import { ADVISORY, clientOf, CLUSTER, fresh, gate, granted, mock, recorder, times, untilWaiting } from "./support.mjs";

const isEnough = (reason) => reason === "enough";

async function candidate(t, routes) {
  const proxy = await mock(t, { "elections/campaign": granted, ...routes });
  return { proxy, client: clientOf(t, { url: proxy.url, logger: recorder() }), stop: new AbortController() };
}

test("a candidate leads again after its work has returned, and after a loss", CLUSTER, async (t) => {
  const [client, stop, log, epochs] = [clientOf(t, { logger: recorder() }), new AbortController(), [], []];
  const onLost = ({ reason }) => log.push(reason);
  const work = async ({ signal, epoch }) => {
    if (epochs.push(epoch) === 1) return log.push("returns");
    if (epochs.length === 3) stop.abort("enough");
    await setTimeout(60_000, null, { signal }).finally(() => log.push("stopped"));
  };
  await assert.rejects(client.lead(fresh(), { maxHoldMs: 300, onLost, signal: stop.signal }, work), isEnough);
  assert.deepEqual(log, ["returns", "stopped", "max_hold", "stopped"]);
  assert.ok(epochs[0] < epochs[1] && epochs[1] < epochs[2]);
  assert.deepEqual(getEventListeners(stop.signal, "abort"), []);
});

test("a cancelled leader is told first, and keeps its successor out until its work has ended", CLUSTER, async (t) => {
  const [client, other, key, stop] = [clientOf(t), clientOf(t), fresh(), new AbortController()];
  let successor;
  const leading = client.lead(key, { value: "first", onLost: assert.fail, signal: stop.signal }, async (leader) => {
    successor = other.elect(key, { value: "second" });
    await untilWaiting(other, key, 1);
    stop.abort("enough");
    await leader.ended();
    assert.equal(leader.signal.reason.reason, "cancelled");
    assert.equal((await client.leader(key)).value, "first");
  });
  await assert.rejects(leading, isEnough);
  assert.ok((await successor).valid);
});

test("a cancelled leader whose work hangs is released after its longest hold", async (t) => {
  const { client, proxy, stop } = await candidate(t);
  const hang = () => (stop.abort("enough"), proxy.until("release", 1));
  await assert.rejects(client.lead("k", { maxHoldMs: 300, signal: stop.signal }, hang), isEnough);
});

test("errors of the callbacks and refusals end the loop, and leave no leader", CLUSTER, async (t) => {
  const [client, key] = [clientOf(t, { logger: recorder() }), fresh()];
  const [fail, wait] = [() => Promise.reject(new RangeError()), (leader) => leader.ended()];
  for (const [options, work] of [
    [{}, fail],
    [{ maxHoldMs: 100, onLost: fail }, wait],
    [{ onLeader: (leader) => leader && fail() }, wait],
  ]) {
    await assert.rejects(client.lead(key, options, work), RangeError);
    await client.elect(key, {}, () => {});
  }
  await client.lock(`${key}/lock`, ADVISORY);
  await assert.rejects(client.lead(`${key}/lock`, { onLeader() {} }, assert.fail), { code: "class_mismatch" });
});

test("a write that the end of the session cuts off is a loss, and no error of the work", async (t) => {
  const { client, stop } = await candidate(t, { "keys/write": () => ({ status: 410, code: "session_ended" }) });
  let losses = 0;
  const onLost = () => ++losses === 2 && stop.abort("enough");
  await assert.rejects(client.lead("k", { onLost, signal: stop.signal }, (leader) => leader.set("a", "v")), isEnough);
});

test("a waiting candidate outlasts an eviction, and a closed client ends the loop quietly", async (t) => {
  const answers = [{ state: "queued", ticket: 1 }];
  const { client } = await candidate(t, {
    "elections/campaign": (body) => answers.shift() ?? granted(body),
    wait: () => ({ status: 410, code: "session_ended", cause: "evicted" }),
  });
  const lost = gate();
  await client.lead("k", { onLost: lost.open }, (leader) => (void client.close(), leader.ended()));
  assert.equal((await lost).reason, "closed");
  await assert.rejects(client.lead("k", {}, assert.fail), { code: "closed" });
});

test("an error is no end if the release shows a loss, or if an outage has caused the error", async (t) => {
  const wrapped = new Error("cannot load", { cause: new UnavailableError("silence") });
  for (const [outcome, error] of [["forced", new RangeError()], ["released", wrapped]]) {
    const { client, stop } = await candidate(t, { release: () => ({ outcome }) });
    let terms = 0;
    const work = () => (++terms === 1 ? Promise.reject(error) : stop.abort("enough"));
    await assert.rejects(client.lead("k", { signal: stop.signal }, work), isEnough);
  }
});

test("another lease that runs out is an outage only for the term at that time", async (t) => {
  const { client } = await candidate(t);
  let [terms, loss] = [0, undefined];
  const work = () => {
    assert.ok(++terms <= 2);
    throw (loss ??= new LostError("deadline_passed", { cause: new UnavailableError("silence") }));
  };
  await assert.rejects(client.lead("k", {}, work), LostError);
  assert.equal(terms, 2);
});

test("a fast observer sees the present leader and each change, without repeats or gaps", CLUSTER, async (t) => {
  const [[first, second], key] = [times(2, (n) => clientOf(t, { owner: `host-${n}` })), fresh()];
  const next = async (stream) => (await stream.next()).value;
  const early = first.observe(key);
  assert.deepEqual(await early.next(), { value: undefined, done: false });
  const leader = await first.elect(key, { value: "a" });
  const seen = await next(early);
  assert.deepEqual([seen.value, seen.owner, seen.epoch], ["a", "host-0", leader.epoch]);
  const late = second.observe(key);
  let present;
  // Its node may be behind.
  while (!(present = await next(late)));
  assert.deepEqual(present, seen);

  const waiting = second.elect(key, { value: "c" });
  await untilWaiting(first, key, 1);
  await leader.proclaim("a");
  await leader.setNote("no change of the leader");
  await first.set(key, "neither is this");
  await leader.proclaim("b");
  assert.equal((await next(early)).value, "b");
  await leader.release();
  // Nobody leads while the turn is only an offer.
  const successor = (await next(early)) ?? (await next(early));
  assert.deepEqual([successor.owner, successor.value], ["host-1", "c"]);
  await (await waiting).release();
  assert.equal(await next(early), undefined);
});
