import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";

import { Client } from "palisade-client";

import { parseUrls, resolveSettings } from "../dist/settings.js";
import { ADVISORY, clientOf, folder, mock } from "./support.mjs";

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
});

test("what is no URL is refused with the forms that are", () => {
  for (const url of [
    "ftp://a:1",
    "a:port",
    "a:1 b:2",
    "http://a:1/v1",
    "unix:p.sock",
    "/run/p.sock",
    "http://",
    " , ",
  ]) {
    assert.throws(() => new Client(url), { code: "misconfigured", message: /http:\/\/HOST:PORT/ }, url);
  }
  assert.throws(
    () => new Client("https://me:hush@a:1"),
    ({ message }) => !message.includes("hush"),
  );
});

test("a token goes only over TLS, to loopback or into a Unix socket", () => {
  new Client({ url: "https://a:1,localhost:1,127.0.0.2:1,[::1]:1,unix:/p", token: "t" });
  for (const url of ["a.invalid:1", "localhost:1,127.0.0.1.invalid:1", "192.0.2.1:1"]) {
    assert.throws(() => new Client({ url, token: "t" }), /in the clear/);
  }
});

test("the token's file is read as editors save it, and again when it changes", async (t) => {
  const [proxy, tokenFile] = [await mock(t), join(folder(t), "token")];
  assert.throws(() => new Client({ url: proxy.url, tokenFile }), /cannot read the token/);
  writeFileSync(tokenFile, "first");
  const client = clientOf(t, { url: proxy.url, tokenFile });
  for (const [saved, sent] of [
    ["\ufeffone\r\n", "one"],
    ["", "one"],
    ["a\nb: c", "one"],
    ["two\n", "two"],
    [Buffer.from("\ufeffthree\r\n", "utf16le"), "three"],
  ]) {
    writeFileSync(tokenFile, saved);
    await client.get("k");
    assert.equal(proxy.seen.at(-1).headers.authorization, `Bearer ${sent}`);
  }
});

test("the authorities are read as editors save and join them", (t) => {
  const [pem, authorities] = ["-----BEGIN CERTIFICATE-----\n", join(folder(t), "ca.crt")];
  for (const encoding of ["utf8", "utf16le"]) {
    writeFileSync(authorities, `\ufeff${pem}`.repeat(2), encoding);
    assert.equal(resolveSettings({ authorities }).authorities, pem.repeat(2));
  }
});

test("a wrong argument is refused before anything is sent", async (t) => {
  const proxy = await mock(t);
  const client = clientOf(t, proxy.url);
  assert.throws(() => new Client({ ttl: 5 }), /no option ttl, only url, ttlMs/);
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
  assert.deepEqual(proxy.seen, []);
});
