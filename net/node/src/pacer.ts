// Starts a crowd of granted readers in rounds. If all started together and took further keys, each could get some of
// its keys, and none the rest. A reader that has not started can still give way to those keys.

import { after } from "./waiting.js";

/** How many readers start in one round. One that ends within its round is replaced immediately. */
const ROUND_SIZE = 16;
/** How long they have to ask for further keys. The round then lasts until the cluster has answered. */
const TICK_MS = 20;
const TICKS_MAX = 50;
/** So many claims can wait for a busy key on their first request, so a round does not wait for their answers. */
const UNANSWERED_MAX = 2;

export class Pacer<Caller> {
  readonly #granted = new Map<Caller, () => void>();
  readonly #round = new Set<Caller>();
  #isTicking = false;
  /** How many claims for new keys were sent, and how many of those were queued, granted or given up. */
  asked = 0;
  answered = 0;

  /** Calls `start` now, or in a later round. */
  add(reader: Caller, start: () => void): void {
    this.#granted.set(reader, start);
    this.#fill();
  }

  remove(reader: Caller): void {
    this.#granted.delete(reader);
    if (this.#round.delete(reader)) this.#fill();
  }

  isHeldBack(reader: Caller): boolean {
    return this.#granted.has(reader);
  }

  #fill(): void {
    for (const [reader, start] of this.#granted) {
      if (this.#round.size >= ROUND_SIZE) return;
      if (!this.#isTicking) after(TICK_MS, () => this.#tick(1, this.asked));
      this.#isTicking = true;
      this.#granted.delete(reader);
      this.#round.add(reader);
      start();
    }
  }

  #tick(ticks: number, asked: number): void {
    if (asked - this.answered > UNANSWERED_MAX && ticks < TICKS_MAX) {
      after(TICK_MS, () => this.#tick(ticks + 1, asked));
      return;
    }
    this.#isTicking = false;
    this.#round.clear();
    this.#fill();
  }
}
