// Knows which grants the running task holds, without an explicit holder. Following tasks slows every promise of the
// process down, so a client does so only with `trackCallers`.

import { Context } from "./context.js";
import { quoted } from "./errors.js";
import type { Lock } from "./held.js";

/** One callback. A task that it has started and that outlives it holds nothing. */
interface Scope {
  owner: Callers;
  locks: Lock[];
  isOpen: boolean;
}

/** The innermost scope comes first. */
const context = new Context<Scope[]>();

function open(scopes: Scope[] = []): Scope[] {
  return scopes.filter(({ isOpen }) => isOpen);
}

export class Callers {
  constructor(readonly tracksAll: boolean) {}

  /** Runs the work as the holder of these locks. */
  async track<T>(locks: Lock[], work: () => T): Promise<Awaited<T>> {
    const scope = { owner: this, locks, isOpen: true };
    try {
      return await context.run([scope, ...open(context.own)], work);
    } finally {
      scope.isOpen = false;
    }
  }

  /** For a key that the client holds. */
  holds(key: string): boolean {
    if (!this.tracksAll) {
      throw new TypeError(
        `cannot tell which caller holds ${quoted(key)}; ` +
        `hint: take the lock with a \`holder\` and call holder.holds(), ` +
          "or create the client with `trackCallers: true`",
      );
    }
    const isOfKey = (lock: Lock): boolean => lock.key === key && lock.valid;
    return open(context.own).some(({ owner, locks }) => owner === this && locks.some(isOfKey));
  }
}
