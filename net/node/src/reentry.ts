// Decides whether a call gets another level of a grant that its caller has already.

import { now } from "./clock.js";
import { quoted } from "./errors.js";
import type { Grant, Mode } from "./grant.js";
import type { Lock } from "./held.js";
import { ignore, waitFor, type Signals } from "./waiting.js";

/** How long a call with a shorter timeout still waits for its holder's earlier call, which may find the key free. */
const EARLIER_CALL_MS = 1000;

/**
 * Identifies one caller, such as one request to your service, so that the caller can lock a key again. Create a holder
 * with {@link Client.holder}, and pass it as the `holder` option at every level. Calls with the same holder do not
 * exclude each other, so never share a holder between requests.
 *
 * After a loss, the holder's calls for that key throw `LostError` while a callback of the lost grant is still running.
 * Otherwise, the next call acquires a new grant. The old levels stay lost.
 */
export class LockHolder {
  readonly #client: object;
  readonly #grants = new Map<string, Grant>();
  /** For each key that is being requested: settles when all those calls have. */
  readonly #calls = new Map<string, Promise<unknown>>();
  /** For each key: the levels whose callbacks are running. */
  readonly #working = new Map<string, Set<Lock>>();

  /** @internal */
  constructor(client: object) {
    this.#client = client;
  }

  /** Returns whether this holder has a valid grant of the key. No request is sent. */
  holds(key: string): boolean {
    const grant = this.#grants.get(key);
    return grant !== undefined && grant.isHeld && !grant.stop.aborted;
  }

  /** @internal */
  belongsTo(client: object): boolean {
    return client === this.#client;
  }

  /** @internal Throws if a running callback has lost the key, because a new grant would hide that loss. */
  grantOf(key: string): Grant | undefined {
    const grant = this.#grants.get(key);
    if (grant?.isHeld) return grant;
    for (const lock of this.#working.get(key) ?? []) lock.throwIfLost();
    return undefined;
  }

  /** @internal Runs the callback of these levels. */
  async run<T>(locks: Lock[], work: () => T): Promise<Awaited<T>> {
    for (const lock of locks) this.#working.set(lock.key, (this.#working.get(lock.key) ?? new Set<Lock>()).add(lock));
    try {
      return await work();
    } finally {
      for (const lock of locks) {
        const levels = this.#working.get(lock.key);
        if (levels?.delete(lock) && levels.size === 0) this.#working.delete(lock.key);
      }
    }
  }

  /** @internal The grant removes itself when its last level ends. */
  adopt(grant: Grant): void {
    grant.siblings = this.#grants.set(grant.key, grant);
  }

  /** @internal Concurrent calls for one key take turns, so that the later call re-enters the grant of the earlier. */
  async inTurn<T>(key: string, signals: Signals, deadline: number, take: () => Promise<T>): Promise<T> {
    const earlier = this.#calls.get(key);
    const afterEarlier = (resolve: () => void): (() => void) => {
      void earlier?.then(resolve);
      return ignore;
    };
    const until = Math.max(deadline, now() + EARLIER_CALL_MS);
    const { promise: ended, resolve: end } = Promise.withResolvers<void>();
    const all: Promise<unknown> = Promise.all([earlier, ended]).then(
      () => this.#calls.get(key) === all && this.#calls.delete(key),
    );
    this.#calls.set(key, all);
    try {
      if (earlier && !this.holds(key)) await waitFor(signals, until, afterEarlier);
      return await take();
    } finally {
      end();
    }
  }
}

/** @internal */
export function checkReentry({ key, mode = {} }: Grant, asked: Mode): void {
  if (mode.shared && !asked.shared) {
    throw new TypeError(
      `cannot re-enter the shared lock ${quoted(key)} exclusively; hint: take the outer lock exclusively`,
    );
  }
  if (asked.quarantine && !mode.quarantine) {
    throw new TypeError(
      `cannot re-enter ${quoted(key)} with quarantine; hint: take the outer lock with \`quarantine\` too`,
    );
  }
  if (mode.resource !== asked.resource || mode.of !== asked.of) {
    throw new TypeError(
      `cannot re-enter ${quoted(key)}: the outer lock has different options; ` +
        "hint: use the same `resource` and `of` as for the outer lock",
    );
  }
}
