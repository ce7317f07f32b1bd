// The terms whose work is running. Closing the client waits for them, so that two leaders never work at the same time.

import { AsyncLocalStorage } from "node:async_hooks";

import type { Leadership } from "./held.js";
import { ignore } from "./waiting.js";

export class Terms {
  readonly #running = new Set<Leadership>();
  readonly #around = new AsyncLocalStorage<Leadership[]>();
  #onIdle = ignore;

  get isIdle(): boolean {
    return this.#running.size === 0;
  }

  /** Whether the caller may be part of a term's work, which would wait for itself. */
  get includeCaller(): boolean {
    return this.#around.getStore()?.some((leader) => this.#running.has(leader)) ?? false;
  }

  async run(leader: Leadership, work: () => unknown): Promise<unknown> {
    this.#running.add(leader);
    try {
      return await this.#around.run([leader, ...(this.#around.getStore() ?? [])], work);
    } finally {
      this.#running.delete(leader);
      if (this.isIdle) {
        // Before Node 24, a storage that is in use slows down every promise of the process.
        this.#around.disable();
        this.#onIdle();
      }
    }
  }

  /** Has only one caller. */
  whenIdle(): Promise<void> {
    return this.isIdle ? Promise.resolve() : new Promise((resolve) => (this.#onIdle = resolve));
  }
}
