// Members that share the places of a pool.

import assert from "node:assert/strict";
import { getEventListeners } from "node:events";
import { describe, test } from "node:test";
import { setTimeout } from "node:timers/promises";

import { TakeoverError } from "palisade-client";

import { ADVISORY, clientOf, CLUSTER, fresh, gate, granted, mock, recorder, relay, silent } from "./support.mjs";
import { post, until } from "./support.mjs";

const HOUR_MS = 3_600_000;
const isEnough = (reason) => reason === "enough";
const untilEnded = (place) => place.ended();

describe("in a cluster", { ...CLUSTER, concurrency: true }, () => {
  /** `running` has the member's places. Each place counts its owners in its note. */
  function member(t, key, options, url) {
    const [logger, running, stop] = [recorder(), new Map(), new AbortController()];
    const client = clientOf(t, { url, ttlMs: 3000, logger });
    const done = client.share(key, { of: 6, resource: key, signal: stop.signal, ...options }, async (place) => {
      running.set(place.place, place);
      await place.ended();
      running.delete(place.place);
      await place.setNote(String(Number(place.note?.value ?? 0) + 1));
    });
    return { client, logger, running, stop, done, holds: (count) => until(() => running.size === count) };
  }

  test("members divide the places, and hand them over with their notes", async (t) => {
    const key = fresh();
    const first = member(t, key);
    await first.holds(6);
    const second = member(t, key);
    await Promise.all([second.holds(3), first.holds(3)]);
    assert.deepEqual([...first.running.keys(), ...second.running.keys()].sort(), [0, 1, 2, 3, 4, 5]);
    first.stop.abort("enough");
    await assert.rejects(first.done, isEnough);
    await second.holds(6);
    assert.deepEqual([...second.running.values()].map(({ note }) => note.value), Array(6).fill("1"));
    await Promise.all([second.client.close(), second.done]);
    assert.deepEqual([first.logger.lines.warn, second.logger.lines.warn], [[], []]);
    assert.equal((await first.client.describe(key)).holding, 0);
    assert.deepEqual(getEventListeners(second.stop.signal, "abort"), []);
  });

  test("a member keeps to its ceiling, and takes over at the resource of each place", async (t) => {
    const [key, fences] = [fresh(), []];
    const { running, logger, holds } = member(t, key, { maxPlaces: 2, fenceAt: (fence) => fences.push(fence) });
    await holds(2);
    assert.deepEqual(fences.sort(), [...running.values()].map(({ fence }) => fence).sort());
    assert.match(logger.lines.warn.join(), /no member may take 4 of the places/);
  });

  test("a member stops its work in an outage, and joins again", async (t) => {
    const way = await relay(t);
    const { holds } = member(t, fresh(), {}, way.url);
    await holds(6);
    way.isCut = true;
    await holds(0);
    way.isCut = false;
    await holds(6);
  });

  test("a place that an operator takes is taken again", async (t) => {
    const key = fresh();
    const { running, holds } = member(t, key);
    await holds(6);
    const before = new Map(running);
    await post("locks/force-release", { key: `${key}#2`, epoch: String(before.get(2).epoch), reason: "a test" });
    await until(() => running.get(2)?.epoch > before.get(2).epoch);
    assert.deepEqual([...before.values()].filter(({ valid }) => !valid), [before.get(2)]);
  });

  test("a wrong size, a wrong ceiling and a second membership are refused", async (t) => {
    const key = fresh();
    const { client, holds } = member(t, key);
    await holds(6);
    for (const of of [5, 7]) await assert.rejects(member(t, key, { of }).done, { code: "class_mismatch" });
    await assert.rejects(member(t, key, { maxPlaces: 0 }).done, { code: "bad_request" });
    await assert.rejects(client.share(key, { of: 6, resource: key }, assert.fail), { code: "class_mismatch" });
  });
});

describe("a member", { concurrency: true }, () => {
  /** A pool whose answer to the member is `pool.share`, or once `pool.next`. `pool.place` answers for a place. */
  async function scene(t, share, { work = untilEnded, options, routes, ttlMs = HOUR_MS } = {}) {
    const pool = { share: { take: 0, free: 9, give_back: [], of: 9, unassigned: 0, next_ms: 10, ...share } };
    const numbers = new Map();
    const grantPlace = (body) => {
      const place = numbers.get(body.session + body.ticket) ?? numbers.size;
      numbers.set(body.session + body.ticket, place);
      return { ...granted(body), key: `k#${place}`, place };
    };
    const proxy = await mock(t, {
      "locks/acquire": (body) => (body.member ? granted(body) : (pool.place ?? grantPlace)(body)),
      "pools/share": () => ([pool.next ?? pool.share, (pool.next = undefined)])[0],
      ...routes,
    });
    const [logger, stop, places] = [recorder(), new AbortController(), []];
    const client = clientOf(t, { url: proxy.url, ttlMs, closeGraceMs: HOUR_MS, logger });
    const all = { ...ADVISORY, of: 9, signal: stop.signal, ...options };
    const done = client.share("k", all, async (place) => (places.push(place), work(place)));
    done.catch(silent);
    // On a slow machine, the client sends some requests twice.
    const distinct = (path) => [...new Map(proxy.bodies(path).map((it) => [it.session + it.ticket, it])).values()];
    return {
      ...{ pool, proxy, client, stop, places, done, warnings: logger.lines.warn },
      joins: () => distinct("locks/acquire").filter(({ member }) => member),
      requests: () => distinct("locks/acquire").filter(({ member }) => !member),
      released: () => distinct("release").map(({ ticket }) => ticket),
      rounds: (count = 3) => proxy.until("pools/share", proxy.bodies("pools/share").length + count),
      begun: (count) => until(() => places.length >= count),
    };
  }

  test("requests what it lacks and is free, without waiting, in its session and with the pool's size", async (t) => {
    const { pool, places, joins, requests, rounds, warnings } = await scene(t, { take: 3, free: 0, of: 12 });
    await rounds();
    pool.next = { ...pool.share, free: 2 };
    await rounds();
    assert.equal(places.length, 2);
    pool.share.free = 9;
    await rounds();
    const [{ session, of, wait_ms }] = joins();
    assert.deepEqual([of, wait_ms, warnings], [9, undefined, []]);
    assert.deepEqual(requests().map((it) => [it.session, it.of, it.wait_ms]), Array(3).fill([session, 12, 0]));
  });

  test("requests a bounded number at a time, and does not log a denial", async (t) => {
    const { pool, requests, rounds, warnings } = await scene(t);
    pool.place = () => ({ status: 409, code: "held" });
    pool.next = { ...pool.share, take: 1000, free: 1000 };
    await rounds();
    assert.deepEqual([requests().length, warnings], [64, []]);
  });

  test("stops only a place to give back, which counts and can write until its work has ended", async (t) => {
    const end = gate();
    const work = async (place) => (await place.ended(), await end, setTimeout(1, null, { signal: place.signal }));
    const { pool, places, begun, rounds, released, requests, warnings } = await scene(t, { take: 2 }, { work });
    await begun(2);
    pool.share.give_back = [places[1].place];
    await places[1].ended();
    await places[1].setNote(places[1].fence);
    await rounds();
    assert.deepEqual([places.map(({ valid }) => valid), released()], [[true, false], []]);
    end.open();
    await begun(3);
    assert.deepEqual([released(), warnings], [[requests()[places[1].place].ticket], []]);
  });

  test("loses a place whose work does not stop in time, and replaces it", async (t) => {
    const [end, options] = [gate(), { stopTimeoutMs: 50 }];
    const { pool, proxy, places, begun } = await scene(t, { take: 1 }, { work: () => end, options });
    await begun(1);
    pool.share.give_back = [0];
    await Promise.all([begun(2), proxy.until("release", 1)]);
    assert.equal(proxy.bodies("release")[0].overheld, true);
    assert.throws(() => places[0].fence, { reason: "max_hold" });
    end.open();
  });

  const ENDS = {
    "failed: bad record": { work: (place) => (place.place === 1 ? assert.fail("bad record") : place.ended()) },
    "has returned": { work: (place) => place.place === 1 || place.ended() },
    "failed: cannot take over": { options: { fenceAt: ((n) => () => assert(++n !== 2, "superseded"))(0) } },
  };
  for (const [warning, manner] of Object.entries(ENDS)) {
    test(`releases only that place, and rests before it takes another: ${warning}`, async (t) => {
      const { proxy, requests, rounds, released, warnings } = await scene(t, { take: 2 }, manner);
      await proxy.until("release", 1);
      await rounds(2);
      assert.equal(requests().length, 2);
      await until(() => requests().length === 3);
      assert.deepEqual([released(), warnings.length], [[requests()[1].ticket], 1]);
      assert.match(warnings[0], new RegExp(`place 1 of "k" ${warning}`));
    });
  }

  test("warns each time that places become unassigned, and once of a limit", async (t) => {
    const { pool, rounds, warnings, begun } = await scene(t);
    for (const unassigned of [2, 3, 0, 1]) await ((pool.share.unassigned = unassigned), rounds());
    pool.place = () => ({ status: 409, code: "limit_reached", detail: "a quota" });
    pool.share.take = 2;
    await rounds();
    pool.place = undefined;
    await begun(2);
    assert.deepEqual(warnings.map((line) => /take \d|a quota/.exec(line)[0]), ["take 2", "take 1", "a quota"]);
  });

  test("keeps its places after a failed request, and while it replaces a forced membership", async (t) => {
    const { pool, places, begun, joins, rounds, released } = await scene(t, { take: 1, of: 12 });
    await begun(1);
    for (const next of [{ status: 503, code: "unavailable" }, { take: "all" }]) await ((pool.next = next), rounds());
    assert.equal(joins().length, 1);
    pool.next = { status: 409, code: "ticket_finished", ticket: 1, outcome: "forced" };
    await rounds();
    assert.deepEqual([joins().map(({ of }) => of), released(), places[0].valid], [[9, 9], [1], true]);
    pool.share.of = 4;
    await rounds();
    pool.next = { status: 409, code: "ticket_finished", outcome: "forced" };
    await rounds();
    assert.equal(joins()[2].of, 4);
  });

  test("ends with a takeover that cannot succeed, unless that is the work's own", async (t) => {
    let takeovers = 0;
    const options = { fenceAt: () => assert(++takeovers === 1, "not prepared") };
    const work = () => Promise.reject(new TakeoverError("other", false, "of the work"));
    const { pool, proxy, done, warnings } = await scene(t, { take: 1 }, { options, work });
    await proxy.until("release", 1);
    pool.share.take = 2;
    await assert.rejects(done, { name: "TakeoverError", message: /not prepared/ });
    assert.deepEqual(warnings.map((line) => line.endsWith("of the work")), [true]);
  });

  test("takes no place in a new session before it has joined with that session", async (t) => {
    const { pool, proxy, begun } = await scene(t);
    pool.place = () => ((pool.place = undefined), { status: 410, code: "session_ended", cause: "expired" });
    pool.share.take = 1;
    await begun(1);
    const acquires = proxy.bodies("locks/acquire");
    assert.equal(acquires.find(({ session }) => session !== acquires[0].session).member, true);
  });

  test("keeps trying to join at startup", async (t) => {
    let refusals = 4;
    const shard = () => (refusals-- > 0 ? { status: 404, code: "no_route" } : { shard: 0, shards: 1 });
    const { begun, warnings } = await scene(t, { take: 1 }, { routes: { "keys/shard": shard } });
    await begun(1);
    assert.match(warnings.join(), /cannot join the pool "k", retrying/);
  });

  test("ends with an error that is no outage, after its work has ended", async (t) => {
    const refused = { status: 403, code: "not_allowed" };
    for (const [fail, error] of [
      [(pool) => (pool.next = refused), { code: "not_allowed" }],
      [(pool) => (pool.share = { status: 401, code: "unauthenticated" }), { code: "unauthenticated" }],
      [(pool) => ((pool.place = () => refused), pool.share.take++), { code: "not_allowed" }],
      [(pool) => (pool.next = { status: 410, code: "session_ended", cause: "evicted" }), { reason: "evicted" }],
    ]) {
      let hasEnded = false;
      const work = async (place) => (await place.ended(), (hasEnded = await setTimeout(1, true)));
      const { pool, begun, done, joins, released } = await scene(t, { take: 1 }, { work });
      await begun(1);
      fail(pool);
      await assert.rejects(done, error);
      assert.deepEqual([hasEnded, joins().length], [true, 1]);
      if (error.code) assert.ok(released().includes(1) && released().includes(2));
    }
  });

  for (const how of ["close", "cancel"]) {
    test(`releases its membership first, and each place after its work: ${how}`, async (t) => {
      const end = gate();
      const { client, stop, proxy, places, begun, done, released } = await scene(t, { take: 2 }, { work: () => end });
      await begun(2);
      const other = await client.lock("k", { ...ADVISORY, of: 9 });
      const closed = how === "close" ? client.close() : stop.abort("enough");
      assert.deepEqual(places.map(({ valid }) => valid), [false, false]);
      await proxy.until("release", 1);
      await places[0].setNote("saved");
      assert.deepEqual([released(), proxy.bodies("sessions/close"), other.valid], [[1], [], true]);
      end.open();
      await (how === "close" ? done : assert.rejects(done, isEnough));
      assert.deepEqual(released().sort(), [1, 2, 3]);
      await Promise.all([other.release(), closed]);
    });
  }

  test("leaves although nothing answers its releases", async (t) => {
    const { stop, begun, done, places } = await scene(t, { take: 1 }, { routes: { release: silent } });
    await begun(1);
    stop.abort("enough");
    assert.equal(places[0].signal.aborted, true);
    await assert.rejects(done, isEnough);
  });

  test("does not delay the signal of a close", async (t) => {
    const end = gate();
    const { client, begun, done } = await scene(t, { take: 1 }, { work: () => end });
    await begun(1);
    const registration = await client.register("r", "");
    const closed = client.close();
    assert.equal(registration.valid, false);
    end.open();
    await Promise.all([closed, done]);
    await assert.rejects(client.share("k", { ...ADVISORY, of: 9 }, assert.fail), { code: "closed" });
  });

  test("sends nothing for a wrong argument", async (t) => {
    const proxy = await mock(t);
    const [client, good] = [clientOf(t, proxy.url), { ...ADVISORY, of: 9 }];
    const wrong = [ADVISORY, { of: 9 }, { ...good, stopTimeoutMs: 0 }, { ...good, shared: true }];
    for (const options of wrong) await assert.rejects(client.share("k", options, silent), TypeError);
    await assert.rejects(client.share("k", good), TypeError);
    assert.deepEqual(proxy.seen, []);
  });
});
