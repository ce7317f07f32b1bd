// No work starts on a lease that is over, or nearly over.

import assert from "node:assert/strict";
import { test } from "node:test";

import { ADVISORY, clientOf, mock, recorder, suspend, SUSPENDS } from "./support.mjs";

test("a session whose opening response was very late is used only after a renewal", SUSPENDS, async (t) => {
  let renewals = 0;
  const proxy = await mock(t, {
    "sessions/open": ({ secret, ttl_ms }) => (suspend(500), { session: `0-1.${secret}`, session_id: "0-1", ttl_ms }),
    "sessions/renew": () => (++renewals < 3 ? { status: 503, code: "unavailable" } : { lost_tickets: [] }),
  });
  const lock = await clientOf(t, { url: proxy.url, ttlMs: 600_000 }).lock("k", ADVISORY);
  assert.ok(lock.remainingMs > 200_000);
});

test("a callback does not start if another task has used up the lease since the grant", SUSPENDS, async (t) => {
  const client = clientOf(t, { url: (await mock(t)).url, logger: recorder() });
  const options = { ...ADVISORY, holder: client.holder() };
  await client.lockAll(["a", "b"], options);
  const calls = [client.lock("a", options, () => suspend(60)), client.lock("b", options, () => assert.fail())];
  await Promise.all(calls.map((call) => assert.rejects(call, { reason: "deadline_passed" })));
});

test("a lapsed session keeps only open and quarantined locks", SUSPENDS, async (t) => {
  const proxy = await mock(t);
  const client = clientOf(t, { url: proxy.url, logger: recorder() });
  const options = { ...ADVISORY, holder: client.holder() };
  const [outer, inner] = [await client.lock("open", options), await client.lock("open", options)];
  const quarantined = await client.lock("quarantined", { ...ADVISORY, quarantine: true });
  const ended = await client.lock("ended", ADVISORY);
  suspend(60);
  for (const lock of [inner, quarantined, ended]) await assert.rejects(lock.release(), { reason: "deadline_passed" });
  await proxy.until("release", 1);
  await assert.rejects(outer.release());
  await proxy.until("release", 2);
  assert.deepEqual(proxy.bodies("release").map(({ ticket }) => ticket), [3, 1]);
});

test("a release outlasts the lease", SUSPENDS, async (t) => {
  const proxy = await mock(t, { release: () => ({ status: 503, code: "unavailable" }) });
  const client = clientOf(t, { url: proxy.url, logger: recorder() });
  const [open, ended] = [await client.lock("open", ADVISORY), await client.lock("ended", ADVISORY)];
  const released = ended.release();
  await proxy.until("release", 1);
  suspend(60);
  assert.ok(!open.valid);
  await released;
  await proxy.until("release", proxy.bodies("release").length + 2);
});
