import assert from "node:assert/strict";
import { test } from "node:test";
import { clearInterval, setInterval } from "node:timers";

import { Names } from "../dist/names.js";

test("a late answer is used, and serves while DNS hangs or fails", async (t) => {
  // The head start is no reason for a process to live on.
  const alive = setInterval(() => {}, 1000);
  t.after(() => clearInterval(alive));
  const asked = [];
  const names = new Names(() => new Promise((resolve, reject) => asked.push({ resolve, reject })));
  const lookUp = () => new Promise((resolve) => names.lookup("proxy", {}, (error, at) => resolve(error?.message ?? at)));

  let answer = lookUp();
  assert.ok(names.isAwaited("proxy"));
  asked.pop().reject(new Error("no server"));
  assert.equal(await answer, "DNS gives no address: no server");
  answer = Promise.all([lookUp(), lookUp()]);
  assert.equal(asked.length, 1);
  asked.pop().resolve([{ address: "10.0.0.1", family: 4 }]);
  assert.deepEqual(await answer, ["10.0.0.1", "10.0.0.1"]);
  assert.equal(await lookUp(), "10.0.0.1");
  asked.pop().reject(new Error("no server"));
  assert.equal(await lookUp(), "10.0.0.1");
});
