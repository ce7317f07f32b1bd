// Which slot a job asks for, how it waits through an outage, and what counts as its success.

import assert from "node:assert/strict";
import { once } from "node:events";
import { describe, test } from "node:test";

import { clientOf, CLUSTER, fresh, granted, mock, program, queued, recorder, silent } from "./support.mjs";

const DAILY = { schedule: "0 4 * * *", zone: "UTC" };
const NAMED = { slot: "s", zone: "Asia/Tokyo", next_in_ms: 3_600_000 };
/** The next slot is due so soon, but not before a busy machine has named the present one. */
const SOON = { ...NAMED, next_in_ms: 5000 };
const STEPS = ["keys/shard", "jobs/slot", "sessions/open", "jobs/once"];
const WILLING = {
  "keys/shard": () => ({ shard: 0, shards: 1 }),
  "jobs/slot": () => NAMED,
  "sessions/open": ({ secret, ttl_ms }) => ({ session: `0-1.${secret}`, session_id: "0-1", ttl_ms }),
  "jobs/once": granted,
};
const down = () => ({ status: 503, code: "unavailable" });
const gone = (_, response) => void response.destroy();
const slotOf = (run) => run.slot;
const isFirstSession = (proxy) => new Set(proxy.bodies("sessions/open").map(({ secret }) => secret)).size === 1;
const isWarning = (line) => line.includes("is still waiting");

async function scene(t, routes, settings) {
  const [proxy, logger] = [await mock(t, { ...WILLING, ...routes }), recorder()];
  return { proxy, warnings: logger.lines.warn, client: clientOf(t, { url: proxy.url, logger, ...settings }) };
}

describe("a job", { concurrency: true }, () => {
  for (const [step, failure, timeoutMs] of STEPS.flatMap((step) => [
    [step, down],
    [step, gone, Infinity],
  ])) {
    test(`outlasts a long outage at ${step} (${failure.name}), warns once, and keeps its time`, async (t) => {
      let afterWarning = 0;
      const route = (...args) => (warnings.some(isWarning) && ++afterWarning > 2 ? WILLING[step] : failure)(...args);
      const { proxy, client, warnings } = await scene(t, { [step]: route }, { ttlMs: 4000 });
      assert.deepEqual(await client.once("k", { ...DAILY, timeoutMs }, slotOf), { ran: true, value: "s" });
      assert.equal(warnings.filter(isWarning).length, 1);
      assert.equal(new Set(proxy.bodies("jobs/slot").map(({ time }) => time)).size, 1);
    });
  }

  test("sends its schedule in each claim if and only if the proxy has named a zone", async (t) => {
    const run = { slot: "s", state: "failed", tries: 1, epoch: "1", ago_ms: 9000, time: "t" };
    for (const [named, ...expected] of [
      [NAMED, "0 4 * * *", "Asia/Tokyo"],
      [{ slot: "s" }, undefined, undefined],
    ]) {
      const first = [down(), { state: "given_up", ticket: 1, run }];
      const routes = { "jobs/slot": () => named, "jobs/once": (body) => first.shift() ?? granted(body) };
      const { proxy, client } = await scene(t, routes);
      assert.ok((await client.once("k", { ...DAILY, retryAfterMs: 1000 }, slotOf)).ran);
      const sent = proxy.bodies("jobs/once").map(({ schedule, zone }) => [schedule, zone]);
      assert.deepEqual(sent, [expected, expected, expected]);
    }
  });

  test("logs a notice as a warning", async (t) => {
    const { client, warnings } = await scene(t, { "jobs/slot": () => ({ ...NAMED, notice: "late" }) });
    await client.once("k", DAILY, slotOf);
    assert.deepEqual(warnings, ["late"]);
  });

  test("does not run a slot that is named after the next one is due", async (t) => {
    const first = [down()];
    const { proxy, client } = await scene(t, { "jobs/slot": () => first.shift() ?? { ...NAMED, next_in_ms: 1 } });
    await assert.rejects(client.once("k", DAILY, assert.fail), { code: "unavailable", message: /next slot/ });
    assert.deepEqual(proxy.bodies("jobs/once"), []);
  });

  for (const [step, failure, timeoutMs] of [
    ["sessions/open", down],
    ["sessions/open", silent],
    ["jobs/once", down, Infinity],
    ["jobs/once", silent],
    ["jobs/slot", down, 200],
    ["keys/shard", gone, 0],
  ]) {
    test(`gives up at ${step} (${failure.name}) when the next slot is due or the timeout ends`, async (t) => {
      const { client } = await scene(t, { "jobs/slot": () => SOON, [step]: failure });
      await assert.rejects(client.once("k", { ...DAILY, timeoutMs }, assert.fail), { code: "unavailable" });
    });
  }

  test("waits behind a running job despite the next slot and a lost session", async (t) => {
    const routes = {
      "jobs/slot": () => SOON,
      "jobs/once": (body) => (isFirstSession(proxy) ? queued : granted)(body),
      wait: silent,
      // The first renewal comes after the next slot, and after the time that any outage gets.
      "sessions/renew": () => ({ status: 410, code: "session_ended", cause: "expired" }),
    };
    const { proxy, client, warnings } = await scene(t, routes, { ttlMs: 33_000 });
    assert.ok((await client.once("k", DAILY, slotOf)).ran);
    assert.deepEqual(warnings, []);
  });

  test("fails as unavailable if its session is lost in an outage while it waits", async (t) => {
    const open = (body) => (proxy.bodies("jobs/once").length > 0 ? down() : WILLING["sessions/open"](body));
    const routes = { "jobs/slot": () => SOON, "jobs/once": queued, "sessions/open": open, "sessions/renew": down };
    const { proxy, client } = await scene(t, { ...routes, wait: down }, { ttlMs: 3000 });
    await assert.rejects(client.once("k", DAILY, assert.fail), { code: "unavailable" });
  });

  test("does not wait for other errors", async (t) => {
    for (const [step, problem] of [
      ["jobs/slot", { status: 401, code: "unauthenticated" }],
      ["jobs/once", { status: 401, code: "unauthenticated" }],
      ["jobs/once", { status: 400, code: "bad_request", cause: "other_schedule" }],
      ["jobs/once", { status: 400, code: "bad_request", cause: "slot_forgotten" }],
    ]) {
      const { client } = await scene(t, { [step]: () => ({ ...problem, detail: "the reason" }) });
      await assert.rejects(client.once("k", DAILY, assert.fail), { code: problem.code, message: /the reason/ });
    }
    const withTls = clientOf(t, { url: (await mock(t)).url.replace("http", "https"), logger: recorder() });
    await assert.rejects(withTls.once("k", DAILY, assert.fail), { code: "misconfigured" });
  });

  test("stops waiting at every step for a close or its signal", async (t) => {
    for (const step of STEPS) {
      const [{ proxy, client }, stop] = [await scene(t, { [step]: down }), new AbortController()];
      const aborted = assert.rejects(client.once("a", { ...DAILY, signal: stop.signal }, assert.fail), /enough/);
      const closed = assert.rejects(client.once("b", DAILY, assert.fail), { code: "closed" });
      await once(proxy, step);
      stop.abort(new Error("enough"));
      await aborted;
      await Promise.all([closed, client.close()]);
    }
  });

  test("stops a run whose grant is lost in an outage, before it releases the claim", async (t) => {
    const claim = (body) => (isFirstSession(proxy) ? down() : granted(body));
    const { proxy, client } = await scene(t, { "jobs/once": claim, "sessions/renew": down }, { ttlMs: 3000 });
    assert.ok((await client.once("k", DAILY, slotOf)).ran);
    await proxy.until("release", 2);
    const [{ session, ticket }] = proxy.bodies("jobs/once");
    const isEnding = ({ path, body }) => body.session === session && ["jobs/finish", "release"].includes(path);
    const [stop, ...releases] = proxy.seen.filter(isEnding).map(({ body }) => body);
    assert.deepEqual([stop.holds, stop.stopped, stop.status], [ticket, true, 1]);
    assert.ok(releases.some((release) => release.ticket === ticket));
  });

  test("is no success if it returns after its signal has aborted", async (t) => {
    for (const tries of [1, 2]) {
      const [{ proxy, client }, stop, reason] = [await scene(t), new AbortController(), new Error("enough")];
      const call = client.once("k", { ...DAILY, tries, signal: stop.signal }, () => stop.abort(reason));
      await assert.rejects(call, (error) => error === reason);
      await proxy.until("jobs/finish", 1);
      const [{ status, stopped }] = proxy.bodies("jobs/finish");
      assert.deepEqual([status, stopped], [1, tries > 1]);
    }
  });

  test("is a success if its signal aborts after it has returned", async (t) => {
    const stop = new AbortController();
    const finish = () => (stop.signal.aborted ? {} : (stop.abort(), down()));
    const { proxy, client } = await scene(t, { "jobs/finish": finish });
    assert.deepEqual(await client.once("k", { ...DAILY, signal: stop.signal }, slotOf), { ran: true, value: "s" });
    assert.deepEqual(proxy.bodies("jobs/finish").map(({ status }) => status), [0, 0]);
  });

  test("is no success if the program exits or has nothing left to do", async (t) => {
    const start = `import { once } from "node:events"; import { Client } from "palisade-client";
      const client = new Client(), outer = await client.lock("outer", { advisory: true });`;
    for (const [work, results] of [
      ["() => process.exit(0)", []],
      ['(run) => once(run.signal, "abort")', [[1, true]]],
      ['() => once(outer.signal, "abort")', [[1, true]]],
    ]) {
      const proxy = await mock(t, WILLING);
      const source = `${start} await client.once("k", { slot: "s" }, ${work}).catch(() => {});`;
      await program(source, { PALISADE_URL: proxy.url });
      const recorded = proxy.bodies("jobs/finish").map(({ status, stopped }) => [status, stopped]);
      assert.deepEqual(recorded, results, work);
    }
  });

  test("fails if its slot was done under another schedule", CLUSTER, async (t) => {
    const [client, key] = [clientOf(t, { logger: recorder() }), fresh()];
    assert.ok((await client.once(key, { schedule: "0 0 29 2 *", zone: "UTC" }, slotOf)).ran);
    const other = client.once(key, { schedule: "0 0 29,30 2 *", zone: "UTC" }, assert.fail);
    await assert.rejects(other, ({ problem }) => problem.cause === "other_schedule");
  });
});
