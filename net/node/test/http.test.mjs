// What the client needs of `node:http` and `node:https`.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import http from "node:http";
import https from "node:https";
import net from "node:net";
import { join } from "node:path";
import { test } from "node:test";

import { ADVISORY, clientOf, folder, granted, listen, mock, program, recorder, restorable, run } from "./support.mjs";

test("a lone caller reuses one connection", async (t) => {
  const proxy = await mock(t);
  const client = clientOf(t, { url: proxy.url, ttlMs: 3_600_000 });
  for (let n = 0; n < 10; n++) await (await client.lock("k", ADVISORY)).release();
  const calls = proxy.seen.filter(({ path }) => !path.startsWith("sessions/"));
  assert.equal(new Set(calls.map(({ socket }) => socket)).size, 1);
});

test("a server that does not speak HTTP is named as the cause", async (t) => {
  const url = await listen(t, net.createServer((socket) => socket.write("\x10 another protocol")));
  await assert.rejects(clientOf(t, { url, logger: recorder() }).get("k"), /does not speak HTTP/);
});

test("the variables for HTTP proxies are ignored", async (t) => {
  const [proxy, other] = [await mock(t), await mock(t)];
  const env = { PALISADE_URL: proxy.url, NODE_USE_ENV_PROXY: "1", http_proxy: other.url, no_proxy: "", NO_PROXY: "" };
  await program(`await new (await import("palisade-client")).Client().get("k");`, env);
  assert.deepEqual([proxy.seen.length, other.seen.length], [1, 0]);
});

test("a gate is trusted through an intermediate CA, but not by its common name", async (t) => {
  const cwd = folder(t);
  const issue = (name, issuer, extension) => {
    const key = `-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout ${name}.key`;
    const signer = issuer ? ` -CA ${issuer}.crt -CAkey ${issuer}.key` : "";
    const line = `req -x509 ${key} -subj /O=${name}/CN=localhost -addext ${extension} -out ${name}.crt${signer}`;
    return run("openssl", line.split(" "), { cwd });
  };
  await issue("root", undefined, "keyUsage=keyCertSign");
  await issue("issuing", "root", "keyUsage=keyCertSign");
  const client = clientOf(t, { url: (await mock(t)).url, authorities: join(cwd, "issuing.crt") });
  const takeOver = async (alternativeName) => {
    await issue("gate", "issuing", `subjectAltName=${alternativeName}`);
    const [cert, key] = ["gate.crt", "gate.key"].map((name) => readFileSync(join(cwd, name)));
    const url = await listen(t, https.createServer({ cert, key }, (_, response) => response.end()));
    return client.lock("k", { resource: "r", fenceAt: `https://localhost:${new URL(url).port}` }, () => "trusted");
  };
  assert.equal(await takeOver("DNS:localhost"), "trusted");
  await assert.rejects(takeOver("IP:127.0.0.1"), { code: "takeover_failed", message: /certificate/ });
});

test("every kind of request works under a tracer that adds its header to a copy of the headers", async (t) => {
  // OpenTelemetry wraps `request` in this way.
  const traced = (it) => (it.headers ? { ...it, headers: { ...it.headers, traceparent: "traced" } } : it);
  const { request } = http;
  t.mock.method(http, "request", (...given) => request(...given.map(traced)));
  const routes = {
    "sessions/tie": (_, response) => void response.write("{}\n"),
    "jobs/slot": () => ({ slot: "s" }),
    "jobs/once": granted,
    watch: (_, response) =>
      void response.writeHead(200, { "content-type": "text/event-stream" }).write("event: listed\ndata: {}\n\n"),
  };
  // Only a Unix socket can have a tie.
  const proxy = await mock(t, routes, join(folder(t), "socket"));
  restorable(proxy);
  const gate = http.createServer((_, response) => response.end());
  const heads = new Map();
  for (const server of [proxy, gate]) server.on("request", ({ url, headers }) => heads.set(url, headers));

  const client = clientOf(t, { url: proxy.url, token: "secret", tied: true });
  await client.lock("k", { resource: "r", fenceAt: `${await listen(t, gate)}/gate` }, () => {});
  await Promise.all([client.get("a"), client.get("b")]);
  await client.once("nightly", { schedule: "@daily", zone: "UTC" }, () => {});
  await client.watch({ key: "k" }).next();
  await proxy.until("sessions/tie", 1);

  for (const path of ["sessions/open", "sessions/tie", "locks/acquire", "batch", "jobs/slot", "watch"]) {
    const { traceparent, authorization, host } = heads.get(`/v1/${path}`);
    assert.deepEqual([traceparent, authorization, host], ["traced", "Bearer secret", "localhost"], path);
  }
  assert.equal(heads.get("/v1/jobs/slot")["palisade-job"], "nightly");
  assert.equal(heads.get("/v1/watch")["palisade-cluster"], "a".repeat(16));
  assert.deepEqual([heads.get("/gate").traceparent, heads.get("/gate")["palisade-fence"]], ["traced", "k@1/1"]);
});
