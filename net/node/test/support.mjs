import { execFile } from "node:child_process";
import { randomUUID } from "node:crypto";
import { once } from "node:events";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import http from "node:http";
import os, { tmpdir } from "node:os";
import { join } from "node:path";
import process from "node:process";
import { json, text } from "node:stream/consumers";
import { setTimeout } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";

import { Client } from "palisade-client";

export const ROOT = fileURLToPath(new URL("../../..", import.meta.url));
export const ADVISORY = { advisory: true };
/** The options of a test that needs a cluster. */
export const CLUSTER = { skip: !process.env.PALISADE_URL && "SKIPPED: PALISADE_URL names no cluster" };
const CLUSTER_URL = process.env.PALISADE_URL?.split(",")[0];

export const fresh = () => `node/${randomUUID()}`;

export const times = (length, make) => Array.from({ length }, (_, n) => make(n));

/** A promise that the test fulfils with `open`. */
export function gate() {
  const { promise, resolve } = Promise.withResolvers();
  return Object.assign(promise, { open: resolve });
}

export function clientOf(t, options) {
  const client = new Client(options);
  t.after(() => client.closeAndFree());
  return client;
}

export async function untilWaiting(client, key, count) {
  while ((await client.describe(key)).waiting !== count);
}

/** A logger that keeps its lines by level. */
export function recorder() {
  const logger = { lines: {} };
  for (const level of ["debug", "info", "warn", "error"]) {
    logger.lines[level] = [];
    logger[level] = (line) => logger.lines[level].push(line);
  }
  return logger;
}

/** The options of a test that calls `suspend`. */
export const SUSPENDS = { skip: process.platform !== "linux" && "SKIPPED: only Linux's uptime tells of a suspend" };

/** The wall clock and the uptime move on, as they do while the machine sleeps. */
export function suspend(seconds) {
  const [uptime, wall] = [os.uptime, Date.now];
  [os.uptime, Date.now] = [() => uptime() + seconds, () => wall() + seconds * 1000];
}

export function folder(t) {
  const path = mkdtempSync(join(tmpdir(), "palisade-"));
  t.after(() => rmSync(path, { recursive: true }));
  return path;
}

/** What a command prints. It fails if the command does, or hangs. */
export async function run(command, args, options) {
  const { stdout } = await promisify(execFile)(command, args, { cwd: ROOT, timeout: 240_000, ...options });
  return stdout.trim();
}

/** Runs a module in a process of its own. */
export function program(source, env) {
  const options = { env: { ...process.env, ...env }, timeout: 60_000 };
  return run(process.execPath, ["--input-type=module", "--eval", source], options);
}

/** The blocks of code in that language on the client's page of the manual. */
export function examples(language) {
  const page = readFileSync(join(ROOT, "docs/clients/node.md"), "utf8");
  return [...page.matchAll(new RegExp(`^\`\`\`${language}\n(.*?)^\`\`\``, "gms"))].map(([, code]) => code);
}

export async function listen(t, server, path) {
  const sockets = new Set();
  server.on("connection", (socket) => sockets.add(socket.on("error", () => {})));
  await once(path ? server.listen(path) : server.listen(0, "127.0.0.1"), "listening");
  t.after(() => {
    server.close();
    for (const socket of sockets) socket.destroy();
  });
  return path ? `unix:${path}` : `http://127.0.0.1:${server.address().port}`;
}

const GRANT = { state: "granted", fence: "k@1/1", epoch: "1", barrier: "1" };
export const granted = ({ ticket, key }) => ({ ...GRANT, ticket, key });
export const queued = ({ ticket }) => ({ state: "queued", ticket });
export const READ = { consistency: "linearizable", revision: "1" };
export const silent = () => undefined;
/** Routes that answer as a proxy, a web server, and a gateway that writes problems too. */
export const NOT_FOUND = [
  () => ({ status: 404, code: "no_route" }),
  (_, response) => void response.writeHead(404).end("not found"),
  () => ({ status: 404, code: "not_found" }),
];
const page = (status) => (_, response) => void response.writeHead(status).end();
/** The ways in which a gateway blocks a path. */
export const BLOCKING = [...NOT_FOUND, page(403), page(405)];

const WILLING = {
  "cluster/id": (_, response) => ({ cluster: response.getHeader("palisade-cluster") ?? "0123456789abcdef" }),
  "keys/shard": () => ({ shard: 0, shards: 1 }),
  "keys/get": () => READ,
  "keys/write": () => ({ revision: "9" }),
  "sessions/open": ({ secret, ttl_ms }) => ({ session: `0-1.${secret}`, session_id: "0-1", ttl_ms }),
  "sessions/renew": () => ({ lost_tickets: [] }),
  "locks/acquire": granted,
  release: () => ({ outcome: "released" }),
  wait: ({ tickets }) => ({ granted: [], ask_again: tickets }),
};

/**
 * A proxy that agrees to everything, but for the paths in `routes`. A route returns the answer, a problem, or nothing
 * if it is silent or answers by itself. The server emits each request's body under its path, and lists them in `seen`.
 * It does so for each call of a batch too, unless `routes` has `batch`. That route gets the usual one as well.
 */
export async function mock(t, routes = {}, socketPath) {
  const serve = async (url, body, request, response) => {
    const path = url.slice("/v1/".length);
    server.seen.push({ path, body, headers: request.headers, socket: request.socket });
    server.emit(path, body);
    const batch = async ({ calls }) => {
      const answers = await Promise.all(calls.map((call) => serve(call.path, call.body, request, response)));
      return answers.every(Boolean) ? { answers } : undefined;
    };
    const answer = await (routes[path] ?? { ...WILLING, batch }[path] ?? (() => ({})))(body, response, batch);
    return answer && { status: answer.status ?? (answer.state === "queued" ? 202 : 200), body: answer };
  };
  const server = http.createServer(async (request, response) => {
    response.setHeader("palisade-answer", request.headers["palisade-request"]);
    const answer = await serve(request.url, await json(request).catch(() => ({})), request, response);
    if (answer) response.writeHead(answer.status).end(JSON.stringify(answer.body));
  });
  return recording(t, server, socketPath);
}

/** Gives a mock's answers a cluster ID. Call the result to change the ID, as a restore does. */
export function restorable(proxy) {
  let id = "a".repeat(16);
  proxy.prependListener("request", (_, response) => response.setHeader("palisade-cluster", id));
  return () => (id = "b".repeat(16));
}

/** Leads to the cluster, and lists the calls as `mock` does. While `isCut` is set, it passes nothing on. */
export async function relay(t) {
  const server = http.createServer(async (request, response) => {
    const [{ url, method, headers }, sent] = [request, await text(request).catch(silent)];
    if (server.isCut || !sent) return response.destroy();
    const onward = http.request(CLUSTER_URL + url, { method, headers }, (answer) => {
      answer.pipe(response.writeHead(answer.statusCode, answer.headers));
    });
    onward.on("error", () => response.destroy()).end(sent);
    if (url === "/v1/watch") response.on("close", () => onward.destroy());
    const whole = JSON.parse(sent);
    for (const { path, body } of whole.calls ?? [{ path: url, body: whole }]) {
      server.seen.push({ path: path.slice("/v1/".length), body });
      server.emit(path.slice("/v1/".length), body);
    }
  });
  return recording(t, server);
}

/** Sends one request to the cluster, without a client. */
export async function post(path, body) {
  const request = { method: "POST", headers: { "content-type": "application/json" }, body: JSON.stringify(body) };
  return (await globalThis.fetch(`${CLUSTER_URL}/v1/${path}`, request)).json();
}

/** Waits until the condition is true. */
export async function until(isReached) {
  while (!(await isReached())) await setTimeout(10);
}

async function recording(t, server, socketPath) {
  server.seen = [];
  server.bodies = (path) => server.seen.filter((seen) => seen.path === path).map(({ body }) => body);
  server.until = async (path, count) => {
    while (server.bodies(path).length < count) await once(server, path);
  };
  server.url = await listen(t, server, socketPath);
  return server;
}
