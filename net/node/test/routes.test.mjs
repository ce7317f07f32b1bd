import assert from "node:assert/strict";
import dns from "node:dns";
import { test } from "node:test";

import { ADVISORY, clientOf, mock, READ, recorder } from "./support.mjs";

test("each address of a name is a route, and the last addresses serve while DNS fails or hangs", async (t) => {
  // Each request then needs a new connection, which asks DNS.
  const closing = (_, response) => response.setHeader("connection", "close") && READ;
  const { port } = new URL((await mock(t, { "keys/get": closing })).url);
  const answers = [
    () => Promise.reject(new Error("no server")),
    // The mock does not listen at the first of these.
    () => Promise.resolve([{ address: "::1" }, { address: "127.0.0.1" }]),
    () => Promise.reject(new Error("no server")),
    () => Promise.resolve([]),
    () => new Promise(() => {}),
  ];
  t.mock.method(dns.promises, "lookup", () => answers.shift()());
  const client = clientOf(t, `proxy.invalid:${port}`);
  for (let n = 0; n < 5; n++) await client.get("k");
  assert.deepEqual(answers, []);
});

test("a name that DNS does not know is named as the cause", async (t) => {
  t.mock.method(dns.promises, "lookup", () => Promise.reject(new Error("no such name")));
  const lock = clientOf(t, { url: "proxy.invalid:1", logger: recorder() }).lock("k", { ...ADVISORY, timeoutMs: 0 });
  await assert.rejects(lock, { code: "unavailable", message: /cannot resolve the host name: no such name/ });
});
