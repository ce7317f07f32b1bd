// A client checks that its addresses are one cluster before it uses any.

import assert from "node:assert/strict";
import { test } from "node:test";

import { ADVISORY, clientOf, gate, mock, silent, times } from "./support.mjs";

const [OURS, THEIRS] = ["0123456789abcdef", "fedcba9876543210"];

const proxy = (t, answer) => mock(t, { "cluster/id": answer });
const urlOf = (servers) => servers.map(({ url }) => url).join(",");

test("two clusters fail every kind of call before anything is sent, until they agree", async (t) => {
  let cluster = THEIRS;
  const servers = [await proxy(t, () => ({ cluster: OURS })), await proxy(t, () => ({ cluster }))];
  const client = clientOf(t, { url: urlOf(servers) });
  const words = [OURS, THEIRS, "PALISADE_CLUSTER_ID", ...servers.map(({ url }) => url)];
  for (const call of [
    () => client.lock("k", ADVISORY),
    () => client.list(),
    () => client.lead("k", { value: "v" }, assert.fail),
    () => client.once("k", { schedule: "* * * * *", zone: "UTC" }, assert.fail),
    () => client.watch({ key: "k" }).next(),
    () => client.follow("").next(),
    () => client.observe("k").next(),
  ]) {
    const isMixed = ({ code, message }) => code === "misconfigured" && words.every((word) => message.includes(word));
    await assert.rejects(call, isMixed);
  }
  assert.deepEqual(new Set(servers.flatMap(({ seen }) => seen.map(({ path }) => path))), new Set(["cluster/id"]));
  cluster = OURS;
  await client.get("k");
});

test("a check without an answer reports the refusal, and decides nothing", async (t) => {
  let refusal = { status: 401, code: "unauthenticated" };
  const servers = await Promise.all([OURS, THEIRS].map((cluster) => proxy(t, () => refusal ?? { cluster })));
  const client = clientOf(t, { url: urlOf(servers) });
  await assert.rejects(client.get("k"), { code: "unauthenticated" });
  refusal = undefined;
  await assert.rejects(client.get("k"), { code: "misconfigured" });
});

test("callers share a check that outlives an aborted one", async (t) => {
  const [answer, abort] = [gate(), new globalThis.AbortController()];
  const servers = [await proxy(t, () => answer), await proxy(t, () => answer)];
  const client = clientOf(t, { url: urlOf(servers) });
  const first = client.get("k", { signal: abort.signal });
  const others = times(300, (n) => client.get(`${n}`));
  await servers[1].until("cluster/id", 1);
  abort.abort();
  await assert.rejects(first, { name: "AbortError" });
  answer.open({ cluster: OURS });
  await Promise.all(others);
  assert.deepEqual(
    servers.map((server) => server.bodies("cluster/id").length),
    [1, 1],
  );
});

test("a close ends a call that waits for the check", async (t) => {
  const servers = [await proxy(t, silent), await proxy(t, silent)];
  const client = clientOf(t, { url: urlOf(servers) });
  const ended = assert.rejects(client.lock("k", ADVISORY), { code: "closed" });
  await servers[1].until("cluster/id", 1);
  await Promise.all([client.close(), ended]);
});
