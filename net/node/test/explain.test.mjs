// Which waits the client explains when it does not know the callers of all its grants.

import assert from "node:assert/strict";
import { test } from "node:test";

import { ADVISORY, clientOf, granted, mock, queued, silent } from "./support.mjs";

test("beside an untracked grant, only the waits of callers with tracked grants are explained", async (t) => {
  const acquire = (body) =>
    body.key.startsWith("busy") ? queued(body) : { ...granted(body), fence: `${body.key}@1/1` };
  const proxy = await mock(t, { "locks/acquire": acquire, "elections/campaign": queued, wait: silent });
  const client = clientOf(t, { url: proxy.url, ttlMs: 3_600_000 });
  const explained = () => proxy.bodies("waits/explain").map(({ key, holding }) => [key, holding]);
  await client.lock("handle", ADVISORY);
  const nested = () => Promise.all([client.elect("busy/election"), client.lock("busy/nested", ADVISORY)]);
  void Promise.allSettled([
    client.lock("busy/unknown", ADVISORY),
    client.lock("outer", { ...ADVISORY, reentrant: true }, nested),
  ]);
  await proxy.until("waits/explain", 1);
  void Promise.allSettled([client.lockAll(["a", "busy/all"], ADVISORY)]);
  await proxy.until("waits/explain", 2);
  assert.deepEqual(explained(), [
    ["busy/nested", ["outer@1/1"]],
    ["busy/all", ["a@1/1"]],
  ]);
});
