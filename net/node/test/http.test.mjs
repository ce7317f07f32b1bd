// What the client needs of `node:http` and `node:https`.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import https from "node:https";
import net from "node:net";
import { join } from "node:path";
import { test } from "node:test";

import { ADVISORY, clientOf, folder, listen, mock, program, recorder, run } from "./support.mjs";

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
