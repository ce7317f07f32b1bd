// A registration belongs to the client, and outlives its sessions.

import assert from "node:assert/strict";
import { describe, test } from "node:test";

import { BLOCKING, clientOf, CLUSTER, fresh, gate, mock, post, recorder, relay, restorable } from "./support.mjs";
import { silent, times, until } from "./support.mjs";

const TTL_MS = 3000;
const refusal = (code, status = 409) => ({ status, code });
const ended = (cause) => ({ status: 410, code: "session_ended", cause });
/** The warnings about the key. A slow machine can add others. */
const warningsOf = ({ lines }, key) => lines.warn.filter((line) => line.includes(key));

describe("in a cluster, a registration", { ...CLUSTER, concurrency: true }, () => {
  async function scene(t) {
    const [way, logger, key, other] = [await relay(t), recorder(), fresh(), clientOf(t, { logger: recorder() })];
    const client = clientOf(t, { url: way.url, ttlMs: TTL_MS, logger });
    const stored = async () => (await other.get(key))?.value;
    const moreOf = (path, count) => way.until(path, way.bodies(path).length + count);
    return { way, logger, key, other, client, stored, moreOf };
  }

  test("returns after an outage with its latest value, and its work goes on", async (t) => {
    const { way, key, client, stored } = await scene(t);
    await client.register(key, "first", {}, async (registration) => {
      way.isCut = true;
      await assert.rejects(registration.set("latest"), { code: "unavailable" });
      await until(async () => (await stored()) === undefined);
      assert.deepEqual([registration.valid, registration.signal.aborted], [true, false]);
      way.isCut = false;
      await until(async () => (await stored()) === "latest");
    });
    assert.equal(await stored(), undefined);
    const [first, ...later] = way.bodies("keys/put");
    assert.equal(first.replace, true);
    assert.deepEqual([later.at(-1).replace, later.at(-1).registration], [undefined, first.registration]);
  });

  test("returns after a proxy has closed its session", async (t) => {
    const { way, key, client, other } = await scene(t);
    const registration = await client.register(key, "v");
    const { sessionId } = await other.get(key);
    await post("sessions/close", { session: way.bodies("keys/put")[0].session });
    await until(async () => ![undefined, sessionId].includes((await other.get(key))?.sessionId));
    await registration.release();
  });

  test("yields to a newer instance with one warning, and returns when the key is free", async (t) => {
    const { way, logger, key, other, client, stored, moreOf } = await scene(t);
    const old = await client.register(key, "old");
    for (const round of [1, 2]) {
      const { ticket } = way.bodies("keys/put").at(-1);
      const newer = await other.register(key, "new");
      await moreOf("keys/put", 2);
      assert.ok(way.bodies("release").some((body) => body.ticket === ticket));
      await assert.rejects(old.set(`latest ${round}`), { code: "owned_by_other" });
      assert.deepEqual([await stored(), old.valid], ["new", true]);
      await newer.release();
      await until(() => logger.lines.info.filter((line) => line.includes(key)).length === round);
      assert.deepEqual([await stored(), warningsOf(logger, key).length], [`latest ${round}`, round]);
    }
  });

  test("returns without a regular renewal when a newer instance has come and gone", async (t) => {
    const [way, logger, key, other] = [await relay(t), recorder(), fresh(), clientOf(t, { logger: recorder() })];
    await clientOf(t, { url: way.url, ttlMs: 300_000, logger }).register(key, "old");
    for (const round of [1, 2, 3]) {
      await (await other.register(key, "new")).release();
      await until(() => logger.lines.info.filter((line) => line.includes(key)).length === round);
      assert.deepEqual([(await other.get(key)).value, way.bodies("keys/put").length], ["old", round + 1]);
    }
  });

  test("that was refused its key returns as soon as the key is free", async (t) => {
    const [way, key, other] = [await relay(t), fresh(), clientOf(t, { logger: recorder() })];
    const old = await clientOf(t, { url: way.url, ttlMs: 300_000, logger: recorder() }).register(key, "old");
    const newer = await other.register(key, "new");
    await assert.rejects(old.set("latest"), { code: "owned_by_other" });
    await way.until("keys/put", 3);
    await newer.release();
    await until(async () => (await other.get(key))?.value === "latest");
  });

  test("is released without touching a key that another has taken", async (t) => {
    const { key, other, client, stored, moreOf } = await scene(t);
    const old = await client.register(key, "old");
    const newer = await other.register(key, "new");
    await moreOf("keys/put", 1);
    await old.release();
    assert.equal(await stored(), "new");
    await newer.release();
    await moreOf("sessions/renew", 2);
    assert.deepEqual([await stored(), old.valid], [undefined, false]);
  });

  test("does not replace a lasting key, and leaves nothing behind", async (t) => {
    const { key, other, client, stored } = await scene(t);
    await other.set(key, "lasting");
    await assert.rejects(client.register(key, "v"), { code: "class_mismatch" });
    await other.delete(key);
    await client.register(key, "again");
    assert.equal(await stored(), "again");
  });

  test("drops a value that is too large, and returns with the one before", async (t) => {
    const { way, key, client, stored } = await scene(t);
    const registration = await client.register(key, "fits");
    await assert.rejects(registration.set("x".repeat(17_000)), { name: "RefusedError" });
    await post("sessions/close", { session: way.bodies("keys/put")[0].session });
    await until(async () => (await stored()) === "fits");
  });
});

describe("a registration", { concurrency: true }, () => {
  /** `state.put` and `state.renewal` are the next answers. A function is called, and answers every time. */
  async function scene(t, routes, ttlMs = TTL_MS) {
    const state = {};
    const next = (name, usual) => (body) => {
      const answer = state[name] ?? usual;
      if (typeof answer === "function") return answer(body);
      delete state[name];
      return answer;
    };
    const proxy = await mock(t, {
      "keys/put": next("put", {}),
      "sessions/renew": next("renewal", { lost_tickets: [] }),
      ...routes,
    });
    const logger = recorder();
    const puts = () => [...new Map(proxy.bodies("keys/put").map((it) => [it.session + it.ticket, it])).values()];
    return { state, proxy, logger, puts, client: clientOf(t, { url: proxy.url, ttlMs, logger }) };
  }

  test("fails at any refusal of its first put, and does not try again", async (t) => {
    for (const code of ["owned_by_other", "limit_reached", "not_allowed"]) {
      const { state, client, proxy, puts } = await scene(t);
      state.put = refusal(code);
      await assert.rejects(client.register("k", "v"), { code });
      await proxy.until("sessions/renew", 2);
      assert.deepEqual([puts().length, proxy.bodies("keys/delete")], [1, []]);
    }
  });

  test("watches its key unless 16 others do, and passes that place on", async (t) => {
    const watch = (_, response) => void response.writeHead(200, { "content-type": "text/event-stream" }).write("\n");
    const { client, proxy } = await scene(t, { watch }, 3_600_000);
    const all = await Promise.all(times(20, (n) => client.register(`k${n}`, "v")));
    await proxy.until("watch", 16);
    await Promise.all(all.map((registration) => registration.release()));
    await until(() => proxy.seen.every(({ path, socket }) => path !== "watch" || socket.destroyed));
    await client.register("later", "v");
    await proxy.until("watch", 17);
    assert.equal(proxy.bodies("watch")[16].key, "later");
  });

  test("asks only once for a watch that is refused", async (t) => {
    for (const watch of BLOCKING) {
      const { client, proxy } = await scene(t, { watch });
      const registration = await client.register("k", "v");
      await proxy.until("watch", 1);
      await registration.set("w");
      await proxy.until("sessions/renew", 1);
      assert.deepEqual([proxy.bodies("watch").length, registration.valid], [1, true]);
    }
  });

  test("needs the cluster for its first put", async (t) => {
    const { client } = await scene(t, { "keys/shard": silent });
    await assert.rejects(client.register("k", "v"), { code: "unavailable" });
  });

  test("deletes the key if its first put is cancelled and may have been applied", async (t) => {
    const [{ state, client, proxy }, cancel] = [await scene(t, {}, 3_600_000), new AbortController()];
    state.put = () => cancel.abort();
    await assert.rejects(client.register("k", "v", { signal: cancel.signal }), { name: "AbortError" });
    delete state.put;
    // It waits for the removal of the first.
    await client.register("k", "again");
    assert.equal(proxy.bodies("keys/delete")[0]?.key, "k");
  });

  test("has a number of its own, and replaces only until a put has succeeded", async (t) => {
    const { state, client, puts } = await scene(t);
    state.put = { ...refusal("ticket_finished"), ticket: 1, outcome: "refused" };
    await (await client.register("k", "1")).set("2");
    await client.register("other", "");
    assert.deepEqual(puts().map(({ replace }) => replace), [true, true, undefined, true]);
    const numbers = new Set(puts().map(({ registration }) => registration));
    assert.deepEqual([...numbers].map((it) => /^[1-9]\d*$/.test(it) && BigInt(it) < 2n ** 63n), [true, true]);
  });

  test("puts again in a new session after any ordinary end of its session", async (t) => {
    const { state, client, puts } = await scene(t);
    const registration = await client.register("k", "v");
    for (const end of [ended("expired"), ended("closed"), ended("unknown"), refusal("cluster_reset", 410)]) {
      const { session } = puts().at(-1);
      state.renewal = end;
      await until(() => puts().at(-1).session !== session);
    }
    assert.equal(registration.valid, true);
  });

  test("returns after a restore, although the new cluster calls its session evicted", async (t) => {
    const { state, client, proxy, puts } = await scene(t, {}, 9000);
    const restore = restorable(proxy);
    const registration = await client.register("k", "v");
    const [first] = puts();
    restore();
    state.renewal = ({ session }) => (session === first.session ? ended("evicted") : { lost_tickets: [] });
    await until(() => puts().length === 2 || !registration.valid);
    const { value, replace, registration: number } = puts().at(-1);
    assert.deepEqual([registration.valid, value, replace, number], [true, "v", undefined, first.registration]);
  });

  test("is lost for good by an eviction, a report of death, or a refused permission", async (t) => {
    for (const reason of ["evicted", "reported_dead", "not_allowed"]) {
      const { state, client, logger, proxy } = await scene(t);
      const registration = await client.register("k", "v");
      if (reason === "not_allowed") [state.renewal, state.put] = [ended("expired"), refusal(reason, 403)];
      else state.renewal = ended(reason);
      await registration.ended();
      assert.deepEqual([registration.valid, registration.signal.reason.reason], [false, reason]);
      await assert.rejects(registration.set("w"), { reason });
      await assert.rejects(registration.release(), { reason });
      assert.equal(warningsOf(logger, "lost k: ").length, 1);
      const before = proxy.bodies("keys/put").length;
      await client.set("other", "");
      assert.equal(proxy.bodies("keys/put").length, before);
      await client.register("k", "again");
    }
  });

  test("puts again if the ticket of a put in flight is reported lost", async (t) => {
    const [{ state, client, proxy, puts }, answer] = [await scene(t), gate()];
    state.put = () => answer;
    const registering = client.register("k", "v");
    state.renewal = { lost_tickets: [1] };
    await proxy.until("release", 1);
    answer.open({});
    await registering;
    await until(() => puts().length >= 2);
    assert.deepEqual([proxy.bodies("release")[0].ticket, puts()[1].replace], [1, undefined]);
  });

  test("only releases a lost ticket that is no longer current", async (t) => {
    const { state, client, proxy, puts, logger } = await scene(t);
    await (await client.register("k", "1")).set("2");
    state.renewal = { lost_tickets: [1] };
    await proxy.until("release", 1);
    await client.get("k");
    assert.deepEqual([puts().length, warningsOf(logger, '"k"')], [2, []]);
  });

  test("tries a key that it cannot have about once for each renewal", async (t) => {
    for (const code of ["owned_by_other", "limit_reached", "class_mismatch"]) {
      const { state, client, proxy, puts, logger } = await scene(t);
      await client.register("k", "v");
      [state.renewal, state.put] = [{ lost_tickets: [1] }, () => refusal(code)];
      await until(() => puts().length >= 4);
      assert.ok(proxy.bodies("sessions/renew").length >= 2);
      assert.equal(warningsOf(logger, '"k"').length, 1);
    }
  });

  test("sends one put at a time, also beside an update", async (t) => {
    const [{ state, client, proxy, puts }, answer] = [await scene(t), gate()];
    const registration = await client.register("k", "1");
    [state.renewal, state.put] = [{ lost_tickets: [1] }, () => answer];
    await proxy.until("keys/put", 2);
    const updated = registration.set("2");
    await client.get("k");
    assert.equal(puts().length, 2);
    answer.open({});
    await updated;
    assert.deepEqual(puts().map(({ value }) => value), ["1", "1", "2"]);
  });

  test("sends no put after its release, and withdraws the one in flight before it deletes", async (t) => {
    const { state, client, proxy, puts } = await scene(t, {}, 3_600_000);
    const registration = await client.register("k", "1");
    state.put = silent;
    const updates = [registration.set("2"), registration.set("3")];
    await proxy.until("keys/put", 2);
    await Promise.all([registration.release(), ...updates]);
    assert.deepEqual(proxy.seen.slice(-2).map(({ path }) => path), ["release", "keys/delete"]);
    assert.equal(puts().length, 2);
  });

  test("is released although a lasting key is in its way, or its session has just expired", async (t) => {
    for (const answer of [refusal("class_mismatch"), ended("expired")]) {
      const { client, proxy } = await scene(t, { "keys/delete": () => answer });
      await (await client.register("k", "v")).release();
      assert.equal(proxy.bodies("keys/delete")[0].key, "k");
    }
  });

  test("is deleted in a lapsed session that may still own the key", async (t) => {
    const { state, client, proxy, puts } = await scene(t);
    const registration = await client.register("k", "v");
    const { session } = puts()[0];
    state.renewal = (body) => (body.session === session ? undefined : { lost_tickets: [] });
    state.put = silent;
    await until(() => puts().length >= 2);
    await registration.release();
    const sessions = (bodies) => new Set(bodies.map((body) => body.session));
    assert.deepEqual(sessions(proxy.bodies("keys/delete")), sessions(puts()));
  });

  test("opens no new session once the client closes", async (t) => {
    const { state, client, proxy } = await scene(t);
    const work = async (registration) => {
      void client.close();
      state.renewal = ended("expired");
      await until(() => state.renewal === undefined);
      await assert.rejects(until(() => registration.set("w")), { code: "lost" });
    };
    await assert.rejects(client.register("k", "v", {}, work), { code: "lost" });
    await client.close();
    assert.equal(new Set(proxy.bodies("sessions/open").map(({ secret }) => secret)).size, 1);
  });
});
