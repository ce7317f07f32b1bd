// Starts the spare thread, which all clients share, and tells it of each session that has held a lock or a job.

import { getCACertificates } from "node:tls";
import threads from "node:worker_threads";

import { calibration } from "./clock.js";
import type { Log } from "./log.js";
import type { Session } from "./session.js";
import SOURCE from "./spare-source.js";
import type { Order, PutNews } from "./spare-thread.js";
import { after, ignore, onAbort } from "./waiting.js";

/** How long the thread outlives the last session, for a program that creates one client after another. */
const IDLE_MS = 10_000;

let thread: threads.Worker | undefined;
let [sessions, cancelStop] = [0, ignore];

/** The thread starts and reads its orders without the event loop, so the caller can block as soon as this returns. */
export function enlistSpare({ proxies, handle, lease, lost, puts }: Session): void {
  const { endpoints, token, authorities, log } = proxies.settings;
  sessions++;
  cancelStop();
  onAbort([lost], () => --sessions === 0 && (cancelStop = after(IDLE_MS, stop)));
  try {
    const defaultCas = !authorities && endpoints.some(({ tls }) => tls) ? getCACertificates() : undefined;
    const access = { endpoints, pin: proxies.cluster.wanted, token: token?.copy, authorities: authorities?.copy };
    const order: Order = { ...access, defaultCas, handle: handle!, puts, ttlMs: lease.ttlMs, times: lease.times };
    (thread ??= start(log)).postMessage(order);
  } catch (error) {
    warn(log, error);
  }
}

export function tellSpare(news: PutNews): void {
  thread?.postMessage(news);
}

function start(log: Log): threads.Worker {
  // The application's preloads would run in the thread too. In a bundle, a file's URL would name the application.
  const isolation = { eval: true, execArgv: [], env: { ...process.env, NODE_OPTIONS: "" }, stdout: true, stderr: true };
  const started = new threads.Worker(SOURCE, { ...isolation, name: "palisade", workerData: calibration() });
  started.on("error", (error) => warn(log, error)).on("exit", () => thread === started && (thread = undefined));
  started.unref();
  return started;
}

function stop(): void {
  void thread?.terminate();
  thread = undefined;
}

function warn(log: Log, error: unknown): void {
  log.warnOnce("spare", `cannot run a worker thread, so a blocked event loop can lose its locks: ${String(error)}`);
}
