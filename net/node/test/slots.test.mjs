import assert from "node:assert/strict";
import process from "node:process";
import { test } from "node:test";

import { resolveSlot } from "../dist/slots.js";
import { clientOf, CLUSTER, fresh, mock } from "./support.mjs";

test("the cluster's refusal of a slot's name reaches the caller", CLUSTER, async (t) => {
  const client = clientOf(t);
  for (const slot of ["", "daily", "${date}"]) {
    const isAboutSlot = ({ code, problem }) => code === "bad_request" && problem.field === "slot";
    await assert.rejects(client.once(fresh(), { slot }, assert.fail), isAboutSlot);
  }
  await assert.rejects(client.once(fresh(), {}, assert.fail), TypeError);
});

test("periods follow the local calendar", () => {
  const [newYear, endOfSummer] = [1_798_758_000, 1_792_890_000];
  for (const [zone, period, seconds, slot] of [
    ["Europe/Berlin", "day", newYear - 1, "2026-12-31"],
    ["Europe/Berlin", "day", newYear, "2027-01-01"],
    ["Europe/Berlin", "week", newYear, "2026-W53"],
    ["Europe/Berlin", "week", newYear + 3 * 86_400 - 1, "2026-W53"],
    ["Europe/Berlin", "week", newYear + 3 * 86_400, "2027-W01"],
    ["Europe/Berlin", "week", newYear - 368 * 86_400, "2026-W01"],
    ["Europe/Berlin", "hour", endOfSummer - 1, "2026-10-25T02+0200"],
    ["Europe/Berlin", "hour", endOfSummer, "2026-10-25T02+0100"],
    ["America/St_Johns", "hour", newYear, "2026-12-31T19-0330"],
    ["UTC", "hour", newYear, "2026-12-31T23+0000"],
  ]) {
    process.env.TZ = zone;
    assert.equal(resolveSlot(period, new Date(seconds * 1000)), slot);
  }
});

test("a zone that cannot be loaded is not taken for UTC", () => {
  for (const zone of ["Europe/Berln", "/no/such/file", "CET-1CEST,M3.5.0,M10.5.0/3"]) {
    process.env.TZ = zone;
    assert.throws(() => resolveSlot("day", new Date()), /cannot load/, zone);
  }
  for (const zone of ["UTC0", ":/etc/localtime", ":Asia/Tokyo"]) {
    process.env.TZ = zone;
    assert.match(resolveSlot("week", new Date()), /-W/);
  }
});

test("each request for a slot goes alone and names its job", async (t) => {
  const proxy = await mock(t, {
    "jobs/slot": () => ({ slot: "s" }),
    "jobs/once": () => ({ status: 400, code: "bad_request" }),
  });
  const client = clientOf(t, proxy.url);
  const keys = ["nightly", "a/é😀 +%\r\n", "k".repeat(512), "", "\ud800", "é".repeat(257)];
  const runs = keys.map((key) => client.once(key, { schedule: "@daily", zone: "UTC" }, assert.fail));
  await Promise.all(runs.map((run) => assert.rejects(run, { code: "bad_request" })));
  const named = proxy.seen.filter(({ headers }) => "palisade-job" in headers);
  assert.deepEqual(named.map(({ path, headers }) => `${path} ${headers["palisade-job"]}`).sort(), [
    "jobs/slot a%2F%C3%A9%F0%9F%98%80%20%2B%25%0D%0A",
    `jobs/slot ${"k".repeat(512)}`,
    "jobs/slot nightly",
  ]);
});
