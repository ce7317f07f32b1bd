// Knows which grants the present async context holds. On Node 20 and 22, the first use of `AsyncLocalStorage` slows
// every promise of the process down, so only the callbacks of those who ask for it are tracked.

import { AsyncLocalStorage } from "node:async_hooks";

import { during, type Lock } from "./held.js";

/** How a lock was asked for. */
export interface Terms {
  resource?: string;
  shared?: boolean;
  of?: number;
}

export interface Grant {
  lock: Lock;
  /** Leaderships and runs have none, and cannot be entered again. */
  terms?: Terms;
}

/** What one call has taken. The last of its levels to end releases it. */
interface Hold {
  owner: Callers;
  grants: Grant[];
  taken?: AsyncDisposable;
  levels: number;
}

/** One callback. A task that it has started and that outlives it holds nothing. */
interface Level {
  hold: Hold;
  isOpen: boolean;
}

const storage = new AsyncLocalStorage<Level[]>();
const tracked = new WeakSet<object>();

function openLevels(levels = storage.getStore()): Level[] {
  return levels?.filter(({ isOpen }) => isOpen) ?? [];
}

/** Whether the caller that holds this grant is known. */
export function isTracked(lock: object): boolean {
  return tracked.has(lock);
}

/** The result tells, in any context, which grants the present caller still has. The newest comes first. */
export function callerNow(): () => Lock[] {
  const levels = storage.getStore() ?? [];
  return () => openLevels(levels).flatMap(({ hold }) => hold.grants.map(({ lock }) => lock).reverse());
}

/** `entered` is the lock that this level has asked for again. */
function nest<T>(hold: Hold, work: () => T, entered?: Lock): Promise<Awaited<T>> {
  const level = { hold, isOpen: true };
  hold.levels++;
  const end = async (): Promise<void> => {
    level.isOpen = false;
    if (--hold.levels === 0) await hold.taken?.[Symbol.asyncDispose]();
    else (entered ? [entered] : hold.grants.map(({ lock }) => lock)).forEach((lock) => lock.throwIfLost());
  };
  return during({ [Symbol.asyncDispose]: end }, () => storage.run([level, ...openLevels()], work));
}

export class Callers {
  constructor(readonly tracksAll: boolean) {}

  /** Runs the work as the holder of these grants, and then disposes of what was `taken`. */
  track<T>(grants: Grant[], work: () => T, taken?: AsyncDisposable): Promise<Awaited<T>> {
    for (const { lock } of grants) tracked.add(lock);
    return nest({ owner: this, grants, taken, levels: 0 }, work);
  }

  /** Runs the work under the caller's grant of this key. Nothing if it has none, or has released it. */
  reenter<T>(key: string, asked: Terms, work: (lock: Lock) => T): Promise<Awaited<T>> | undefined {
    for (const [hold, { lock, terms }] of this.#grantsOf(key)) {
      lock.throwIfLost();
      if (!terms || !lock.valid) continue;
      if (terms.shared && !asked.shared) {
        throw new TypeError(
          `cannot re-enter the shared lock "${key}" exclusively; hint: take the outer lock exclusively`,
        );
      }
      if (terms.resource !== asked.resource || terms.of !== asked.of) {
        throw new TypeError(
          `cannot re-enter "${key}": the outer lock has different options; ` +
            "hint: use the same `resource` and `of` as for the outer lock",
        );
      }
      return nest(hold, () => work(lock), lock);
    }
    return undefined;
  }

  /** `held` are all grants of the key that the client has. An untracked one could be the caller's. */
  holds(key: string, held: object[]): boolean {
    if (this.#grantsOf(key).some(([, { lock }]) => lock.valid)) return true;
    if (this.tracksAll || held.every(isTracked)) return false;
    throw new TypeError(
      `cannot tell which caller holds "${key}"; hint: take the lock with \`reentrant: true\`, ` +
        "or create the client with `trackCallers: true`",
    );
  }

  /** The innermost comes first. */
  #grantsOf(key: string): [Hold, Grant][] {
    const holds = openLevels().flatMap(({ hold }) => (hold.owner === this ? [hold] : []));
    return holds.flatMap((hold) =>
      hold.grants.filter(({ lock }) => lock.key === key).map((grant): [Hold, Grant] => [hold, grant]),
    );
  }
}
