// Knows which grants the running task holds, without an explicit holder. Following tasks slows every promise of the
// process down, so only the callbacks of those who ask for it are tracked.

import { Context } from "./context.js";
import type { Grant } from "./grant.js";
import type { Lock } from "./held.js";
import type { Log } from "./log.js";

/** One callback. A task that it has started and that outlives it holds nothing. */
interface Scope {
  owner: Callers;
  locks: Lock[];
  isOpen: boolean;
}

const USE_HOLDER = "hint: pass a `holder` from client.holder() instead of `reentrant`";

/** The innermost scope comes first. */
const context = new Context<Scope[]>();

function open(scopes: Scope[] = []): Scope[] {
  return scopes.filter(({ isOpen }) => isOpen);
}

export class Callers {
  constructor(
    readonly tracksAll: boolean,
    readonly log: Log,
  ) {}

  /** Runs the work as the holder of these locks. */
  async track<T>(locks: Lock[], work: () => T): Promise<Awaited<T>> {
    const scope = { owner: this, locks, isOpen: true };
    for (const { grant } of locks) grant.isTracked = true;
    try {
      return await context.run([scope, ...open(context.own)], work);
    } finally {
      scope.isOpen = false;
    }
  }

  /** The grant that the caller may re-enter. Throws if the caller has lost it. */
  grantOf(key: string): Grant | undefined {
    for (const lock of this.#locksOf(key, context.own)) {
      lock.throwIfLost();
      if (!lock.grant.mode || !lock.valid) continue;
      if (!context.seesPromises) {
        this.log.warnOnce("runtime", `on this runtime, a socket's callback can re-enter "${key}" too; ${USE_HOLDER}`);
      }
      return lock.grant;
    }
    if (this.#locksOf(key, context.inherited).some(({ valid, grant }) => valid && grant.mode)) {
      const problem = `a callback of a socket, interval or the like cannot re-enter "${key}", and waits for the holder`;
      this.log.warnOnce("stranger", `${problem}; ${USE_HOLDER}`);
    }
    return undefined;
  }

  /** `held` are all locks of the key that the client has. An untracked one could be the caller's. */
  holds(key: string, held: Lock[]): boolean {
    if (this.#locksOf(key, context.own).some(({ valid }) => valid)) return true;
    if (this.tracksAll || held.every(({ grant }) => grant.isTracked)) return false;
    throw new TypeError(
      `cannot tell which caller holds "${key}"; hint: take the lock with a \`holder\` and call holder.holds(), ` +
        "or create the client with `trackCallers: true`",
    );
  }

  #locksOf(key: string, scopes?: Scope[]): Lock[] {
    return open(scopes).flatMap(({ owner, locks }) => (owner === this ? locks.filter((it) => it.key === key) : []));
  }
}
