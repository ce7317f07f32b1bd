// `follow` and `observe` show the present state, and leave nothing behind.

import assert from "node:assert/strict";
import { once } from "node:events";
import { test } from "node:test";

import { clientOf, gate, mock, program, READ } from "./support.mjs";

const START = `import { Client } from "palisade-client"; const client = new Client();`;
const VIEWS = {
  follow: { fields: { space: "lasting", what: "put" }, valueOf: (state) => state.get("k") },
  observe: { fields: { space: "lock", what: "proclaimed" }, valueOf: (leader) => leader?.value },
};

const event = (type, id, fields) => `event: ${type}\nid: ${id}\ndata: ${JSON.stringify(fields)}\n\n`;

/** A proxy whose first watch lists nothing, and then stays open. Later watches get no response. */
async function streaming(t, routes) {
  const stream = gate();
  const watch = (_, response) => {
    if (proxy.bodies("watch").length > 1) return;
    response.writeHead(200, { "content-type": "text/event-stream" });
    response.write(event("listing", "", { why: "asked" }) + event("listed", "0", {}));
    stream.open({ response, closed: once(response, "close") });
  };
  const proxy = await mock(t, { watch, ...routes });
  return { proxy, stream };
}

for (const [name, { fields, valueOf }] of Object.entries(VIEWS)) {
  test(`a slow reader gets the newest state: ${name}`, async (t) => {
    const { proxy, stream } = await streaming(t);
    const states = clientOf(t, proxy.url)[name]("k");
    assert.equal(valueOf((await states.next()).value), undefined);
    const { response } = await stream;
    const padding = "x".repeat(1000);
    for (let n = 1; n <= 1000; n++) response.write(event("change", n, { ...fields, key: "k", value: `${n}`, padding }));
    // The client reconnects only after it has read everything.
    response.end();
    await proxy.until("watch", 2);
    assert.equal(valueOf((await states.next()).value), "1000");
  });

  test(`a view closes its connection at a break, an abort and a close: ${name}`, async (t) => {
    for (const end of [
      async (states) => assert.ok((await states.return()).done),
      (states, stop) => (stop.abort(), assert.rejects(states.next(), { name: "AbortError" })),
      async (states, stop, client) => (await client.close(), assert.ok((await states.next()).done)),
    ]) {
      const [{ proxy, stream }, stop] = [await streaming(t), new AbortController()];
      const client = clientOf(t, proxy.url);
      const states = client[name]("k", { signal: stop.signal });
      await states.next();
      await end(states, stop, client);
      await (await stream).closed;
    }
  });

  test(`a view that nobody awaits does not keep a program alive: ${name}`, async (t) => {
    const source = `${START} globalThis.states = client.${name}("k"); console.log((await states.next()).done);`;
    assert.equal(await program(source, { PALISADE_URL: (await streaming(t)).proxy.url }), "false");
  });

  test(`a view that is dropped closes its connection: ${name}`, async (t) => {
    let item;
    const { proxy, stream } = await streaming(t, { "keys/get": () => ({ ...READ, item }) });
    const source = `${START} await (() => client.${name}("k", { signal: new AbortController().signal }).next())();
      (await import("node:v8")).setFlagsFromString("--expose-gc");
      const gc = (await import("node:vm")).runInNewContext("gc");
      do gc(); while (!(await client.get("closed"))); console.log("closed");`;
    void stream.then(({ closed }) => closed).then(() => (item = { key: "closed" }));
    assert.equal(await program(source, { PALISADE_URL: proxy.url }), "closed");
  });
}

test("a state that was read does not change", async (t) => {
  const { proxy, stream } = await streaming(t);
  const states = clientOf(t, proxy.url).follow("k");
  const { value: first } = await states.next();
  (await stream).response.write(event("change", 1, { ...VIEWS.follow.fields, key: "k", value: "v" }));
  assert.deepEqual([(await states.next()).value.size, first.size], [1, 0]);
});
