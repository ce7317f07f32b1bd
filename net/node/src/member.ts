// A member of a pool holds as many places as the cluster tells it to, and runs the application's work for each.

import { isCausedBy, isOutage, isStop, messageOf, outlasting } from "./candidate.js";
import { ACQUIRE, claim } from "./claim.js";
import type { Closing } from "./closing.js";
import { BusyError, isBanishment, LostError, problemOf, quoted, TakeoverError } from "./errors.js";
import { Grant } from "./grant.js";
import { Lock } from "./held.js";
import type { Keys } from "./keys.js";
import type { Log } from "./log.js";
import type { ShareOptions } from "./types.js";
import { abortable, after, backoff, ignore, onAbort, pause, throwIfAborted, Trigger } from "./waiting.js";

const STOP_TIMEOUT_MS = 30_000;
/** How long a place still counts after its work has ended on its own, so that bad work makes no busy loop. */
const REST_MS = 5000;
/** How many places are requested concurrently. */
const REQUESTS_MAX = 64;

interface Share {
  take: number;
  free: number;
  giveBack: number[];
  of: number;
  unassigned: number;
  nextMs: number;
}

export class Member {
  /** Aborts with the reason for leaving: a close, a cancellation or an error. */
  readonly #leaving = new Trigger();
  /** The places that are running, stopping or resting, each with the promise of its end. */
  readonly #places = new Map<Lock, Promise<unknown>>();
  readonly #pool: { key: string; of: number; resource?: string; advisory?: true };
  readonly #log: Log;
  #membership?: Lock;
  #unassigned = 0;

  constructor(
    readonly closing: Closing,
    readonly keys: Keys,
    key: string,
    readonly options: ShareOptions,
    readonly work: (place: Lock) => Promise<unknown>,
  ) {
    this.#pool = { key, of: options.of, resource: options.resource, advisory: options.advisory || undefined };
    this.#log = closing.proxies.log;
  }

  /** Returns when the client is closed. */
  async run(): Promise<void> {
    const [{ begun, expired }, { signal }, leaving] = [this.closing, this.options, this.#leaving];
    throwIfAborted([signal, begun]);
    const forget = onAbort([signal, begun], (reason) => this.#leave(reason));
    const what = `join the pool ${quoted(this.#pool.key)}`;
    try {
      for (;;) {
        await this.#serve(await outlasting(what, this.#log, [leaving], () => this.#join()));
        await pause(backoff(0), [leaving]);
      }
    } catch (error) {
      this.#leave(error);
    }
    forget();
    const resigned = this.#membership?.[Symbol.asyncDispose]().catch(ignore);
    await abortable(Promise.all([resigned, ...this.#places.values()]), [expired]).catch(ignore);
    if (!begun.aborted || leaving.reason !== begun.reason) throw leaving.reason;
  }

  /** The membership goes first, so that the others' shares have grown by the time that the places are free. */
  #leave(reason: unknown): void {
    this.#membership?.leave().catch(ignore);
    this.#leaving.abort(reason);
    for (const place of this.#places.keys()) this.#stop(place);
  }

  #stop({ grant }: Lock): void {
    grant.stop.abort(new LostError(this.closing.begun.aborted ? "closed" : "cancelled"));
  }

  async #join(): Promise<Lock> {
    // The cluster refuses a size above the present one, and a restore can undo an enlargement.
    const of = Math.min(this.options.of, this.#pool.of);
    const fields = { ...this.#pool, of, member: true, max_places: this.options.maxPlaces, wait_ms: undefined };
    const granted = await claim(this.closing.sessions, ACQUIRE, fields, {}, this.#leaving);
    return (this.#membership = new Lock(new Grant(granted), this.keys));
  }

  /** Follows the cluster's answers until the membership is lost. */
  async #serve(membership: Lock): Promise<void> {
    const { session, ticket, key } = membership.grant.claim;
    const signals = [this.#leaving, membership.signal, session.lost];
    const body = (): object => ({ session: session.handle, ticket, key });
    while (membership.valid && !this.#leaving.aborted) {
      let nextMs = 1000;
      try {
        const share = await session.call<Share>("/v1/pools/share", body, { signals });
        await this.#follow(share, membership);
        nextMs = share.nextMs;
      } catch (error) {
        if (problemOf(error)?.code === "ticket_finished") membership.grant.forfeit(new LostError("forced"));
        else if (!(error instanceof LostError || isOutage(error))) throw error;
      }
      await pause(nextMs, signals).catch(ignore);
    }
    throwIfAborted([this.#leaving]);
    if (isBanishment(membership.signal.reason as LostError)) throw membership.signal.reason;
    membership.leave().catch(ignore);
  }

  async #follow({ take, free, giveBack, of, unassigned }: Share, membership: Lock): Promise<void> {
    this.#pool.of = of;
    if (unassigned > 0 && this.#unassigned === 0) {
      const problem = `no member may take ${unassigned} of the places in the pool ${quoted(this.#pool.key)}`;
      this.#log.warn(`${problem}; hint: start more members, or raise \`maxPlaces\``);
    }
    this.#unassigned = unassigned;
    const surplus = new Set(giveBack);
    for (const place of this.#places.keys()) if (surplus.has(place.place!)) this.#stop(place);
    for (let wanted = Math.min(take - this.#places.size, free); wanted > 0; wanted -= REQUESTS_MAX) {
      const requests = Array.from({ length: Math.min(wanted, REQUESTS_MAX) }, () => this.#acquire(membership));
      if ((await Promise.all(requests)).includes(false)) break;
    }
  }

  /** Returns whether a place was granted. */
  async #acquire({ signal }: Lock): Promise<boolean> {
    const { key } = this.#pool;
    try {
      // The membership's signal keeps the claim from going on in a later session.
      const granted = await claim(this.closing.sessions, ACQUIRE, this.#pool, { timeoutMs: 0, signal }, this.#leaving);
      if (granted.answer.conflict) this.#log.warnOfConflict(key, granted.answer.conflict);
      const place = new Lock(new Grant(granted, undefined, new Trigger()), this.keys);
      if (this.#leaving.aborted) this.#stop(place);
      this.#places.set(place, this.#occupy(place).finally(() => this.#places.delete(place)));
      return true;
    } catch (error) {
      if (problemOf(error)?.code === "limit_reached") {
        this.#log.warnOnce(`limit ${key}`, `cannot take a place in ${quoted(key)}, retrying: ${messageOf(error)}`);
      } else if (!(error instanceof BusyError || error instanceof LostError || isOutage(error))) {
        this.#leave(error);
      }
      return false;
    }
  }

  /** Resolves when the place no longer counts. Work that ignores its signal must not reduce the share permanently. */
  async #occupy(place: Lock): Promise<void> {
    const { promise: overdue, resolve } = Promise.withResolvers<void>();
    const { stopTimeoutMs = STOP_TIMEOUT_MS } = this.options;
    let cancel = onAbort([place.signal], () => (cancel = after(stopTimeoutMs, resolve)));
    // The work can close the client, which must then find this place among the others.
    await Promise.race([Promise.resolve().then(() => this.#work(place)), overdue]);
    cancel();
    if (place.isHeld) place.grant.forfeit(new LostError("max_hold"));
  }

  async #work(place: Lock): Promise<void> {
    const endBlock = this.closing.sessions.blocks.open([place]);
    const name = `the work for place ${place.place} of ${quoted(this.#pool.key)}`;
    try {
      place.check();
      await this.work(place);
      if (!place.signal.aborted) this.#log.warn(`${name} has returned before it was told to stop`);
    } catch (error) {
      const wasStopped = place.signal.aborted && isCausedBy(error, isStop);
      if (error instanceof TakeoverError && error.key === place.key && !error.mayRetry) this.#leave(error);
      else if (!wasStopped) this.#log.warn(`${name} failed: ${messageOf(error)}`);
    }
    const restMs = place.signal.aborted ? 0 : REST_MS;
    await place[Symbol.asyncDispose]().then(endBlock, endBlock);
    await pause(restMs, [this.#leaving]).catch(ignore);
  }
}
