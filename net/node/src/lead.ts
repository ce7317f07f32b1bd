// A candidate that campaigns again and again, and the leaders of an election as a watch shows them.

import { LostError, PalisadeError, UnavailableError } from "./errors.js";
import { refuseIfGenerator, type Leadership } from "./held.js";
import { serializable } from "./json.js";
import type { Log } from "./log.js";
import type { LeadOptions, ObservedLeader, WatchEvent } from "./types.js";
import { backoff, ignore, onAbort, pause, throwIfAborted, type Trigger } from "./waiting.js";

type Work = (leader: Leadership) => unknown;

/** What the loop needs of its client. */
export interface Election {
  key: string;
  campaign(signal: AbortSignal): Promise<Leadership>;
  observe(signal: AbortSignal): AsyncGenerator<ObservedLeader | undefined, void>;
  closed: Trigger;
  log: Log;
}

/** The leader whenever it has changed. A succession within one revision shows no gap. */
export async function* leaders(events: AsyncIterable<WatchEvent>): AsyncGenerator<ObservedLeader | undefined, void> {
  let leader: ObservedLeader | undefined;
  let told: string | undefined;
  for await (const event of events) {
    if (event.type === "listing") {
      leader = undefined;
      continue;
    }
    if (event.type !== "listed" && event.space === "lock") {
      const { what, ending, sessionId = "", owner, epoch = 0n, value = "", bytes = new Uint8Array() } = event;
      const leads = (what === "leads" || what === "elected" || what === "proclaimed") && !ending;
      leader = leads ? serializable({ sessionId, owner, epoch, value, bytes }) : undefined;
    }
    if (event.type !== "listed" && event.cursor === undefined) continue;
    const state = leader ? `${leader.sessionId} ${leader.epoch} ${Buffer.from(leader.bytes).toString("hex")}` : "";
    if (state !== told) yield leader;
    told = state;
  }
}

/** Returns when the client is closed. It never ends while a callback runs. */
export async function lead(election: Election, { signal, onLost, onLeader }: LeadOptions, work: Work): Promise<void> {
  const { closed } = election;
  throwIfAborted([signal, closed]);
  const stop = new AbortController();
  const forget = onAbort([signal], (reason) => stop.abort(reason));
  const campaign = async (): Promise<never> => {
    for (;;) {
      const leader = await outlasting(election, stop.signal, () => election.campaign(stop.signal));
      await term(leader, work, stop.signal, onLost);
      // Work that returns immediately must not make a busy loop.
      await pause(backoff(0), [stop.signal, closed]);
    }
  };
  const errors: unknown[] = [];
  const fail = (error: unknown): void => {
    if (![signal, closed].some((asked) => asked?.aborted && asked.reason === error)) errors.push(error);
    stop.abort(error);
  };
  await Promise.all([campaign().catch(fail), onLeader && report(election, stop.signal, onLeader).catch(fail)]);
  forget();
  if (errors.length > 0) throw errors[0];
  signal?.throwIfAborted();
}

async function report(election: Election, stop: AbortSignal, onLeader: LeadOptions["onLeader"]): Promise<void> {
  // A watch fails by an outage only before its first answer. Errors of the callback are not retried.
  const [stream, first] = await outlasting(election, stop, async () => {
    const stream = election.observe(stop);
    return [stream, await stream.next()] as const;
  });
  try {
    for (let next = first; !next.done; next = await stream.next()) await onLeader?.(next.value);
  } finally {
    await stream.return();
  }
}

/** Repeats a call that fails because no server has ever answered, or because an operator has ended its session. */
async function outlasting<T>({ key, closed, log }: Election, stop: AbortSignal, call: () => Promise<T>): Promise<T> {
  for (let rounds = 0; ; rounds++) {
    try {
      return await call();
    } catch (error) {
      throwIfAborted([stop, closed]);
      if (!(error instanceof UnavailableError || error instanceof LostError)) throw error;
      log[rounds === 0 ? "warn" : "debug"](`cannot campaign for "${key}", retrying: ${error.message}`);
    }
    await pause(backoff(rounds), [stop, closed]);
  }
}

/** Does the leader's work, and resigns. At `stop` the work is told first, and the key stays held until it has ended. */
async function term(leader: Leadership, work: Work, stop: AbortSignal, onLost: LeadOptions["onLost"]): Promise<void> {
  let resign = (): Promise<unknown> => leader[Symbol.asyncDispose]();
  const forget = onAbort([stop], () => (resign = leader.stepDown() ?? resign));
  const failures: unknown[] = [];
  try {
    if (stop.aborted || !leader.valid) return await resign().then(ignore, ignore);
    refuseIfGenerator(await work(leader));
  } catch (error) {
    if (!leader.signal.aborted || !followsLoss(error)) failures.push(error);
  } finally {
    forget();
  }
  const loss: unknown = (await resign().then(ignore, (error: unknown) => error)) ?? leader.signal.reason;
  if (loss instanceof LostError && loss.reason !== "cancelled") await onLost?.(loss);
  if (failures.length > 0) throw failures[0];
}

/** Whether work throws this because it was told to stop, or because its own calls to Palisade were cut off. */
function followsLoss(error: unknown): boolean {
  if (error instanceof PalisadeError) return ["lost", "unavailable", "closed"].includes(error.code);
  const { name, cause } = Object(error) as Error;
  return name === "AbortError" || cause instanceof LostError;
}
