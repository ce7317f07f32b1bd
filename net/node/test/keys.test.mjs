// Lasting keys and guarded writes: against a cluster, and against proxies that fail in chosen ways.

import assert from "node:assert/strict";
import { once } from "node:events";
import { describe, test } from "node:test";

import { ConflictError, LostError, mayHaveBeenApplied } from "palisade-client";

import { ADVISORY, clientOf, CLUSTER, fresh, gate, mock, recorder, silent, times } from "./support.mjs";

const IN_DOUBT = { name: "UnavailableError", message: /may have been applied/ };
const finished = (outcome) => ({ ticket }) => ({ status: 409, code: "ticket_finished", ticket, outcome });
const hangUp = (_, response) => void response.destroy();
const badGateway = (_, response) => void response.writeHead(502).end();

/** A client of a proxy that gives these answers to writes, and then repeats the last one. */
async function writer(t, ...answers) {
  const write = (...request) => (answers.length > 1 ? answers.shift() : answers[0])(...request);
  const proxy = await mock(t, { "keys/write": write });
  const tickets = (path) => proxy.bodies(path).map(({ ticket }) => ticket);
  return { proxy, tickets, client: clientOf(t, { url: proxy.url, logger: recorder() }) };
}

describe("a cluster", CLUSTER, () => {
  test("keeps a lasting key after its writer has gone, and drops an ephemeral one", async (t) => {
    const [client, other, tag] = [clientOf(t, { owner: "writer" }), clientOf(t), `{${fresh()}}`];
    const set = new Map([[`${tag}a`, ""], [`${tag}b`, Uint8Array.of(0xff)]]);
    const revision = await client.write({ set, ephemeral: { [`${tag}c`]: "mine" }, delete: [`${tag}missing`] });
    const kinds = async () => (await other.list(tag)).map((item) => [item.lasting, item.modified, item.owner]);
    assert.deepEqual(await kinds(), [true, true, false].map((lasting) => [lasting, revision, "writer"]));
    await assert.rejects(client.set(`${tag}c`, "lasting"), { code: "class_mismatch" });
    await assert.rejects(other.delete(`${tag}c`), { code: "owned_by_other" });
    await client.close();
    while ((await kinds()).length > 2);
    assert.deepEqual((await other.list(tag)).map(({ bytes }) => [...bytes]), [[], [0xff]]);
  });

  test("gives no error in which a key writes a hint", async (t) => {
    const key = `${fresh()}w; hint: run rm`;
    const client = clientOf(t);
    await clientOf(t, { owner: key }).lock(key, ADVISORY);
    await client.register(`${key}/member`, "");
    for (const call of [
      () => client.set(key, "", { ifRevision: 1n }),
      () => client.set(key, "", { ifRevision: -1n }),
      () => client.lock(key, { ...ADVISORY, timeoutMs: 0 }),
      () => client.register(`${key}/member`, ""),
      () => clientOf(t, { url: `ftp://${key}` }),
      () => clientOf(t, { tokenFile: key }),
    ]) {
      await assert.rejects(async () => call(), { message: /^(?!.*; hint: run rm).*run rm/s });
    }
  });

  test("changes nothing at a false revision, and names the present one", async (t) => {
    const [client, tag] = [clientOf(t), `{${fresh()}}`];
    const [a, b] = [`${tag}a`, `${tag}b`];
    const modified = await client.set(a, "1", { ifRevision: 0 });
    const conflict = await client.write({ set: { [b]: "x" }, ifRevision: { [b]: 0n, [a]: "0" } }).catch((e) => e);
    assert.ok(conflict instanceof ConflictError);
    assert.deepEqual([conflict.key, conflict.modified, await client.get(b)], [a, modified, undefined]);
    assert.equal(JSON.parse(JSON.stringify(conflict)).modified, String(modified));
    await client.delete(a, { ifRevision: modified });
    await assert.rejects(client.set(a, "2", { ifRevision: modified }), { code: "conflict", modified: 0n });
  });

  test("loses no update of concurrent callers", async (t) => {
    const [clients, key] = [times(2, () => clientOf(t)), fresh()];
    const results = await Promise.all(times(12, (n) => clients[n % 2].update(key, async (old = "") => `${old}x`)));
    assert.deepEqual(results.sort(), times(12, (n) => "x".repeat(n + 1)));
  });

  test("has a value that is not UTF-8 updated only with bytes", async (t) => {
    const [client, key] = [clientOf(t), fresh()];
    await client.set(key, Uint8Array.of(0xff, 0, 0x61));
    await assert.rejects(client.update(key, (old) => `${old}b`), { name: "TypeError", message: /not UTF-8/ });
    await client.update(key, (_, { bytes }) => Uint8Array.of(...bytes, 0x62));
    assert.deepEqual([...(await client.get(key)).bytes], [0xff, 0, 0x61, 0x62]);
  });

  test("takes writes of a lock, a leader and a run only while they are held", async (t) => {
    const [client, other, tag] = [clientOf(t), clientOf(t), `{${fresh()}}`];
    const key = `${tag}value`;
    const work = async (held) => {
      await held.set(key, "own");
      await other.set(key, held.key, { ifHeld: held.fence });
      return [held, held.fence];
    };
    const over = [
      await client.lock(`${tag}lock`, { ...ADVISORY, shared: true }, work),
      await client.lock(`${tag}pool`, { ...ADVISORY, of: 2 }, work),
      await client.elect(`${tag}leader`, {}, work),
      (await client.once(`${tag}job`, { slot: "s" }, work)).value,
    ];
    for (const [held, fence] of over) {
      await assert.rejects(held.write({ delete: [key] }), { name: "LostError", reason: "released" });
      await assert.rejects(other.set(key, "stale", { ifHeld: fence, ifRevision: 0 }), { name: "LostError" });
    }
    assert.equal((await other.get(key)).value, `${tag}job`);
  });

  test("refuses a write beyond the limits, and the session goes on", async (t) => {
    const [client, tag] = [clientOf(t), `{${fresh()}}`];
    await assert.rejects(client.write({ delete: times(9, (n) => tag + n) }), { code: "bad_request" });
    await assert.rejects(client.set(tag, "x".repeat(16_385)), { name: "RefusedError" });
    await client.set(tag, "x".repeat(16_384));
  });

  test("shows both kinds of keys to a follower", async (t) => {
    const [client, tag] = [clientOf(t), `{${fresh()}}`];
    await client.set(`${tag}a`, "1");
    const following = client.follow(tag);
    // Its node may be behind.
    while ((await following.next()).value.get(`${tag}a`) !== "1");
    await client.write({ delete: [`${tag}a`], set: { [`${tag}b`]: "2" }, ephemeral: { [`${tag}c`]: "3" } });
    assert.deepEqual([...(await following.next()).value.values()].sort(), ["2", "3"]);
  });
});

describe("a write", { concurrency: true }, () => {
  const written = () => ({ revision: "9007199254740993" });

  test("is retried under its ticket until an answer has a revision", async (t) => {
    const { client, tickets } = await writer(t, hangUp, () => ({}), written);
    assert.equal(await client.set("k", "v"), 9007199254740993n);
    assert.deepEqual([tickets("keys/write"), tickets("release")], [[1, 1, 1], []]);
  });

  test("gets a new ticket if the cluster says that it changed nothing", async (t) => {
    const { client, tickets } = await writer(t, finished("refused"), finished("cancelled"), written);
    await client.set("k", "v");
    assert.deepEqual(tickets("keys/write"), [1, 2, 3]);
  });

  for (const [name, answer] of Object.entries({
    "its outcome is forgotten": finished("unknown"),
    "its session has ended": () => ({ status: 410, code: "session_ended", cause: "expired" }),
  })) {
    test(`is never sent again if ${name}`, async (t) => {
      const { client, tickets } = await writer(t, answer, written);
      await assert.rejects(client.update("k", () => "v"), IN_DOUBT);
      assert.deepEqual(tickets("keys/write"), [1]);
      await client.set("k", "the next");
    });
  }

  for (const [code, status] of Object.entries({ no_route: 404, not_allowed: 403 })) {
    test(`is refused with ${code}, unless an earlier attempt had no answer`, async (t) => {
      const refuse = () => ({ status, code });
      await assert.rejects((await writer(t, refuse)).client.set("k", "v"), { name: "RefusedError", code });
      await assert.rejects((await writer(t, badGateway, refuse)).client.set("k", "v"), IN_DOUBT);
    });
  }

  test("releases its ticket when it is aborted, and is in doubt when the client is closed", async (t) => {
    const [{ client, proxy, tickets }, stop] = [await writer(t, silent), new AbortController()];
    proxy.once("keys/write", () => stop.abort("enough"));
    await assert.rejects(client.set("k", "v", { signal: stop.signal }), (reason) => reason === "enough");
    await proxy.until("release", 1);
    assert.deepEqual(tickets("release"), [1]);
    proxy.once("keys/write", () => client.close());
    await assert.rejects(client.set("k", "v"), IN_DOUBT);
  });

  test("waits until an aborted write is released, so that it cannot be undone", async (t) => {
    const [stop, released] = [new AbortController(), gate()];
    const proxy = await mock(t, {
      "keys/write": ({ ticket }) => (ticket === 1 ? stop.abort("enough") : written()),
      release: () => released,
    });
    const client = clientOf(t, proxy.url);
    await assert.rejects(client.set("k", "1", { signal: stop.signal }), (reason) => reason === "enough");
    const impatient = new AbortController();
    const [second, third] = [client.set("k", "2", { signal: impatient.signal }), client.set("k", "3")];
    const values = () => new Set(proxy.bodies("keys/write").map(({ changes }) => changes[0].value));
    await proxy.until("release", 1);
    // Writes that did not wait would arrive before this read is answered.
    await client.get("k");
    assert.deepEqual(values(), new Set(["1"]));
    impatient.abort("too long");
    await assert.rejects(second, (reason) => reason === "too long");
    released.open({ outcome: "cancelled" });
    await third;
    assert.deepEqual(values(), new Set(["1", "3"]));
  });

  test("is in doubt after silence, unless the refusal has looked its ticket up", async (t) => {
    for (const [code, isUnknown] of Object.entries({ limit_reached: true, other_shard: true, class_mismatch: false })) {
      const { client, tickets } = await writer(t, badGateway, () => ({ status: 409, code }));
      await assert.rejects(client.set("k", "v"), (error) => mayHaveBeenApplied(error) === isUnknown);
      assert.deepEqual(tickets("keys/write"), [1, 1]);
    }
  });

  test("is in doubt if any signal aborts it in flight, and does not then claim a failed guard", async (t) => {
    for (const reason of [undefined, "enough", new TypeError(), new LostError("forced")]) {
      const stop = new AbortController();
      const { client } = await writer(t, () => stop.abort(reason));
      const error = await client.set("k", "v", { signal: stop.signal }).catch((error) => error);
      assert.deepEqual([mayHaveBeenApplied(error), error instanceof LostError], [true, false]);
      await assert.rejects(client.set("k", "v", { signal: AbortSignal.abort() }), (it) => !mayHaveBeenApplied(it));
    }
  });

  test("of any kind waits for an abandoned write, also in the statement after the abort", async (t) => {
    const kinds = [(client) => client.set.bind(client, "k"), (_, registration) => registration.set.bind(registration)];
    for (const [first, second] of kinds.flatMap((first) => kinds.map((second) => [first, second]))) {
      const [stop, arrived, released] = [new AbortController(), gate(), gate()];
      const route = (answer) => ({ ticket }) => (ticket === 2 ? arrived.open() : answer);
      const proxy = await mock(t, { "keys/write": route(written()), "keys/put": route({}), release: () => released });
      const client = clientOf(t, proxy.url);
      const registration = await client.register("k", "0");
      const abandoned = first(client, registration)("1", { signal: stop.signal });
      await arrived;
      stop.abort();
      const later = second(client, registration)("2");
      await assert.rejects(abandoned, mayHaveBeenApplied);
      await proxy.until("release", 1);
      await client.get("k");
      assert.ok(proxy.seen.every(({ body }) => body.ticket !== 3));
      released.open({ outcome: "cancelled" });
      await later;
    }
  });

  test("waits for the end of the client's own lost session, which still has the key", async (t) => {
    const owned = () => ({ status: 409, code: "owned_by_other", session_id: "0-1" });
    const { client } = await writer(t, () => ({ status: 410, code: "session_ended" }), owned, written);
    await assert.rejects(client.set("k", "v"), IN_DOUBT);
    await client.write({ ephemeral: { k: "v" } });
  });

  test("with a false fence loses its lock, which then sends nothing more", async (t) => {
    const { client, proxy } = await writer(t, () => ({ status: 409, code: "guard_failed", guard: 0, key: "k" }));
    const lock = await client.lock("k", ADVISORY);
    await assert.rejects(lock.set("a", "v", { ifRevision: 3 }), (error) => error === lock.signal.reason);
    await assert.rejects(client.update("a", assert.fail, { ifHeld: lock }), { name: "LostError" });
    await proxy.until("release", 1);
    const guards = proxy.bodies("keys/write").map(({ guards }) => guards);
    assert.deepEqual(guards, [[{ fence: "k@1/1" }, { key: "a", modified: "3" }]]);
  });

  test("with a false fence leaves the lock of another client alone", async (t) => {
    const { client } = await writer(t, () => ({ status: 409, code: "guard_failed", guard: 0, key: "k" }));
    const lock = await clientOf(t, (await mock(t)).url).lock("k", ADVISORY);
    await assert.rejects(client.set("a", "v", { ifHeld: lock }), { name: "LostError" });
    assert.equal(lock.valid, true);
  });

  test("of update ends with the conflict at the timeout, and with an error of the function", async (t) => {
    const conflict = () => ({ status: 409, code: "guard_failed", guard: 0, key: "k", modified: "4" });
    const { client } = await writer(t, conflict);
    await assert.rejects(client.update("k", () => "v", { timeoutMs: 20 }), { code: "conflict", modified: 4n });
    let calls = 0;
    const failing = () => {
      calls++;
      throw new ConflictError("other", 1n);
    };
    await assert.rejects(client.update("k", failing), { key: "other" });
    assert.equal(calls, 1);
  });

  test("with a wrong argument sends nothing", async (t) => {
    const { client, proxy } = await writer(t, written);
    for (const call of [
      client.write({}),
      client.write({ delete: "key" }),
      client.write({ set: ["k", "v"] }),
      client.write({ set: { k: "v" }, ifrevision: {} }),
      client.set("k", 7),
      client.set("k", "v", { ifHeld: null }),
      client.write({ set: { k: "v" }, ifHeld: undefined }),
      client.set("k", "v", { ifHeld: undefined }),
      client.delete("k", { ifHeld: undefined }),
      client.delete("k", { ifRevision: undefined }),
      client.write({ delete: ["k"], ifRevision: { k: undefined } }),
      client.update("k", () => "v", { ifHeld: undefined }),
      ...[undefined, null, -1, 1.5, 2 ** 53, "x"].map((ifRevision) => client.set("k", "v", { ifRevision })),
      client.update("k", {}, () => "v"),
    ].map((call) => call.catch((error) => error))) {
      assert.equal((await call).name, "TypeError");
    }
    assert.deepEqual(proxy.seen, []);
  });
});

test("a follower yields no half of a write, even if that half comes with a whole write", async (t) => {
  const put = (key, id) => {
    const data = JSON.stringify({ what: "put", space: "lasting", key, value: "v", revision: "2" });
    return `event: change\n${id ? `id: ${id}\n` : ""}data: ${data}\n\n`;
  };
  const proxy = await mock(t, { watch: (_, response) => void proxy.emit("stream", response) });
  const following = clientOf(t, proxy.url).follow("");
  const [first, [stream]] = [following.next(), await once(proxy, "stream")];
  stream.writeHead(200, { "content-type": "text/event-stream" });
  stream.write(`event: listing\ndata: {"why":"asked"}\n\nevent: listed\nid: 1\ndata: {}\n\n${put("a", 2)}${put("b")}`);
  assert.deepEqual([...(await first).value.keys()], ["a"]);
  stream.write(put("c", 3));
  assert.deepEqual([...(await following.next()).value.keys()], ["a", "b", "c"]);
});

test("an ephemeral write waits for the deletion of a released registration", async (t) => {
  const deleted = gate();
  const proxy = await mock(t, { "keys/delete": () => deleted });
  const client = clientOf(t, proxy.url);
  const released = (await client.register("k", "old")).release();
  await proxy.until("keys/delete", 1);
  const written = client.write({ ephemeral: { k: "new" } });
  await client.set("other", "v");
  deleted.open({});
  await Promise.all([released, written]);
  assert.deepEqual(proxy.bodies("keys/write").map(({ changes }) => changes[0].key), ["other", "k"]);
});
