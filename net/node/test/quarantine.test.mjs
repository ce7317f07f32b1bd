// Quarantine is either sent or refused, and never ignored.

import assert from "node:assert/strict";
import { test } from "node:test";

import { ADVISORY, clientOf, mock, times } from "./support.mjs";

const QUARANTINE = { ...ADVISORY, quarantine: true };

test("quarantine is sent only when it is true, and is rejected where it cannot apply", async (t) => {
  const proxy = await mock(t);
  const client = clientOf(t, proxy.url);
  const holder = client.holder();
  await client.lock("with", QUARANTINE);
  await client.lock("without", { ...ADVISORY, quarantine: false, holder });
  for (const call of [
    () => client.lock("without", { ...QUARANTINE, holder }),
    () => client.lock("k", { ...QUARANTINE, maxHoldMs: 1000 }),
    () => client.lockAll(["k"], QUARANTINE),
    () => client.elect("k", { quarantine: true }),
    () => client.once("k", { slot: "v1", quarantine: true }, assert.fail),
  ]) {
    await assert.rejects(call, { name: "TypeError", message: /quarantine/ });
  }
  assert.deepEqual(proxy.bodies("locks/acquire").map(({ quarantine }) => quarantine), [true, undefined]);
});

test("an older proxy or cluster gives a clear error, alone and in a batch", async (t) => {
  for (const problem of [
    { status: 400, code: "bad_request", field: "quarantine", detail: "unknown field `quarantine`" },
    { status: 503, code: "not_yet" },
  ]) {
    const proxy = await mock(t, { "locks/acquire": () => problem });
    const client = clientOf(t, proxy.url);
    await Promise.all(times(20, (n) => assert.rejects(client.lock(`k${n}`, QUARANTINE), /quarantine.*upgrade/)));
    assert.ok(proxy.bodies("batch").length > 0);
  }
});
