// Quarantine is either sent or refused, and never ignored.

import assert from "node:assert/strict";
import { test } from "node:test";

import { ADVISORY, clientOf, mock } from "./support.mjs";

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
