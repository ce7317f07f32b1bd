// Options and environment, as people type them.

import { isIPv4 } from "node:net";
import { hostname } from "node:os";

import { now, timersAreFake } from "./clock.js";
import { authoritiesIn, fixedToken, tokenIn, type Credentials } from "./credentials.js";
import { misconfigured, quoted, unhinted } from "./errors.js";
import { Log } from "./log.js";
import { untraced } from "./telemetry.js";
import type { ClientOptions } from "./types.js";

const DEV_URLS = "127.0.0.1:7701,127.0.0.1:7702,127.0.0.1:7703";

/** The option of the clients of a test cluster. */
export const IGNORES_ENVIRONMENT = Symbol.for("palisade.ignoresEnvironment");

export interface Endpoint {
  url: string;
  tls: boolean;
  address: { socketPath: string } | { host: string; port: number };
  /** What comes before `/v1` in each path. */
  prefix: string;
}

export interface Settings extends Credentials {
  endpoints: Endpoint[];
  ttlMs: number;
  closeGraceMs: number;
  owner: string;
  tied: boolean;
  trackCallers: boolean;
  pin?: string;
  /** The fences of the commands around this process, the innermost first. */
  holding: string[];
  log: Log;
  /** What to tell the user if nothing answers, unless it is the usual advice. */
  advice?: string;
  /** Each request is sent through this. The spare thread has no OpenTelemetry. */
  untraced: typeof untraced;
}

/** JavaScript has no compiler to find `timeout` for `timeoutMs`, which would wait for ever. */
export function checkOptions(options: object, ...known: string[]): void {
  if (typeof options !== "object" || options === null) {
    throw new TypeError(`the options must be an object, with any of ${known.join(", ")}`);
  }
  const unknown = Object.keys(options).find((name) => !known.includes(name));
  if (unknown !== undefined) {
    throw new TypeError(`unknown option ${unknown}; hint: the valid options are ${known.join(", ")}`);
  }
}

export function checkMs(name: string, ms: number): void {
  if (typeof ms !== "number" || !(ms >= 0)) throw new TypeError(`${name} must be at least 0 milliseconds, not ${ms}`);
}

export function deadlineOf(timeoutMs = Infinity): number {
  checkMs("timeoutMs", timeoutMs);
  return timeoutMs === Infinity ? Infinity : now() + timeoutMs;
}

export function checkMaxHold(maxHoldMs?: number, name = "maxHoldMs"): void {
  if (maxHoldMs !== undefined && (typeof maxHoldMs !== "number" || !(maxHoldMs > 0))) {
    throw new TypeError(`${name} must be a number of milliseconds greater than 0, not ${maxHoldMs}`);
  }
}

export function resolveSettings(options: ClientOptions): Settings {
  const access = ["token", "tokenFile", "authorities", "clusterId"];
  checkOptions(options, "url", "ttlMs", "owner", "tied", "closeGraceMs", "trackCallers", ...access, "logger");
  const { ttlMs = 30_000, owner = `${hostname()}:${process.pid}`, tied = false, trackCallers = false } = options;
  if (!Number.isInteger(ttlMs) || ttlMs < 500 || ttlMs > 3_600_000) {
    throw new TypeError(`ttlMs must be a whole number of milliseconds between 500 and 3600000, not ${ttlMs}`);
  }
  const { closeGraceMs = 5000 } = options;
  checkMs("closeGraceMs", closeGraceMs);
  const [log, url] = [new Log(options.logger), options.url ?? variable(options, "PALISADE_URL")];
  const endpoints = parseUrls(url ?? defaultUrl(options));
  if (tied && !endpoints.some(isUnix)) {
    throw misconfigured("a tied client needs a proxy on this host; hint: add the proxy's unix:/PATH URL");
  }
  if (timersAreFake) {
    log.error(
      "cannot renew sessions because fake timers were installed before palisade-client was loaded; " +
        "hint: load palisade-client first",
    );
  }
  const advice = url === undefined ? "start `palisade dev`, or set PALISADE_URL" : undefined;
  const pin = pinOf(options);
  const holding = (variable(options, "PALISADE_HOLDING") ?? "").split("\n").filter(isFence).reverse();
  const transport = { endpoints, pin, untraced, ...credentialsOf(options, endpoints, log) };
  return { ttlMs, closeGraceMs, owner, tied, trackCallers, holding, log, advice, ...transport };
}

/** A program that is meant for another cluster must not take its locks from `palisade dev`. */
function defaultUrl(options: ClientOptions): string {
  if (variable(options, "PALISADE_ENDPOINTS") === undefined) return DEV_URLS;
  throw misconfigured(
    "PALISADE_ENDPOINTS is set, but this library needs PALISADE_URL; hint: set PALISADE_URL to the URL of the HTTP API",
  );
}

/** A line that is not a fence would make the cluster refuse the others too. */
function isFence(line: string): boolean {
  const [epoch = 0n, barrier = 0n] = /^\P{C}+(?:@|%40)(\d+)\/(\d+)$/u.exec(line)?.slice(1).map(BigInt) ?? [];
  return 0n < barrier && barrier <= epoch && epoch < 2n ** 63n;
}

function pinOf(options: ClientOptions): string | undefined {
  const pin = String(options.clusterId ?? "").trim() || variable(options, "PALISADE_CLUSTER_ID");
  if (pin === undefined || /^([\da-f]{32}|([\da-f]{32}-)?[\da-f]{16})$/i.test(pin)) return pin?.toLowerCase();
  throw misconfigured(
    `invalid cluster ID ${quoted(pin)}; ` +
    `hint: set \`clusterId\` or PALISADE_CLUSTER_ID to the 16 hexadecimal digits that ` +
      "`palisade status` prints",
  );
}

function credentialsOf(options: ClientOptions, endpoints: Endpoint[], log: Log): Credentials {
  const tokenFile = options.tokenFile ?? variable(options, "PALISADE_TOKEN_FILE");
  const text = options.token ?? (tokenFile === undefined ? variable(options, "PALISADE_TOKEN") : undefined);
  const caFile = options.authorities ?? variable(options, "PALISADE_AUTHORITIES");
  const exposed = endpoints.find((endpoint) => !isPrivate(endpoint));
  if (exposed && (text ?? tokenFile) !== undefined) {
    throw misconfigured(`cannot send the token unencrypted to ${unhinted(exposed.url)}; hint: use https:// or unix:`);
  }
  const authorities = caFile === undefined ? undefined : authoritiesIn(caFile, log);
  if (exposed && authorities) {
    log.warn(`a CA file is set, but ${unhinted(exposed.url)} is not encrypted; hint: use https://`);
  }
  if (text === undefined) return { authorities, token: tokenFile === undefined ? undefined : tokenIn(tokenFile, log) };
  const source = options.token === undefined ? "PALISADE_TOKEN" : "the `token` option";
  return { authorities, token: fixedToken(text, source) };
}

function variable(options: ClientOptions, name: string): string | undefined {
  return IGNORES_ENVIRONMENT in options ? undefined : process.env[name]?.trim() || undefined;
}

export function parseUrls(given: string | readonly string[]): Endpoint[] {
  const urls = [given].flat().flatMap((list) => String(list).split(","));
  const endpoints = urls
    .map((url) => url.trim())
    .filter(Boolean)
    .map(parseUrl);
  if (endpoints.length === 0) {
    throw misconfigured("the list of URLs is empty; hint: pass a URL such as http://127.0.0.1:7701");
  }
  return endpoints;
}

function parseUrl(given: string): Endpoint {
  const socketPath = /^unix:(?:\/\/(?=\/))?(\/.*[^/])\/*$/i.exec(given)?.[1];
  if (socketPath) return { url: `unix:${socketPath}`, tls: false, address: { socketPath }, prefix: "" };
  // The message must not repeat a password.
  if (given.includes("@")) {
    throw misconfigured("a URL cannot contain a user name or password; hint: pass a token, or set PALISADE_TOKEN_FILE");
  }
  const whole = given.includes("://") ? given : `http://${given}`;
  const url = URL.canParse(whole) && !/^(\/|unix:(?!\d))/i.test(given) ? new URL(whole) : undefined;
  if (!url || !/^https?:$/.test(url.protocol) || url.search + url.hash !== "") {
    const hint = "use http://HOST:PORT, https://HOST:PORT or unix:/PATH, and separate URLs with commas";
    throw misconfigured(`invalid URL ${quoted(given)}; hint: ${hint}`);
  }
  const prefix = url.pathname.replace(/\/+$/, "");
  const tls = url.protocol === "https:";
  const address = { host: hostOf(url), port: Number(url.port || (tls ? 443 : 80)) };
  return { url: url.origin + prefix, tls, address, prefix };
}

export function isUnix(endpoint: Endpoint): boolean {
  return "socketPath" in endpoint.address;
}

function isPrivate({ tls, address }: Endpoint): boolean {
  return tls || "socketPath" in address || isLoopback(address.host);
}

function hostOf(url: URL): string {
  return url.hostname.replace(/^\[|\]$/g, "");
}

function isLoopback(host: string): boolean {
  return host === "localhost" || host === "::1" || (isIPv4(host) && host.startsWith("127."));
}
