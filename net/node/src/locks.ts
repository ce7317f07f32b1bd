// Acquires or re-enters locks, alone and in sets.

import { ACQUIRE, claim } from "./claim.js";
import { now } from "./clock.js";
import { quoted } from "./errors.js";
import { Grant, type Mode } from "./grant.js";
import { Lock } from "./held.js";
import type { Keys } from "./keys.js";
import { takeAll } from "./lockset.js";
import { checkReentry } from "./reentry.js";
import type { Sessions } from "./sessions.js";
import { deadlineOf } from "./settings.js";
import { Visit } from "./telemetry.js";
import type { LockAllOptions } from "./types.js";
import { throwIfAborted, type Trigger } from "./waiting.js";

type Options = LockAllOptions & Mode & { advisory?: boolean };

export class Locks {
  constructor(
    readonly sessions: Sessions,
    readonly keys: Keys,
  ) {}

  /** `earlier` are the locks that a set has taken before this one. */
  take(key: string, options: Options, stop: Trigger, earlier?: readonly Lock[]): Promise<Lock> {
    const { holder, timeoutMs, signal } = options;
    if (!holder) return this.#take(key, options, stop, earlier);
    const deadline = deadlineOf(timeoutMs);
    return holder.inTurn(key, [signal, stop], deadline, () =>
      this.#take(key, { ...options, timeoutMs: Math.max(deadline - now(), 0) }, stop, earlier),
    );
  }

  async takeSet(
    resources: Map<string, string | undefined>,
    { maxHoldMs, ...options }: Options,
    closed: Trigger,
  ): Promise<Lock[]> {
    const twice = [...resources.values()].find((resource, index, all) => resource && all.indexOf(resource) < index);
    if (twice) {
      const problem = `several keys of a set protect the resource ${quoted(twice)}, which cannot compare their fences`;
      this.sessions.proxies.log.warnOnce("resource", `${problem}; hint: give each key its own resource`);
    }
    const take = (key: string, timeoutMs: number, stop: Trigger, earlier: readonly Lock[]): Promise<Lock> =>
      this.take(key, { ...options, resource: resources.get(key), timeoutMs }, stop, earlier);
    const deadline = deadlineOf(options.timeoutMs);
    const locks = await takeAll([...resources.keys()], take, deadline, options.signal, closed);
    for (const lock of locks) if (lock.isFirstLevel) lock.grant.startMaxHold(maxHoldMs);
    return locks;
  }

  async #take(key: string, options: Options, stop: Trigger, earlier?: readonly Lock[]): Promise<Lock> {
    const { resource, advisory, shared, of, quarantine, holder, timeoutMs, maxHoldMs, signal } = options;
    const own = holder?.grantOf(key);
    if (own) {
      throwIfAborted([signal, stop]);
      checkReentry(own, options);
      return new Lock(own, this.keys, signal);
    }
    const fields = { key, resource, advisory: advisory || undefined, shared, of, quarantine: quarantine || undefined };
    const visit = Visit.begin("lock", key, of !== undefined);
    const wait = { timeoutMs, signal, visit };
    let grant: Grant;
    try {
      grant = new Grant(await claim(this.sessions, ACQUIRE, fields, wait, stop, earlier), fields);
    } catch (error) {
      visit?.failed(error, [signal, stop]);
      throw error;
    }
    grant.beginWork(visit);
    const { of: size, conflict } = grant.claim.answer;
    if (conflict) this.sessions.proxies.log.warnOfConflict(key, conflict);
    if (size) this.sessions.proxies.log.warn(`pool ${quoted(key)} has size ${size}, not the requested ${of}`);
    holder?.adopt(grant);
    grant.startMaxHold(maxHoldMs);
    return new Lock(grant, this.keys, signal);
  }
}
