// Options and environment, as people type them.

import { readFileSync } from "node:fs";
import { isIPv4 } from "node:net";
import { hostname } from "node:os";

import { misconfigured } from "./errors.js";
import type { ClientOptions } from "./types.js";

const DEV_URLS = "127.0.0.1:7701,127.0.0.1:7702,127.0.0.1:7703";

export interface Endpoint {
  url: string;
  tls: boolean;
  address: { socketPath: string } | { host: string; port: number };
}

export interface Settings {
  endpoints: Endpoint[];
  ttlMs: number;
  owner: string;
  tied: boolean;
  token?: () => string;
  authorities?: string;
}

/** JavaScript has no compiler to find `timeout` for `timeoutMs`, which would wait for ever. */
export function checkOptions(options: object, ...known: string[]): void {
  if (typeof options !== "object" || options === null) {
    throw new TypeError(`the options must be an object, with any of ${known.join(", ")}`);
  }
  const unknown = Object.keys(options).find((name) => !known.includes(name));
  if (unknown !== undefined) throw new TypeError(`there is no option ${unknown}, only ${known.join(", ")}`);
}

export function resolveSettings(options: ClientOptions): Settings {
  checkOptions(options, "url", "ttlMs", "owner", "tied", "token", "tokenFile", "authorities");
  const { ttlMs = 30_000, owner = `${hostname()}:${process.pid}`, tied = false } = options;
  if (!Number.isInteger(ttlMs) || ttlMs < 500 || ttlMs > 3_600_000) {
    throw new TypeError(`ttlMs must be a whole number of milliseconds from 500 to 3600000, not ${ttlMs}`);
  }
  const endpoints = parseUrls(options.url ?? variable("PALISADE_URL") ?? DEV_URLS);
  if (tied && !endpoints.some(isUnix)) {
    throw misconfigured("`tied` needs the Unix socket of a proxy on this host: give a URL such as unix:/PATH");
  }
  const token = tokenSource(options);
  const exposed = token && endpoints.find((endpoint) => !isPrivate(endpoint));
  if (exposed) throw misconfigured(`${exposed.url} would carry the token in the clear: use https`);
  const path = options.authorities ?? variable("PALISADE_AUTHORITIES");
  const authorities = path === undefined ? undefined : readAuthorities(path);
  return { endpoints, ttlMs, owner, tied, token, authorities };
}

function variable(name: string): string | undefined {
  return process.env[name]?.trim() || undefined;
}

export function parseUrls(given: string | readonly string[]): Endpoint[] {
  const urls = [given].flat().flatMap((list) => String(list).split(","));
  const endpoints = urls
    .map((url) => url.trim())
    .filter(Boolean)
    .map(parseUrl);
  if (endpoints.length === 0) throw misconfigured("the list of URLs is empty: give one such as http://HOST:PORT");
  return endpoints;
}

function parseUrl(given: string): Endpoint {
  const socketPath = /^unix:(?:\/\/(?=\/))?(\/.*[^/])\/*$/i.exec(given)?.[1];
  if (socketPath) return { url: `unix:${socketPath}`, tls: false, address: { socketPath } };
  // The message must not repeat a password.
  if (given.includes("@")) throw misconfigured("a URL takes no user or password: set PALISADE_TOKEN_FILE");
  const whole = given.includes("://") ? given : `http://${given}`;
  const url = URL.canParse(whole) && !given.startsWith("/") ? new URL(whole) : undefined;
  if (!url || !/^https?:$/.test(url.protocol) || !/^\/*$/.test(url.pathname + url.search + url.hash)) {
    throw misconfigured(`"${given}" is none of http://HOST:PORT, https://HOST:PORT and unix:/PATH`);
  }
  const tls = url.protocol === "https:";
  const address = { host: url.hostname.replace(/^\[|\]$/g, ""), port: Number(url.port || (tls ? 443 : 80)) };
  return { url: url.origin, tls, address };
}

export function isUnix(endpoint: Endpoint): boolean {
  return "socketPath" in endpoint.address;
}

function isPrivate({ tls, address }: Endpoint): boolean {
  if (tls || "socketPath" in address) return true;
  const { host } = address;
  return host === "localhost" || host === "::1" || (isIPv4(host) && host.startsWith("127."));
}

function tokenSource(options: ClientOptions): (() => string) | undefined {
  const path = options.tokenFile ?? variable("PALISADE_TOKEN_FILE");
  const text = options.token ?? (path === undefined ? variable("PALISADE_TOKEN") : undefined);
  if (text !== undefined) {
    const token = cleanToken(text, options.token === undefined ? "PALISADE_TOKEN" : "the option `token`");
    return () => token;
  }
  if (path === undefined) return undefined;
  const read = (): string => cleanToken(readFile(path, "the token"), path);
  let token = read();
  return () => {
    try {
      token = read();
    } catch {
      // The file is being replaced, and the old token may still be good.
    }
    return token;
  };
}

function cleanToken(text: string, source: string): string {
  // This also takes off a byte order mark.
  const token = text.trim();
  if (!/^[!-~]+$/.test(token)) throw misconfigured(`${source} must hold one token, and nothing else`);
  return token;
}

function readAuthorities(path: string): string {
  const pem = readFile(path, "the authorities").trimStart();
  if (!pem.includes("-----BEGIN CERTIFICATE-----")) {
    throw misconfigured(`${path} holds no certificate in PEM: name the cluster's ca.crt`);
  }
  return pem;
}

/** As the command line reads it: PowerShell's `>` writes UTF-16, and `cat` leaves byte order marks in the middle. */
function readFile(path: string, what: string): string {
  try {
    const saved = readFileSync(path);
    return saved.toString(saved[0] === 0xff && saved[1] === 0xfe ? "utf16le" : "utf8").replaceAll("\ufeff", "");
  } catch (error) {
    throw misconfigured(`cannot read ${what}: ${(error as Error).message}`);
  }
}
