// What a session is in one shard. Each part numbers its own tickets.

import { LostError, problemOf } from "./errors.js";
import type { Repeat } from "./proxies.js";
import type { Session } from "./session.js";
import { ignore } from "./waiting.js";

/** How often something is asked under a new ticket because the answer to the old one was missed. */
export const TICKETS_MAX = 16;

export interface Opened {
  session: string;
  sessionId: string;
  /** If the cluster has several. */
  shard?: number;
}

export class Part {
  readonly session: Session;
  readonly handle: string;
  /** Its public name. */
  readonly id: string;

  /** The claims that are held or awaited, each with what to call when an operator takes it. */
  readonly #claims = new Map<number, AbortController>();
  readonly #releases = new Map<number, Promise<string>>();
  #tickets = 0;

  constructor(session: Session, opened: Opened) {
    [this.session, this.handle, this.id] = [session, opened.session, opened.sessionId];
  }

  call<T>(path: string, body: () => object, repeat: Partial<Repeat> = {}): Promise<T> {
    return this.session.call(path, () => ({ session: this.handle, ...body() }), repeat);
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

  /** An operator has released these claims by force. */
  lose(tickets: number[]): void {
    for (const ticket of tickets) {
      this.#claims.get(ticket)?.abort(new LostError("forced"));
      void this.release(ticket);
    }
  }
}
