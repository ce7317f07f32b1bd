// A block is a callback that runs while keys are held, together with the release that follows. Closing waits for the
// open blocks, so that no key passes on while its work is running.

import { now } from "./clock.js";
import type { Held } from "./held.js";
import { Queue } from "./queue.js";
import { atMost } from "./waiting.js";

/** How long work has to end after it was asked to stop. */
export const STOP_MS = 10_000;

export class Blocks {
  readonly #open = new Queue<readonly Held[]>();
  readonly #onIdle = new Queue<() => void>();

  get isIdle(): boolean {
    return this.#open.size === 0;
  }

  /** What the open blocks hold, or have lost. */
  get held(): Held[] {
    return [...this.#open].flat();
  }

  /** Opens a block. Call the result to end the block. */
  open(held: readonly Held[]): () => void {
    const link = this.#open.push(held);
    return () => {
      this.#open.remove(link);
      while (this.isIdle && this.#onIdle.size > 0) this.#onIdle.shift()!();
    };
  }

  /** Resolves when no block is open, or after the timeout. */
  async whenIdle(timeoutMs = Infinity): Promise<void> {
    const deadline = now() + timeoutMs;
    while (!this.isIdle && now() < deadline) {
      await atMost(deadline - now(), new Promise<void>((resolve) => this.#onIdle.push(resolve)));
    }
  }
}
