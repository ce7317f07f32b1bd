// Asks for a lock, a leadership or a job, and waits for it.

import { now } from "./clock.js";
import { BusyError, problemOf } from "./errors.js";
import { TICKETS_MAX, type Part } from "./part.js";
import { ANSWER_MS, OUTAGE_MS } from "./proxies.js";
import { BRIEF_MS } from "./session.js";
import type { Sessions } from "./sessions.js";
import type { Holder, Note, RunRecord, WaitOptions } from "./types.js";
import { after, atMost, ignore, throwIfAborted, type Signals } from "./waiting.js";

const WAIT_MS_MAX = 60_000;
/** How long a wait that is over still listens for its last answer, and for that to its withdrawal. */
const GRACE_MS = 1000;

export interface Answer {
  state: "granted" | "queued" | "done" | "given_up";
  fence: string;
  epoch: bigint;
  barrier: bigint;
  signature?: string;
  /** Of a grant, its place in the pool. */
  place?: number;
  /** The size of the pool, if it is not the one that was asked for. */
  of?: number;
  note?: Note;
  holder?: Holder;
  run?: RunRecord;
}

export interface Claim {
  key: string;
  part: Part;
  ticket: number;
  taken: AbortController;
  answer: Answer;
}

interface Wish {
  path: string;
  fields: { key: string };
  queues: boolean;
  deadline: number;
  /** When to give up if nothing has answered. */
  until: number;
  signals: Signals;
}

/** A claim that is granted, or that of a job whose slot is over. Any other leaves nothing behind. */
export async function claim<F extends { key: string }>(
  sessions: Sessions,
  path: string,
  fields: F,
  { timeoutMs = Infinity, signal }: WaitOptions,
  closed: AbortSignal,
): Promise<Claim> {
  if (typeof timeoutMs !== "number" || !(timeoutMs >= 0)) {
    throw new TypeError(`timeoutMs must be a number of milliseconds, 0 or more, not ${timeoutMs}`);
  }
  const [start, signals] = [now(), [signal, closed]];
  const until = start + Math.max(timeoutMs, BRIEF_MS);
  const part = await sessions.open(fields.key, signals, timeoutMs === Infinity ? start + OUTAGE_MS : until);
  return ask(part, { path, fields, queues: timeoutMs > 0, deadline: start + timeoutMs, until, signals });
}

async function ask(part: Part, wish: Wish): Promise<Claim> {
  const { key } = wish.fields;
  for (let tries = 1; ; tries++) {
    const [ticket, taken] = part.draw();
    try {
      const answer = await wait(part, ticket, { ...wish, signals: [...wish.signals, taken.signal] });
      part.session.remainingMs();
      throwIfAborted([...wish.signals, part.session.lost, taken.signal]);
      if (answer.state !== "granted") part.forget(ticket);
      return { key, part, ticket, taken, answer };
    } catch (error) {
      const problem = problemOf(error);
      const finished = problem?.code === "ticket_finished";
      if (finished || problem?.code === "held") part.forget(ticket);
      else await atMost(GRACE_MS, part.release(ticket).catch(ignore));
      if (problem?.code === "held") throw new BusyError(key, problem.holder);
      // The real answer was missed, or an operator took the grant before it arrived.
      if (!finished && error !== taken.signal.reason) throw error;
      if (tries === TICKETS_MAX) throw problem?.outcome === "denied" ? new BusyError(key) : error;
    }
  }
}

async function wait(part: Part, ticket: number, wish: Wish): Promise<Answer> {
  const { path, fields, deadline } = wish;
  const timeout = new AbortController();
  const signals = [...wish.signals, timeout.signal];
  const poll = (long: boolean, until?: number): Promise<Answer> => {
    const longest = long ? Math.min(part.session.ttlMs / 3, WAIT_MS_MAX) : 1;
    const waitMs = (): number => (wish.queues ? Math.floor(Math.max(Math.min(deadline - now(), longest), 1)) : 0);
    const body = (): object => ({ ...fields, ticket, wait_ms: waitMs() });
    const patienceMs = (): number => waitMs() + ANSWER_MS;
    return part.call(path, body, { signals, until, patienceMs, lane: long ? "long" : undefined });
  };
  // Of a burst of claims most are granted at once. Only those that must wait then take a connection of their own.
  let answer = await poll(wish.queues && !part.session.proxies.crowded, wish.until);
  if (answer.state !== "queued") return answer;
  const busy = (): BusyError => new BusyError(fields.key, answer.holder);
  const cancel = after(deadline + GRACE_MS - now(), () => timeout.abort(busy()));
  try {
    while (answer.state === "queued") {
      if (deadline - now() < 1) throw busy();
      answer = await poll(true);
    }
    return answer;
  } finally {
    cancel();
  }
}
