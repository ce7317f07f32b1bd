import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { chmodSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import process from "node:process";
import { test } from "node:test";
import { rootCertificates } from "node:tls";

import { Client } from "palisade-client";

import { parseUrls, resolveSettings } from "../dist/settings.js";
import { ADVISORY, clientOf, folder, mock, recorder, run } from "./support.mjs";

test("URLs are taken as people type them", () => {
  const typed = " a:1 , HTTP://B:2/,,https://c ,[::1]:4, unix:/run/p.sock/,unix:///run/my p.sock\n";
  assert.deepEqual(
    parseUrls(typed).map(({ tls, address }) => [tls, ...Object.values(address)]),
    [
      [false, "a", 1],
      [false, "b", 2],
      [true, "c", 443],
      [false, "::1", 4],
      [false, "/run/p.sock"],
      [false, "/run/my p.sock"],
    ],
  );
  assert.deepEqual(parseUrls(["a:1,b:2", "c:3"]), parseUrls("a:1,b:2,c:3"));
  assert.equal(parseUrls("a:1/prod/eu/")[0].prefix, "/prod/eu");
});

test("what is no URL is refused with the forms that are", () => {
  for (const url of [
    "ftp://a:1",
    "a:port",
    "a:1 b:2",
    "http://a:1/?v=1",
    "unix:p.sock",
    "/run/p.sock",
    "http://",
  ]) {
    assert.throws(() => new Client(url), { code: "misconfigured", message: /http:\/\/HOST:PORT/ }, url);
  }
  assert.throws(() => new Client(" , "), { code: "misconfigured", message: /list of URLs is empty.*http:\/\// });
  assert.throws(
    () => new Client("https://me:hush@a:1"),
    ({ message }) => !message.includes("hush"),
  );
});

test("a token goes only over TLS, to loopback or into a Unix socket", () => {
  new Client({ url: "https://a:1,localhost:1,127.0.0.2:1,[::1]:1,unix:/p", token: "t" });
  for (const url of ["a.invalid:1", "localhost:1,127.0.0.1.invalid:1", "192.0.2.1:1"]) {
    assert.throws(() => new Client({ url, token: "t" }), /unencrypted/);
  }
});

test("the token's file is read as editors save it, and again when it changes", async (t) => {
  const [proxy, tokenFile] = [await mock(t), join(folder(t), "token")];
  assert.throws(() => new Client({ url: proxy.url, tokenFile }), /cannot read the token file .*token: ENOENT/);
  assert.throws(() => new Client({ authorities: folder(t) }), /the CA file .*palisade-.* not a regular file/);
  writeFileSync(tokenFile, "first", { mode: 0o600 });
  const client = clientOf(t, { url: proxy.url, tokenFile, logger: recorder() });
  for (const [saved, sent] of [
    ["\ufeffone\r\n", "one"],
    ["", "one"],
    ["a\nb: c", "one"],
    ["two\n", "two"],
    [Buffer.from("\ufeffthree\r\n", "utf16le"), "two"],
  ]) {
    writeFileSync(tokenFile, saved);
    await client.get("k");
    assert.equal(proxy.seen.at(-1).headers.authorization, `Bearer ${sent}`);
  }
});

test("a file that is not UTF-8 is refused with the cause", (t) => {
  const path = join(folder(t), "saved");
  for (const saved of ["\xff\xfet\0", "\xfe\xff\0t", "t\0", "\xe9"]) {
    writeFileSync(path, saved, { encoding: "latin1", mode: 0o600 });
    for (const setting of ["tokenFile", "authorities"]) {
      assert.throws(() => new Client({ [setting]: path }), /saved: the file is not UTF-8 text.*save the file as UTF-8/);
    }
  }
});

test("the CAs are read as editors save and join them, and the last good ones stay", (t) => {
  const [path, logger, [first, second]] = [join(folder(t), "ca.crt"), recorder(), rootCertificates];
  writeFileSync(path, "no PEM");
  assert.throws(() => new Client({ authorities: path }), /has no valid certificate/);
  writeFileSync(path, `\ufeff${first}\n\ufeff${second}`);
  const { authorities } = resolveSettings({ authorities: path, logger });
  const trusted = authorities.read();
  for (const spoiled of ["", `${second}\n${first.slice(0, 99)}`]) {
    writeFileSync(path, spoiled);
    assert.equal(authorities.read(), trusted);
  }
  writeFileSync(path, `\ufeff${second}`);
  assert.notEqual(authorities.read(), trusted);
  assert.equal(logger.lines.warn.length, 1);

  new Client({ url: "a.invalid:1", authorities: path, logger });
  assert.match(logger.lines.warn[1], /a.invalid:1 is not encrypted/);
});

test("a pipe is read once, and gives its token to every client", async (t) => {
  const [proxy, tokenFile] = [await mock(t), join(folder(t), "token")];
  await run("mkfifo", [tokenFile]);
  const client = () => clientOf(t, { url: proxy.url, tokenFile, logger: recorder() });
  const written = run("sh", ["-c", 'echo piped >"$0"', tokenFile]);
  await Promise.all([client().get("k"), client().get("k"), written]);
  assert.deepEqual(
    proxy.seen.map(({ headers }) => headers.authorization),
    ["Bearer piped", "Bearer piped"],
  );
});

test("a token file that other users can access is refused", (t) => {
  const tokenFile = join(folder(t), "token");
  writeFileSync(tokenFile, "hush");
  for (const mode of [0o600, 0o400, 0o444]) {
    chmodSync(tokenFile, mode);
    assert.equal(resolveSettings({ tokenFile }).token.read(), "hush");
  }
  for (const mode of [0o644, 0o604, 0o620, 0o466]) {
    chmodSync(tokenFile, mode);
    assert.throws(() => new Client({ tokenFile }), { code: "misconfigured", message: /other users can.*chmod 600/ });
  }
  t.after(() => delete process.env.PALISADE_OPEN_SECRETS);
  process.env.PALISADE_OPEN_SECRETS = "yes";
  assert.equal(resolveSettings({ tokenFile }).token.read(), "hush");
});

test("a running client keeps its token while the new file is exposed", (t) => {
  const [tokenFile, logger] = [join(folder(t), "token"), recorder()];
  writeFileSync(tokenFile, "first", { mode: 0o600 });
  const { token } = resolveSettings({ tokenFile, logger });
  chmodSync(tokenFile, 0o644);
  writeFileSync(tokenFile, "second");
  assert.deepEqual([token.read(), token.read()], ["first", "first"]);
  assert.equal(logger.lines.warn.length, 1);
  assert.match(logger.lines.warn[0], /chmod 600/);
  chmodSync(tokenFile, 0o600);
  assert.equal(token.read(), "second");
});

test("PALISADE_ENDPOINTS without a URL is refused", (t) => {
  const { env } = process;
  t.after(() => (process.env = env));
  for (const nodes of ["", " "]) {
    process.env = { PALISADE_ENDPOINTS: nodes };
    assert.equal(resolveSettings({}).endpoints[0].url, "http://127.0.0.1:7701");
  }
  for (const nodes of ["a.invalid:7400", "127.0.0.1:7401", "?"]) {
    process.env = { PALISADE_ENDPOINTS: nodes, PALISADE_URL: " " };
    assert.throws(() => new Client(), { code: "misconfigured", message: /this library needs PALISADE_URL/ });
    assert.equal(resolveSettings({ url: "a.invalid:1" }).endpoints[0].url, "http://a.invalid:1");
  }
});

test("a cluster ID has one of three forms", () => {
  const [id, format] = ["0123456789ABCDEF", "f".repeat(32)];
  for (const pin of [id, format, `${format}-${id}`]) {
    assert.equal(resolveSettings({ clusterId: ` ${pin}\n` }).pin, pin.toLowerCase());
  }
  assert.equal(resolveSettings({ clusterId: "" }).pin, undefined);
  for (const clusterId of ["prod", `${id}0`, `${id}-${id}`]) {
    assert.throws(() => new Client({ clusterId }), { code: "misconfigured", message: /palisade status/ });
  }
});

test("a wrong argument is refused before anything is sent", async (t) => {
  const proxy = await mock(t);
  const client = clientOf(t, proxy.url);
  assert.throws(() => new Client({ ttl: 5 }), /unknown option ttl; hint: the valid options are url, ttlMs/);
  for (const closeGraceMs of [-1, NaN, "5"]) assert.throws(() => new Client({ closeGraceMs }), /closeGraceMs/);
  assert.throws(() => new Client({ ttlMs: 30 }), /milliseconds/);
  assert.throws(() => new Client({ url: proxy.url, tied: true }), /unix:/);
  await assert.rejects(client.lock("k"), /resource/);
  await assert.rejects(client.lock("k", { resource: "r", advisory: true }), /either/);
  await assert.rejects(client.lock("k", { ...ADVISORY, timeout: 5 }), /timeoutMs/);
  await assert.rejects(client.lock("k", { ...ADVISORY, timeoutMs: NaN }), /timeoutMs/);
  await assert.rejects(
    client.elect("k", () => {}),
    /options/,
  );
  await assert.rejects(client.register("k", { port: 80 }), /JSON.stringify/);
  await assert.rejects(client.once("k", { slot: "day" }), /function/);
  assert.throws(() => new Client({ logger: { warn() {} } }), /debug, info, warn, error/);
  assert.deepEqual(proxy.seen, []);
});
