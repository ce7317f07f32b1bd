// A session: its lease, its renewals, and its parts in the shards that it uses.

import { randomBytes } from "node:crypto";

import { now } from "./clock.js";
import { LostError, problemOf, UnavailableError } from "./errors.js";
import { Part, type Opened } from "./part.js";
import type { Proxies, Repeat } from "./proxies.js";
import type { Settings } from "./settings.js";
import { tie } from "./tie.js";
import type { LostReason } from "./types.js";
import { abortable, after, atMost, ignore, type Signals } from "./waiting.js";

/** How long an open or a close goes on when nothing answers. */
export const BRIEF_MS = 3000;
/** Timers stand still while the machine sleeps, so none is trusted for longer than this. */
const TICK_MS = 1000;
/** Of so many keys a session remembers the shards. */
const KEYS_KEPT = 10_000;

interface Renewed {
  lostTickets: number[];
  lost?: { sessionId: string; tickets: number[] }[];
}

export class Session {
  readonly proxies: Proxies;
  readonly ttlMs: number;
  readonly opened: Promise<void>;
  /** Those that are open, the first one first. Each renewal names them all. */
  readonly parts: Part[] = [];

  readonly #lost = new AbortController();
  readonly #cut = new AbortController();
  /** The fields with which each part is opened. */
  readonly #opening: object;
  /** By their shards. There are none if the cluster has only one. */
  readonly #usable = new Map<number, Promise<Part>>();
  readonly #shards = new Map<string, number>();
  /** When the last request that gave it a lease was sent. */
  #leasedAt = now();
  #renewing = false;
  #lastMiss?: Error;
  #cancelTick = ignore;

  /** It begins in the shard of the key `near`. */
  constructor(proxies: Proxies, { ttlMs, owner, tied }: Settings, near: string) {
    this.proxies = proxies;
    this.ttlMs = ttlMs;
    this.#opening = { secret: randomBytes(16).toString("hex"), ttl_ms: ttlMs, owner };
    this.opened = this.#open(near, tied);
    this.#tick();
  }

  /** Aborts with a `LostError`. */
  get lost(): AbortSignal {
    return this.#lost.signal;
  }

  /** Reads the clock, and gives the session up if its time is over. */
  remainingMs(): number {
    if (this.lost.aborted) return 0;
    const left = this.#leasedAt + this.ttlMs - Math.min(this.ttlMs / 10, 1000) - now();
    if (left <= 0) this.#lose("deadline_passed", this.#lastMiss);
    return Math.max(left, 0);
  }

  async call<T>(path: string, body: () => object, repeat: Partial<Repeat> = {}): Promise<T> {
    this.remainingMs();
    const signals = [...(repeat.signals ?? []), this.lost];
    try {
      return await this.proxies.call<T>(path, body, { ...repeat, signals });
    } catch (error) {
      const problem = problemOf(error);
      if (problem?.status !== 410) throw error;
      this.#lose((problem.code === "cluster_reset" ? problem.code : (problem.cause ?? "unknown")) as LostReason);
      throw this.lost.reason;
    }
  }

  /** The part that takes a key, in this session that is open. */
  async partFor(key: string, signals: Signals, until: number): Promise<Part> {
    if (this.#usable.size === 0) return this.parts[0]!;
    let shard = this.#shards.get(key);
    if (shard === undefined) {
      ({ shard } = await this.call<{ shard: number }>("/v1/keys/shard", () => ({ key }), { signals, until }));
      if (this.#shards.size >= KEYS_KEPT) this.#shards.clear();
      this.#shards.set(key, shard);
    }
    // It goes on without its caller: a part that was opened and then expired could never be opened again.
    const part = this.#usable.get(shard) ?? this.#join(shard, key);
    this.#usable.set(shard, part);
    const late = new AbortController();
    const giveUp = (): void => late.abort(new UnavailableError(`no answer from shard ${shard}, which has ${key}`));
    const cancel = after(Math.max(until - now(), TICK_MS), giveUp);
    return abortable(part, [...signals, late.signal]).finally(cancel);
  }

  /** Never fails: what cannot be closed expires. A lost session is left alone, for its work may still be stopping. */
  async close(): Promise<void> {
    if (this.remainingMs() === 0) return;
    this.#lose("closed");
    if (this.parts.length === 0) return;
    const stop = new AbortController();
    const repeat: Repeat = { signals: [stop.signal], lane: "life", until: now() + 500, patienceMs: () => BRIEF_MS / 3 };
    const closing = this.proxies.call("/v1/sessions/close", () => this.#whole(), repeat);
    await atMost(BRIEF_MS, closing.catch(ignore));
    stop.abort();
    this.#cut.abort();
  }

  readonly #onMiss = (miss: Error): void => {
    this.#lastMiss = miss;
  };

  /** One proxy gets a third of what is left, so that there is time to ask the next. */
  #life(): Repeat {
    const patienceMs = (): number => Math.min(Math.max(this.remainingMs() / 3, 10), 3000);
    return { signals: [this.lost], lane: "life", patienceMs, onMiss: this.#onMiss };
  }

  #whole(): object {
    const [session, ...parts] = this.parts.map(({ handle }) => handle);
    return parts.length > 0 ? { session, parts } : { session };
  }

  async #join(shard: number, key: string): Promise<Part> {
    try {
      const opened = await this.call<Opened>("/v1/sessions/open", () => ({ ...this.#opening, key }), { lane: "long" });
      const part = this.parts.find(({ id }) => id === opened.sessionId) ?? new Part(this, opened);
      if (!this.parts.includes(part)) this.parts.push(part);
      // Each renewal names it from now on. This one makes it outlast the lease that those before have given.
      await this.call("/v1/sessions/renew", () => this.#whole(), { lane: "long" });
      return part;
    } catch (error) {
      this.#usable.delete(shard);
      throw error;
    }
  }

  async #open(near: string, tied: boolean): Promise<void> {
    const repeat = { ...this.#life(), until: now() + BRIEF_MS };
    try {
      const answer = await this.proxies.call<Opened>("/v1/sessions/open", () => ({ ...this.#opening, near }), repeat);
      const home = new Part(this, answer);
      this.parts.push(home);
      if (answer.shard !== undefined) this.#usable.set(answer.shard, Promise.resolve(home));
      this.#tick();
      if (tied) {
        const request = { session: answer.session, lost: this.lost, cut: this.#cut.signal, onMiss: this.#onMiss };
        const late = after(BRIEF_MS, () => this.#lose("deadline_passed", this.#lastMiss));
        await abortable(tie(this.proxies, request), [this.lost]).finally(late);
      }
      this.lost.throwIfAborted();
    } catch (error) {
      this.#lose("unknown");
      throw error;
    }
  }

  #tick(): void {
    this.#cancelTick();
    const left = this.remainingMs();
    if (left === 0) return;
    const idle = this.parts.length > 0 && !this.#renewing;
    const due = idle ? this.#leasedAt + this.ttlMs / 3 - now() : Infinity;
    if (due <= 0) this.#renew().catch(ignore);
    this.#cancelTick = after(Math.min(left, TICK_MS, due > 0 ? due : Infinity), () => this.#tick());
  }

  async #renew(): Promise<void> {
    this.#renewing = true;
    let sentAt = 0;
    const body = (): object => {
      sentAt = now();
      return this.#whole();
    };
    const repeat = { ...this.#life(), stubborn: true };
    const { lostTickets, lost = [] } = await this.call<Renewed>("/v1/sessions/renew", body, repeat);
    this.parts[0]!.lose(lostTickets);
    for (const { sessionId, tickets } of lost) this.parts.find(({ id }) => id === sessionId)?.lose(tickets);
    if (this.remainingMs() === 0) return;
    [this.#leasedAt, this.#renewing, this.#lastMiss] = [sentAt, false, undefined];
    this.#tick();
  }

  #lose(reason: LostReason, cause?: Error): void {
    if (this.lost.aborted) return;
    this.#cancelTick();
    // To cut the tie now would pass the locks on while their work is still stopping.
    after(2 * this.ttlMs, () => this.#cut.abort());
    this.#lost.abort(new LostError(reason, cause && { cause }));
  }
}
