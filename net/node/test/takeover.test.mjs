import assert from "node:assert/strict";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import http from "node:http";
import https from "node:https";
import { join } from "node:path";
import { test } from "node:test";
import { URL } from "node:url";

import { LostError, TakeoverError } from "palisade-client";

import { CLUSTER, clientOf, folder, fresh, gate, granted, listen, mock, recorder, run } from "./support.mjs";

const ID = "0123456789abcdef";
const noWork = () => assert.fail("the work has run");
const failure = (message, fields) => Object.assign(new Error(message), fields);
const failing = (error) => () => Promise.reject(error);

/** A client, and a proxy that grants every key with a new epoch. */
async function setUp(t, routes, options) {
  let epoch = 0;
  const grant = (body, response) => {
    response.setHeader("palisade-cluster", ID);
    const key = body.of ? `${body.key}#0` : body.key;
    return { ...granted(body), key, place: body.of && 0, fence: `${key}@${++epoch}/1`, signature: "signed" };
  };
  const proxy = await mock(t, { "locks/acquire": grant, "elections/campaign": grant, "jobs/once": grant, ...routes });
  const logger = recorder();
  return { proxy, logger, client: clientOf(t, { url: proxy.url, logger, ...options }) };
}

/** Each call that yields a fence, with the fences of its first grant. */
const CALLS = {
  lock: [(client, options, work) => client.lock("k", { resource: "r", ...options }, work), "k@1/1"],
  handle: [(client, options, work) => client.lock("k", { resource: "r", ...options }).then(work), "k@1/1"],
  shared: [(client, options, work) => client.lock("k", { resource: "r", shared: true, ...options }, work), "k@1/1"],
  quarantine: [(client, more, work) => client.lock("k", { resource: "r", quarantine: true, ...more }, work), "k@1/1"],
  pool: [(client, options, work) => client.lock("k", { resource: "r", of: 2, ...options }, work), "k#0@1/1"],
  set: [(client, options, work) => client.lockAll({ b: "rb", a: "ra" }, options, work), "a@1/1", "b@2/1"],
  locked: [async (client, options, work) => client.locked("k", { resource: "r", ...options }, work)(), "k@1/1"],
  election: [(client, options, work) => client.elect("k", options, work), "k@1/1"],
  job: [(client, options, work) => client.once("k", { slot: "v1", ...options }, work), "k@1/1"],
};

for (const [name, [call, ...fences]] of Object.entries(CALLS)) {
  const untilFreed = (proxy) => proxy.until(name === "job" ? "jobs/finish" : "release", fences.length);

  test(`${name}: the takeover ends before the work begins`, async (t) => {
    const [{ client }, steps] = [await setUp(t), []];
    const fenceAt = async (fence, cluster) => {
      await client.get("slow");
      steps.push(`${fence} ${cluster}`);
    };
    await call(client, { fenceAt }, (held) => steps.push((held.locks?.get("b") ?? held).cluster));
    assert.deepEqual(steps, [...fences.map((fence) => `${fence} ${ID}`), ID]);
  });

  test(`${name}: a failed takeover frees the key, and runs no work`, async (t) => {
    const { client, proxy } = await setUp(t);
    const cause = failure("another cluster", { code: "PF409", hint: "run palisade_adopt" });
    const expected = { name: "TakeoverError", cause, mayRetry: false, message: /cluster; hint: run palisade_adopt$/ };
    await assert.rejects(call(client, { fenceAt: failing(cause) }, noWork), expected);
    await untilFreed(proxy);
    for (const { status, stopped } of proxy.bodies("jobs/finish")) assert.deepEqual([status, stopped], [1, true]);
  });

  test(`${name}: an abort ends a takeover that hangs, and frees the key`, async (t) => {
    const [{ client, proxy }, stop] = [await setUp(t), new globalThis.AbortController()];
    let told;
    const fenceAt = (_fence, _cluster, { signal }) => {
      told = signal;
      stop.abort();
      return gate();
    };
    const options = { fenceAt, signal: stop.signal, ...(name === "job" && { tries: 1 }) };
    await assert.rejects(call(client, options, noWork), (error) => error === stop.signal.reason);
    assert.ok(told.aborted);
    await untilFreed(proxy);
    for (const { status, stopped } of proxy.bodies("jobs/finish")) assert.deepEqual([status, stopped], [1, true]);
  });

  test(`${name}: a close ends a takeover that hangs`, async (t) => {
    const [{ client, proxy }, begun] = [await setUp(t), gate()];
    const fenceAt = () => {
      begun.open();
      return gate();
    };
    await Promise.all([
      assert.rejects(call(client, { fenceAt }, noWork), { code: "closed" }),
      begun.then(() => client.close()),
    ]);
    assert.equal(proxy.bodies("sessions/close").length, 1);
    assert.deepEqual(proxy.bodies("jobs/finish").map(({ stopped }) => stopped), name === "job" ? [true] : []);
  });

  test(`${name}: a value that names no resource is refused before any request`, async (t) => {
    const { client, proxy } = await setUp(t);
    const sqlite3 = { prepare() {}, exec() {}, all() {} };
    for (const fenceAt of ["postgres://me:secret@db/x", "gate:8080", "", null, true, {}, [undefined], sqlite3]) {
      const isRefusal = (error) => error instanceof TypeError && /fenceAt/.test(error) && !/secret/.test(error);
      await assert.rejects(call(client, { fenceAt }, noWork), isRefusal);
    }
    assert.deepEqual(proxy.seen, []);
  });
}

test("a failed takeover uses no attempt", CLUSTER, async (t) => {
  const [client, key, cause, slots] = [clientOf(t), fresh(), new Error("down"), []];
  const job = (fenceAt, work) => client.once(key, { slot: "v1", tries: 1, fenceAt }, work);
  await assert.rejects(job(failing(cause), noWork), { name: "TakeoverError", cause });
  await job(() => {}, ({ slot }) => slots.push(slot));
  assert.deepEqual(slots, ["v1"]);
});

test("a loss during the takeover is reported as a loss", async (t) => {
  const { client } = await setUp(t, { release: () => ({ outcome: "forced" }) });
  const hangs = client.lock("a", { resource: "r", maxHoldMs: 20, fenceAt: () => gate() }, noWork);
  await assert.rejects(hangs, new LostError("max_hold"));
  const isRefused = client.lock("b", { resource: "r", fenceAt: failing(new Error("superseded")) }, noWork);
  await assert.rejects(isRefused, new LostError("forced"));
});

test("a grant names its cluster under a pin of 32 digits too", async (t) => {
  const { client } = await setUp(t, {}, { clusterId: "f".repeat(32) });
  assert.equal((await client.lock("k", { resource: "r" })).cluster, ID);
});

test("each driver gets its own statement, in the order of the array", async (t) => {
  const [{ client }, seen] = [await setUp(t), []];
  const query = async (...statement) => seen.push(statement);
  const mysql = { query, execute() {}, escapeId() {}, connect() {}, prepare() {} };
  const fenceAt = [
    { query, connect() {} },
    mysql,
    { ...mysql, query: noWork, promise: () => mysql },
    { exec() {}, prepare: (statement) => ({ run: (...values) => seen.push([statement, values]) }) },
  ];
  await client.lock("k", { resource: "r", fenceAt });
  assert.deepEqual(seen, [
    ["CALL palisade_take_over($1, $2)", ["k@1/1", ID]],
    ["CALL palisade_take_over(?)", [`k@1/1 ${ID}`]],
    ["CALL palisade_take_over(?)", [`k@1/1 ${ID}`]],
    ["INSERT INTO palisade_take_over VALUES (?, ?)", ["k@1/1", ID]],
  ]);
});

test("a grant takes over once at each resource, and a failed inner level leaves the outer one held", async (t) => {
  const [{ client, proxy }, seen] = [await setUp(t), []];
  const [first, second] = ["first", "second"].map((name) => (fence) => seen.push(`${name} ${fence}`));
  const holder = client.holder();
  const lock = (fenceAt, work) => client.lock("k", { resource: "r", holder, fenceAt }, work);
  await lock(first, async (outer) => {
    for (const fenceAt of [first, second, [second, first]]) await lock(fenceAt, () => {});
    await assert.rejects(lock(failing(new Error("no")), noWork), TakeoverError);
    assert.ok(outer.valid);
    assert.deepEqual(proxy.bodies("release"), []);
  });
  await lock(first, () => {});
  assert.deepEqual(seen, ["first k@1/1", "second k@1/1", "first k@2/1"]);
});

test("an inner level repeats a takeover that has failed", async (t) => {
  const [{ client }, steps] = [await setUp(t), []];
  const holder = client.holder();
  const lock = (options, work) => client.lock("k", { resource: "r", holder, ...options }, work);
  const fenceAt = (fence) => {
    if (steps.push(fence) === 1) throw new Error("down");
  };
  await lock({}, async () => {
    await assert.rejects(lock({ fenceAt }, noWork), TakeoverError);
    await lock({ fenceAt }, () => steps.push("work"));
  });
  assert.deepEqual(steps, ["k@1/1", "k@1/1", "work"]);
});

test("a candidate resigns and campaigns again after an outage, but not after a refusal", async (t) => {
  const { client, proxy, logger } = await setUp(t);
  const errors = [failure("down", { code: "57P03" }), undefined, failure("another cluster", { code: "PF409" })];
  const [cause, terms] = [errors.at(-1), []];
  const fenceAt = () => {
    const error = errors.shift();
    if (error) throw error;
  };
  await assert.rejects(client.lead("k", { fenceAt }, (leader) => terms.push(leader.fence)), { cause });
  assert.deepEqual(terms, ["k@2/1"]);
  assert.equal(proxy.bodies("release").length, 3);
  assert.match(logger.lines.warn.join(), /retrying: cannot take over .*: down/);
});

test("only an outage or a superseded fence is worth a retry", async (t) => {
  const { client } = await setUp(t);
  for (const [mayRetry, cause] of [
    [true, failure("stale", { code: "PF412" })],
    [true, failure("too many clients", { code: "53300" })],
    [true, failure("no socket", { code: "ENOENT", syscall: "connect" })],
    [true, failure("fetch failed", { cause: failure("", { code: "ECONNREFUSED" }) })],
    [true, failure("lost", { code: "PROTOCOL_CONNECTION_LOST" })],
    [true, failure("too many connections", { code: "ER_CON_COUNT_ERROR", sqlState: "08004" })],
    [true, failure("Connection terminated unexpectedly")],
    [true, failure("database is locked")],
    [false, failure("wrong password", { code: "28P01" })],
    [false, failure("no such procedure", { code: "42883" })],
    [false, failure("Client has encountered a connection error and is not queryable")],
    [false, undefined],
  ]) {
    await assert.rejects(client.lock("k", { resource: "r", fenceAt: failing(cause) }), { mayRetry }, String(cause));
  }
});

test("a takeover in an unprepared database names the migration", async (t) => {
  const { client } = await setUp(t);
  for (const text of ["procedure palisade_take_over(text, text) does not exist", "no such table: palisade_take_over"]) {
    const fenceAt = failing(failure(text, { hint: "add explicit type casts" }));
    await assert.rejects(client.lock("k", { resource: "r", fenceAt }), /hint: apply the migration/);
  }
});

test("a gate gets one request with the grant, and without the token", async (t) => {
  const [{ client }, seen] = [await setUp(t, {}, { token: "secret" }), []];
  const server = http.createServer(({ method, url, headers }, response) => {
    seen.push([method, url, headers["palisade-fence"], headers["palisade-cluster"], headers["palisade-signature"]]);
    response.writeHead(/secret/.test(JSON.stringify(headers)) ? 302 : 204).end();
  });
  const url = `${await listen(t, server)}/a%20b?c`;
  await client.lock("k", { resource: "r", fenceAt: [url, new URL(url)] });
  assert.deepEqual(seen, [["OPTIONS", "/a%20b?c", "k@1/1", ID, "signed"]]);
});

test("a takeover at a gate fails only if the gate has refused it, or may not have seen it", async (t) => {
  const { client } = await setUp(t);
  let [answer, requests] = [undefined, 0];
  const fenceAt = await listen(t, http.createServer((_, response) => answer(response, requests++)));
  const lock = (how) => {
    [answer, requests] = [how, 0];
    return client.lock("k", { resource: "r", fenceAt }, () => {}).finally(() => assert.equal(requests, 1));
  };
  const says = (status, body) => (response) => response.writeHead(status, { location: "/elsewhere" }).end(body);
  const problem = (error) => JSON.stringify({ error, message: "the gate's words" });

  for (const status of [200, 204, 400, 401, 403, 404, 405, 500, 501]) {
    for (const body of ["", "<html>", "null", problem("not_found")]) await lock(says(status, body));
  }
  await lock(says(200, problem("superseded")));
  await lock((response) => response.writeHead(404).write("endless".repeat(10_000)));

  const codes = "superseded other_cluster bad_cluster bad_fence bad_signature bad_path unsigned unverified wrong_key";
  for (const error of codes.split(" ")) {
    await assert.rejects(lock(says(409, problem(error))), { message: /s words/, mayRetry: error === "superseded" });
  }
  for (const status of [301, 307, 502, 503, 504]) {
    await assert.rejects(lock(says(status)), { message: new RegExp(`status ${status}`), mayRetry: status > 500 });
  }
  await assert.rejects(lock(says(400, "this gate requires TLS\n")), { message: /use https/, mayRetry: false });
  await assert.rejects(lock((response) => response.destroy()), { mayRetry: true });
  const breaksOff = (response) => response.writeHead(412).write("{", () => response.destroy());
  await assert.rejects(lock(breaksOff), { mayRetry: true });
});

test("an abort closes the connection to a silent gate", async (t) => {
  const [{ client }, server, stop] = [await setUp(t), http.createServer(), new globalThis.AbortController()];
  const call = client.lock("k", { resource: "r", fenceAt: await listen(t, server), signal: stop.signal });
  const [{ socket }] = await once(server, "request");
  stop.abort();
  await Promise.all([assert.rejects(call, { name: "AbortError" }), once(socket, "close")]);
});

test("the certificate of a gate is verified with the client's CA file", async (t) => {
  const [key, authorities] = ["key", "crt"].map((name) => join(folder(t), name));
  const how = "req -x509 -newkey ed25519 -nodes -subj /CN=gate -addext subjectAltName=IP:127.0.0.1";
  await run("openssl", [...how.split(" "), "-keyout", key, "-out", authorities]);
  const server = https.createServer({ key: readFileSync(key), cert: readFileSync(authorities) }, (_, it) => it.end());
  const options = { resource: "r", fenceAt: (await listen(t, server)).replace("http", "https") };
  await (await setUp(t, {}, { authorities })).client.lock("k", options);
  await assert.rejects((await setUp(t)).client.lock("k", options), { message: /certificate/, mayRetry: false });
});
