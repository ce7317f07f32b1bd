// The writes to one shard that were given up without a definite answer. Such a write can still arrive and undo a later
// one, so later writes wait until its ticket has been released.

import { cleanUp } from "./cleanups.js";
import { Queue } from "./queue.js";
import type { Session } from "./session.js";
import { Trigger, waitFor, type Signals } from "./waiting.js";

export class AbandonedWrites {
  /** Aborts when the client has moved to another cluster, where the old writes cannot land. */
  readonly moved = new Trigger();
  #count = 0;
  readonly #waiters = new Queue<() => void>();

  get isEmpty(): boolean {
    return this.#count === 0;
  }

  async add(session: Session, ticket: number): Promise<void> {
    this.#count++;
    await cleanUp(session, "/v1/release", { ticket });
    if (--this.#count === 0) for (let wake; (wake = this.#waiters.shift()); ) wake();
  }

  async settle(signals: Signals): Promise<void> {
    while (!this.isEmpty) {
      await waitFor(signals, Infinity, (resolve) => {
        const link = this.#waiters.push(resolve);
        return () => this.#waiters.remove(link);
      });
    }
  }
}
