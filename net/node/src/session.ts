// A session: its lease, its renewals and its tickets.

import { randomBytes } from "node:crypto";

import { now } from "./clock.js";
import { LostError, problemOf } from "./errors.js";
import type { Proxies, Repeat } from "./proxies.js";
import type { Settings } from "./settings.js";
import { tie } from "./tie.js";
import type { LostReason } from "./types.js";
import { abortable, after, atMost, ignore } from "./waiting.js";

/** How long an open or a close goes on when nothing answers. */
export const BRIEF_MS = 3000;
/** Timers stand still while the machine sleeps, so none is trusted for longer than this. */
const TICK_MS = 1000;
/** How often something is asked under a new ticket because the answer to the old one was missed. */
export const TICKETS_MAX = 16;

export class Session {
  readonly proxies: Proxies;
  readonly ttlMs: number;
  readonly opened: Promise<void>;
  /** Its public name, once it is open. */
  id?: string;

  readonly #lost = new AbortController();
  readonly #cut = new AbortController();
  /** The claims that are held or awaited, each with what to call when an operator takes it. */
  readonly #claims = new Map<number, AbortController>();
  readonly #releases = new Map<number, Promise<string>>();
  #handle?: string;
  #tickets = 0;
  /** When the last request that gave it a lease was sent. */
  #leasedAt = now();
  #renewing = false;
  #lastMiss?: Error;
  #cancelTick = ignore;

  constructor(proxies: Proxies, settings: Settings) {
    this.proxies = proxies;
    this.ttlMs = settings.ttlMs;
    this.opened = this.#open(settings);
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
      return await this.proxies.call<T>(path, () => ({ session: this.#handle, ...body() }), { ...repeat, signals });
    } catch (error) {
      const problem = problemOf(error);
      if (problem?.status !== 410) throw error;
      this.#lose((problem.code === "cluster_reset" ? problem.code : (problem.cause ?? "unknown")) as LostReason);
      throw this.lost.reason;
    }
  }

  /** A ticket for a claim, and what aborts when an operator takes that claim. End it by `release` or `forget`. */
  draw(): [number, AbortController] {
    const taken = new AbortController();
    this.#claims.set(++this.#tickets, taken);
    return [this.#tickets, taken];
  }

  /** The cluster has finished this ticket. */
  forget(ticket: number): void {
    this.#claims.delete(ticket);
  }

  /** Finishes a ticket and returns its outcome. It fails only with the session, and need not be awaited. */
  release(ticket: number): Promise<string> {
    this.forget(ticket);
    let release = this.#releases.get(ticket);
    if (!release) {
      release = this.call<{ outcome: string }>("/v1/release", () => ({ ticket }), { stubborn: true })
        .then(({ outcome }) => outcome)
        .finally(() => this.#releases.delete(ticket));
      release.catch(ignore);
      this.#releases.set(ticket, release);
    }
    return release;
  }

  /** Repeats a write until it is answered or the session is lost, so that no later write can overtake it. */
  async write(path: string, fields: object): Promise<void> {
    for (let tries = 1; ; tries++) {
      const ticket = ++this.#tickets;
      try {
        await this.call(path, () => ({ ticket, ...fields }));
        return;
      } catch (error) {
        const problem = problemOf(error);
        if (problem?.code !== "ticket_finished" || problem.ticket !== ticket) {
          void this.release(ticket);
          throw error;
        }
        if (problem.outcome === "done") return;
        if (tries === TICKETS_MAX) throw error;
      }
    }
  }

  /** Never fails: what cannot be closed expires. A lost session is left alone, for its work may still be stopping. */
  async close(): Promise<void> {
    if (this.remainingMs() === 0) return;
    this.#lose("closed");
    if (this.#handle === undefined) return;
    const stop = new AbortController();
    const repeat: Repeat = { signals: [stop.signal], lane: "life", until: now() + 500, patienceMs: () => BRIEF_MS / 3 };
    const closing = this.proxies.call("/v1/sessions/close", () => ({ session: this.#handle }), repeat);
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

  async #open({ ttlMs, owner, tied }: Settings): Promise<void> {
    const body = { secret: randomBytes(16).toString("hex"), ttl_ms: ttlMs, owner };
    const repeat = { ...this.#life(), until: now() + BRIEF_MS };
    try {
      const answer = await this.proxies.call<{ session: string; sessionId: string }>(
        "/v1/sessions/open",
        () => body,
        repeat,
      );
      [this.#handle, this.id] = [answer.session, answer.sessionId];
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
    const idle = this.#handle !== undefined && !this.#renewing;
    const due = idle ? this.#leasedAt + this.ttlMs / 3 - now() : Infinity;
    if (due <= 0) this.#renew().catch(ignore);
    this.#cancelTick = after(Math.min(left, TICK_MS, due > 0 ? due : Infinity), () => this.#tick());
  }

  async #renew(): Promise<void> {
    this.#renewing = true;
    let sentAt = 0;
    const body = (): object => {
      sentAt = now();
      return {};
    };
    const repeat = { ...this.#life(), stubborn: true };
    const { lostTickets } = await this.call<{ lostTickets: number[] }>("/v1/sessions/renew", body, repeat);
    for (const ticket of lostTickets) {
      this.#claims.get(ticket)?.abort(new LostError("forced"));
      void this.release(ticket);
    }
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
