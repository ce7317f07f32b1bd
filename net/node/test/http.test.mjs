// What the client's own HTTP needs of a runtime's sockets.

import assert from "node:assert/strict";
import net from "node:net";
import { test } from "node:test";

import { clientOf, mock } from "./support.mjs";

test("a socket may read into a buffer of its own, as in Bun", async (t) => {
  const { connect } = net;
  const buffer = new Uint8Array(100).subarray(7);
  const dial = t.mock.method(net, "connect", (given) => connect({ ...given, onread: { ...given.onread, buffer } }));
  assert.equal(await clientOf(t, (await mock(t)).url).set("k", "v"), 9n);
  assert.ok(dial.mock.callCount() > 0);
});
