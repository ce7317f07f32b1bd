// The spare thread renews a session while the event loop is blocked. Blocked work cannot hear of a loss, so an expired
// lease would give its lock two holders.

import tls from "node:tls";
import { parentPort, workerData } from "node:worker_threads";

import type { Attempt, Repeat } from "./attempts.js";
import { calibration } from "./clock.js";
import { credentialsFrom, type Copies } from "./credentials.js";
import { problemOf } from "./errors.js";
import { Lease } from "./lease.js";
import { Log } from "./log.js";
import { Proxies } from "./proxies.js";
import type { Endpoint } from "./settings.js";
import { detached, ignore, pause } from "./waiting.js";

export interface Order extends Copies {
  endpoints: Endpoint[];
  pin?: string;
  /** Each thread has its own, and the application can replace those of its thread. */
  defaultCas?: string[];
  handle: string;
  ttlMs: number;
  times: Lease["times"];
  puts: Set<number>;
}

/** A change of a session's `puts`. */
export interface PutNews {
  handle: string;
  ticket: number;
  isPut: boolean;
}

const RENEW = "/v1/sessions/renew";
const putsOf = new Map<string, Set<number>>();
const log = new Log({ debug: ignore, info: ignore, warn: ignore, error: ignore });

async function keep({ endpoints, pin, defaultCas, handle, ttlMs, times, puts, ...copies }: Order): Promise<void> {
  putsOf.set(handle, puts);
  if (defaultCas && defaultCas.join() !== tls.getCACertificates().join()) tls.setDefaultCACertificates(defaultCas);
  const proxies = new Proxies({ endpoints, pin, log, untraced: detached, ...credentialsFrom(copies, log) });
  proxies.cluster.answered = true;
  const [lease, open]: [Lease, Attempt[]] = [new Lease(ttlMs, times), []];
  const repeat: Repeat = { signals: [], lane: "life", stubborn: true, leftMs: () => lease.leftMs(), open };
  // Only the event loop can tell the application of a loss, so the lease then runs out unless the loop renews it.
  let lossAt = -Infinity;
  const isDue = (): boolean => lease.needsSpare && lease.startedAt > lossAt;
  const renewBy = async (attempt: Attempt): Promise<void> => {
    if (!isDue()) throw new Error("the renewal is no longer needed");
    const { lostTickets } = await proxies.send<{ lostTickets: number[] }>(attempt, RENEW, { session: handle });
    if (lostTickets.some((ticket) => !puts.has(ticket))) lossAt = Math.max(lossAt, attempt.sentAt);
    else lease.extend(attempt.sentAt);
  };
  const heed = (error: unknown): unknown => problemOf(error) && (lossAt = Infinity);
  while (!lease.hasEnded) {
    if (isDue()) await proxies.run(RENEW, repeat, renewBy).catch(heed);
    await pause(lease.tickMs, []);
  }
  for (const attempt of open) attempt.close();
  proxies.close();
  putsOf.delete(handle);
}

calibration(workerData as number | undefined);
parentPort!.on("message", (message: Order | PutNews) => {
  if ("times" in message) keep(message).catch(ignore);
  else if (message.isPut) putsOf.get(message.handle)?.add(message.ticket);
  else putsOf.get(message.handle)?.delete(message.ticket);
});
