// What the client logs, and at which level.

import assert from "node:assert/strict";
import { once } from "node:events";
import process from "node:process";
import { test } from "node:test";

import { ADVISORY, clientOf, mock, READ, recorder, suspend, SUSPENDS } from "./support.mjs";

const DOWN = { status: 503, code: "unavailable", detail: "no leader" };

test("a failover is information", async (t) => {
  const [logger, bad, good] = [recorder(), await mock(t, { "keys/get": () => DOWN }), await mock(t)];
  const client = clientOf(t, { url: [bad.url, good.url], logger });
  await Promise.all([client.get("a"), client.get("b")]);
  assert.deepEqual([logger.lines.info, logger.lines.warn], [[`failed over to ${good.url}`], []]);
});

test("an outage that endangers no lock is one line of information, however many calls and attempts fail", async (t) => {
  let failures = 0;
  const [logger, proxy] = [recorder(), await mock(t, { "keys/get": () => (failures-- > 0 ? DOWN : READ) })];
  const client = clientOf(t, { url: proxy.url, logger });
  for (const outages of [1, 2]) {
    failures = 12;
    await Promise.all(["a", "b", "c"].map((key) => client.get(key)));
    assert.equal(logger.lines.info.filter((line) => /, retrying: .*no leader/.test(line)).length, outages);
  }
  assert.deepEqual(logger.lines.warn, []);
});

test("calls that reach no address cause one warning until a call has succeeded", async (t) => {
  const proxy = await mock(t, { "keys/shard": (_, response) => void response.destroy() });
  const logger = recorder();
  const client = clientOf(t, { url: proxy.url, logger });
  for (const outages of [1, 2]) {
    await Promise.allSettled(["a", "b"].map((key) => client.lock(key, { ...ADVISORY, timeoutMs: 0 })));
    assert.equal(logger.lines.warn.length, outages);
    await client.get("k");
  }
  assert.match(logger.lines.warn[0], /^cannot reach the cluster .*127\.0\.0\.1/);
});

test("a lost session is one warning that names its keys, and an idle one ends quietly", SUSPENDS, async (t) => {
  const proxy = await mock(t, { "sessions/renew": () => DOWN });
  const [holder, idler] = [recorder(), recorder()];
  const [holding, idle] = [holder, idler].map((logger) => clientOf(t, { url: proxy.url, ttlMs: 600_000, logger }));
  const locks = [await holding.lock("a", ADVISORY), await holding.lock("b", ADVISORY)];
  await idle.lock("c", ADVISORY, () => {});
  suspend(300);
  while (holder.lines.warn.length === 0 || idler.lines.debug.length < 4) await once(proxy, "sessions/renew");
  suspend(300);
  await Promise.all([locks[0].ended(), idle.close()]);
  assert.deepEqual([holder.lines.warn.length, idler.lines.warn], [2, []]);
  assert.match(holder.lines.warn[1], /^lost a, b: .*no leader/);
  for (const { secret } of proxy.bodies("sessions/open")) assert.ok(!JSON.stringify(holder.lines).includes(secret));
});

test("a logger that throws keeps no holder from hearing of its loss", async (t) => {
  const proxy = await mock(t, { "sessions/renew": () => ({ lost_tickets: [1] }) });
  const logger = { ...recorder(), warn: () => assert.fail("the disk is full") };
  const lock = await clientOf(t, { url: proxy.url, ttlMs: 3000, logger }).lock("k", ADVISORY);
  const [[warning]] = await Promise.all([once(process, "warning"), lock.ended(), proxy.until("release", 1)]);
  assert.match(warning.message, /the disk is full.*lost k/);
});
