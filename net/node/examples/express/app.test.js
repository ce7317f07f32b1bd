// These tests need `palisade` in PATH, and a test database in DATABASE_URL. They never use PALISADE_URL.

import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { once } from "node:events";
import { after, test } from "node:test";

import { startCluster } from "palisade-client/testing";

import { app, pool } from "./app.js";

const server = app.listen(0, "127.0.0.1");
await once(server, "listening");
after(() => Promise.all([server[Symbol.asyncDispose](), pool.end()]));

async function post(path) {
  const response = await globalThis.fetch(`http://127.0.0.1:${server.address().port}${path}`, { method: "POST" });
  return response.ok ? response.json() : response.status;
}

const book = (account, amount) => post(`/accounts/${account}/entries?amount=${amount}`);

test("concurrent withdrawals cannot overdraw an account", async () => {
  await using cluster = await startCluster();
  const account = randomUUID();
  assert.deepEqual(await book(account, 10), { balance: 10 });
  const results = await Promise.all([book(account, -7), book(account, -7)]);
  assert.deepEqual(new Set(results), new Set([{ balance: 3 }, 409]));
  assert.equal(await cluster.client().isLocked(`account/${account}`), false);
});

test("the report of a day is written once", async () => {
  await using cluster = await startCluster();
  assert.deepEqual(await post("/reports/2026-03-01"), { ran: true });
  assert.deepEqual(await post("/reports/2026-03-01"), { ran: false });
  assert.equal((await cluster.client().runs("report")).length, 1);
});

test("a booking waits through an outage", async () => {
  await using cluster = await startCluster();
  const account = randomUUID();
  await book(account, 1);
  await cluster.interrupt();
  const booking = book(account, 1);
  await once(server, "request");
  await cluster.resume();
  assert.deepEqual(await booking, { balance: 2 });
});
