// While a fixture runs, the application's own clients never reach the real cluster.

import assert from "node:assert/strict";
import { describe, test } from "node:test";

import { mock, program } from "./support.mjs";

const START = `import assert from "node:assert/strict";
  import { Client } from "palisade-client"; import { attach } from "palisade-client/testing";
  const { PALISADE_URL, FIRST, SECOND, OTHER } = process.env, ADVISORY = { advisory: true };`;

/** Runs a program with four proxies, and returns the proxies with the keys that were read or locked at each. */
async function play(t, source, env) {
  const names = ["PALISADE_URL", "FIRST", "SECOND", "OTHER"];
  const proxies = await Promise.all(names.map(() => mock(t)));
  const urls = Object.fromEntries(names.map((name, index) => [name, proxies[index].url]));
  await program(START + source, { ...urls, ...env });
  const keysAt = ({ seen }) => seen.filter(({ path }) => /get|acquire/.test(path)).map(({ body }) => body.key);
  return Object.assign(proxies, { keys: proxies.map((proxy) => keysAt(proxy).join(" ")) });
}

describe("under a fixture", { concurrency: 2 }, () => {
  test("only a client that a test creates with another address keeps its address", async (t) => {
    const source = `const early = new Client(OTHER), bound = early.get.bind(early);
      const [first, second] = [attach(FIRST), attach(SECOND)];
      await bound("early");
      await new Client().get("bare");
      await new Client(PALISADE_URL + "/").get("named");
      await new Client([OTHER, PALISADE_URL]).get("listed");
      await new Client(OTHER).get("other");
      await new Client(new URL(OTHER)).get("object");
      await new Client(FIRST).get("first");
      await first.client().get("own");`;
    assert.deepEqual((await play(t, source)).keys, ["", "first own", "early bare named listed", "other object"]);
  });

  test("a used client moves to the newest fixture and back, and keeps what it holds", async (t) => {
    const source = `const client = new Client(), holder = client.holder();
      const locked = client.locked((key) => key, { ...ADVISORY, holder: () => holder }, () => {});
      const held = await client.lock("held", ADVISORY);
      const first = attach(FIRST);
      await locked("a");
      const second = attach(SECOND);
      await locked("b");
      const left = await client.lock("left", ADVISORY);
      await second.stop();
      await locked("c");
      await first.stop();
      await locked("d");
      assert.deepEqual([held.valid, left.valid], [true, false]);`;
    assert.deepEqual((await play(t, source)).keys, ["held d", "a c", "b left", ""]);
  });

  test("no method reaches the real cluster", async (t) => {
    const source = `const quiet = { debug() {}, info() {}, warn() {}, error() {} };
      const client = new Client({ logger: quiet, closeGraceMs: 0 }), fixture = attach(FIRST), work = () => {};
      const calls = [
        client.lockAll(["k"], ADVISORY, work), client.elect("k", {}, work), client.lead("k", {}, work),
        client.share("k", { of: 1, ...ADVISORY }, work), client.once("k", { slot: "s" }, work),
        client.register("k", "v"), client.update("k", () => ""), client.list(), client.runs("k"),
        client.watch({ key: "k" }).next(), client.follow("k").next(), client.observe("k").next(),
      ];
      const all = Promise.allSettled(calls);
      await client.set("k", "v");
      await fixture.stop();
      await all;`;
    assert.deepEqual((await play(t, source))[0].seen, []);
  });

  test("a client has the fixture's credentials, and its own other options", async (t) => {
    const source = `const client = new Client({ token: "real", clusterId: "a".repeat(16), owner: "app", ttlMs: 7000 });
      attach(FIRST, { token: "test", ttlMs: 9000 });
      await client.lock("k", ADVISORY);`;
    const { headers, body } = (await play(t, source))[1].seen.find(({ path }) => path === "sessions/open");
    const seen = [headers.authorization, headers["palisade-cluster"], body.owner, body.ttl_ms];
    assert.deepEqual(seen, ["Bearer test", undefined, "app", 7000]);
  });

  test("a client with unusable settings works, and fails after the test", async (t) => {
    const source = `const fixture = attach(FIRST), client = new Client();
      await client.get("k");
      await fixture.stop();
      await assert.rejects(client.get("late"), /needs PALISADE_URL/);
      await assert.rejects(client.lock("late", ADVISORY), /needs PALISADE_URL/);
      await client.close();`;
    const { keys } = await play(t, source, { PALISADE_URL: "", PALISADE_ENDPOINTS: "a.invalid:1" });
    assert.deepEqual(keys, ["", "k", "", ""]);
  });

  test("the client of another copy of the library is redirected too", async (t) => {
    const source = `const { Client: Copy } = await import("./net/node/dist/cjs/import.mjs");
      assert.notEqual(Copy, Client);
      attach(FIRST);
      await new Copy().get("k");`;
    assert.deepEqual((await play(t, source)).keys, ["", "k", "", ""]);
  });
});
