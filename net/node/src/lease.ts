// The lease of a session. It lives in shared memory, where the event loop and the spare thread both read and extend it.

import { now } from "./clock.js";

/** Timers stand still while the machine sleeps, so none is trusted for longer than this. */
const TICK_MS = 1000;
/** The positions of the shared times. Only the event loop writes the last two. */
const [STARTED_AT, AWAKE_UNTIL, KEPT_UNTIL] = [0, 1, 2];
const ENDED = -1;

export class Lease {
  #tickedAt = 0;
  /** How many locks and jobs the session holds. */
  #holds = 0;
  /** The times at which the spare thread must stop, in ascending order. */
  readonly #limits: number[] = [];

  constructor(
    public ttlMs: number,
    readonly times = new BigInt64Array(new SharedArrayBuffer(24)).fill(BigInt(Math.floor(now())), STARTED_AT, 1),
  ) {}

  /** When the latest request that gave the session a lease was sent, by either thread. */
  get startedAt(): number {
    return this.#load(STARTED_AT);
  }

  get tickMs(): number {
    return Math.min(this.ttlMs / 20, TICK_MS);
  }

  get hasEnded(): boolean {
    return this.#load(KEPT_UNTIL) === ENDED;
  }

  /** Whether the spare thread is to renew. The event loop renews earlier, and handles an outage itself. */
  get needsSpare(): boolean {
    const time = now();
    const isLate = time > this.startedAt + this.ttlMs / 2 && time > this.#load(AWAKE_UNTIL);
    return isLate && time < this.#load(KEPT_UNTIL) && this.leftMs() > 0;
  }

  leftMs(): number {
    return Math.max(this.startedAt + this.ttlMs - Math.min(this.ttlMs / 10, 1000) - now(), 0);
  }

  /** If the threads race, the earlier of two true times can win, which is safe. */
  extend(sentAt: number): void {
    if (this.leftMs() > 0 && sentAt > this.startedAt) this.#store(STARTED_AT, sentAt);
  }

  /** A renewal needs several turns, so a loop that stalls in every turn does not count as awake. */
  tick(): void {
    const [time, gapMs] = [now(), 2 * this.tickMs];
    this.#store(AWAKE_UNTIL, time - this.#tickedAt < gapMs ? time + gapMs : 0);
    this.#tickedAt = time;
  }

  countHolds(change: number): void {
    this.#holds += change;
    this.#publish();
  }

  addLimit(time: number): void {
    this.#limits.splice(this.#limits.findLastIndex((other) => other <= time) + 1, 0, time);
    this.#publish();
  }

  removeLimit(time: number): void {
    this.#limits.splice(this.#limits.indexOf(time), 1);
    this.#publish();
  }

  end(): void {
    this.#store(KEPT_UNTIL, ENDED);
  }

  #publish(): void {
    const until = Math.min(this.#limits[0] ?? Infinity, Number.MAX_SAFE_INTEGER);
    if (!this.hasEnded) this.#store(KEPT_UNTIL, this.#holds > 0 ? until : 0);
  }

  #load(position: number): number {
    return Number(Atomics.load(this.times, position));
  }

  #store(position: number, time: number): void {
    Atomics.store(this.times, position, BigInt(Math.floor(time)));
  }
}
