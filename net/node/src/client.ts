import { types as is } from "node:util";

import { OUTAGE_MS } from "./attempts.js";
import { Callers, type Grant } from "./callers.js";
import { claim } from "./claim.js";
import { now } from "./clock.js";
import { BusyError, GivenUpError, PalisadeError } from "./errors.js";
import { during, holding, Leadership, Lock, refuseGenerator, refuseIfGenerator, Run } from "./held.js";
import type { Registration } from "./held.js";
import { encodeValue } from "./json.js";
import { Keys } from "./keys.js";
import { lead, leaders } from "./lead.js";
import { inOrder, LockSet, takeAll } from "./lockset.js";
import { Proxies } from "./proxies.js";
import { Registry } from "./registry.js";
import { Sessions } from "./sessions.js";
import { checkMaxHold, checkOptions, deadlineOf, resolveSettings } from "./settings.js";
import { resolveSlot } from "./slots.js";
import { claimTurn } from "./turn.js";
import type * as types from "./types.js";
import { ignore, pending, Trigger } from "./waiting.js";
import { batches, members } from "./watch.js";

function checkWork(work: unknown): void {
  if (typeof work !== "function") throw new TypeError("the callback must be a function that follows the options");
  if (is.isGeneratorFunction(work)) refuseGenerator();
}

const LOCK_OPTIONS = ["resource", "advisory", "shared", "of", "timeoutMs", "maxHoldMs", "reentrant", "signal"];

function checkLock(options: types.LockOptions<unknown>, known = LOCK_OPTIONS): void {
  checkOptions(options, ...known);
  checkMaxHold(options.maxHoldMs);
  if ((options.resource === undefined) === !options.advisory) {
    throw new TypeError("a lock needs either `resource` (the name of what it protects) or `advisory: true`");
  }
}

/** A proxy of the previous release does not say whether a key is lasting. */
function complete(item: types.Item): types.Item {
  item.lasting ??= false;
  return item;
}

/** Make one for the whole program. It connects at first use. */
export class Client implements AsyncDisposable {
  readonly #proxies: Proxies;
  readonly #sessions: Sessions;
  readonly #registry: Registry;
  readonly #keys: Keys;
  readonly #callers: Callers;
  readonly #closed = new Trigger();
  #closing?: Promise<void>;

  /** Takes the options, or just their `url`. */
  constructor(options: types.ClientOptions | string | readonly string[] = {}) {
    const isUrl = typeof options === "string" || Array.isArray(options);
    const settings = resolveSettings(isUrl ? { url: options } : (options as types.ClientOptions));
    this.#proxies = new Proxies(settings);
    this.#sessions = new Sessions(this.#proxies, settings);
    this.#registry = new Registry(this.#sessions);
    this.#keys = new Keys(this.#sessions, this.#closed);
    this.#callers = new Callers(settings.trackCallers);
  }

  /** Waits for a lock. Unless they are `reentrant`, two calls for one key exclude each other, also in one client. */
  lock(key: string, options: types.LockOptions): Promise<Lock>;
  /** Runs `work` under a lock, and releases it. Throws `LostError` if the lock did not last to the end. */
  lock<T>(key: string, options: types.LockOptions, work: (lock: Lock) => T): Promise<Awaited<T>>;
  async lock(key: string, options: types.LockOptions, work?: (lock: Lock) => unknown): Promise<unknown> {
    checkLock(options ?? {});
    if (work) checkWork(work);
    const { resource, advisory, shared, of, maxHoldMs, reentrant } = options;
    if (reentrant) {
      if (!work) throw new TypeError("a `reentrant` lock needs a callback, which identifies the caller");
      options.signal?.throwIfAborted();
      const inner = this.#callers.reenter(key, { resource, shared, of }, work);
      if (inner) return inner;
    }
    const fields = { key, resource, advisory: advisory || undefined, shared, of };
    const granted = await pending(claim(this.#sessions, "/v1/locks/acquire", fields, options, this.#closed));
    const size = granted.answer.of;
    if (size) this.#proxies.log.warn(`pool "${key}" has size ${size}, not the requested ${of}`);
    const lock = new Lock(granted, this.#keys);
    if (maxHoldMs) lock.limit(now() + maxHoldMs);
    if (!work || !(reentrant || this.#callers.tracksAll)) return holding(lock, work);
    return this.#callers.track([{ lock, terms: { resource, shared, of } }], () => work(lock), lock);
  }

  /** Takes up to 64 locks, all or none, in an order that cannot deadlock. `keys` has the resource of each key. */
  lockAll(keys: types.ByKey<string>, options?: types.LockAllOptions): Promise<LockSet>;
  lockAll(keys: readonly string[], options: types.LockAllOptions & { advisory: true }): Promise<LockSet>;
  /** Runs `work` under those locks, and releases them. Throws `LostError` if one did not last to the end. */
  lockAll<T>(keys: types.ByKey<string>, options: types.LockAllOptions, work: (all: LockSet) => T): Promise<Awaited<T>>;
  lockAll<T>(
    keys: readonly string[],
    options: types.LockAllOptions & { advisory: true },
    work: (all: LockSet) => T,
  ): Promise<Awaited<T>>;
  async lockAll(
    keys: readonly string[] | types.ByKey<string>,
    options: types.LockAllOptions & { advisory?: true } = {},
    work?: (all: LockSet) => unknown,
  ): Promise<unknown> {
    checkOptions(options, "advisory", "shared", "timeoutMs", "maxHoldMs", "signal");
    const { advisory, shared, timeoutMs, maxHoldMs, signal } = options;
    checkMaxHold(maxHoldMs);
    if (work) checkWork(work);
    const resources = inOrder(keys, advisory);
    const take = async (key: string, timeoutMs: number, stop: Trigger, earlier: readonly Lock[]): Promise<Lock> => {
      const fields = { key, resource: resources.get(key), advisory: advisory || undefined, shared };
      const granted = await claim(this.#sessions, "/v1/locks/acquire", fields, { timeoutMs, signal }, stop, earlier);
      return new Lock(granted, this.#keys);
    };
    const locks = await pending(takeAll([...resources.keys()], take, deadlineOf(timeoutMs), signal, this.#closed));
    const [all, grantedAt] = [new LockSet(locks), now()];
    if (maxHoldMs) for (const lock of locks) lock.limit(grantedAt + maxHoldMs);
    if (!work) return all;
    const grants = locks.map((lock) => ({ lock, terms: { resource: resources.get(lock.key), shared } }));
    return this.#asHolder(grants, () => work(all), all);
  }

  /** Wraps `work`, so that each call runs under a lock. `work` gets the lock, and then the arguments of the call. */
  locked<K extends unknown[], A extends [...K, ...unknown[]], T>(
    key: types.FromArguments<K>,
    options: types.LockedOptions<K> & { skipIfBusy?: false | undefined },
    work: (lock: Lock, ...args: A) => T,
  ): (...args: A) => Promise<Awaited<T>>;
  locked<K extends unknown[], A extends [...K, ...unknown[]], T>(
    key: types.FromArguments<K>,
    options: types.LockedOptions<K>,
    work: (lock: Lock, ...args: A) => T,
  ): (...args: A) => Promise<Awaited<T> | undefined>;
  locked<A extends unknown[]>(
    key: types.FromArguments<A>,
    options: types.LockedOptions<A>,
    work: (lock: Lock, ...args: A) => unknown,
  ): (...args: A) => Promise<unknown> {
    checkLock(options ?? {}, [...LOCK_OPTIONS, "skipIfBusy"]);
    checkWork(work);
    const { skipIfBusy, resource, timeoutMs = skipIfBusy ? 0 : undefined, ...others } = options;
    const lock = (key: string, resource: string | undefined, work: (lock: Lock) => unknown): Promise<unknown> =>
      this.lock(key, { ...others, resource, timeoutMs } as types.LockOptions, work);
    return async function (this: unknown, ...args: A): Promise<unknown> {
      const textOf = (given: types.FromArguments<A>): string => {
        const text = typeof given === "function" ? given.apply(this, args) : given;
        if (typeof text === "string") return text;
        throw new TypeError(`the key and the resource of a locked function must be strings, not ${typeof text}`);
      };
      let hasBegun = false;
      try {
        return await lock(textOf(key), resource === undefined ? undefined : textOf(resource), (lock) => {
          hasBegun = true;
          return work.call(this, lock, ...args);
        });
      } catch (error) {
        if (skipIfBusy && !hasBegun && error instanceof BusyError) return undefined;
        throw error;
      }
    };
  }

  /** Whether anybody holds the key. The answer may be outdated when it arrives. */
  async isLocked(key: string, options: types.CallOptions = {}): Promise<boolean> {
    checkOptions(options, "signal");
    return (await this.describe(key, options)).holding > 0;
  }

  /**
   * Whether the caller runs inside the callback of a valid grant of this key. It asks no server.
   * It throws `TypeError` if this client holds the key without `reentrant` or `trackCallers`, and so cannot tell.
   */
  holds(key: string): boolean {
    const held = [...this.#sessions.held()].filter((it) => it.key === key && it instanceof Lock && it.valid);
    return this.#callers.holds(key, held);
  }

  /** Waits until this client leads the election. */
  elect(key: string, options?: types.ElectOptions): Promise<Leadership>;
  /** Runs `work` as the leader, and resigns. Throws `LostError` if the leadership did not last to the end. */
  elect<T>(key: string, options: types.ElectOptions, work: (leader: Leadership) => T): Promise<Awaited<T>>;
  async elect(key: string, options: types.ElectOptions = {}, work?: (leader: Leadership) => unknown): Promise<unknown> {
    checkOptions(options, "value", "timeoutMs", "maxHoldMs", "signal");
    checkMaxHold(options.maxHoldMs);
    if (work) checkWork(work);
    const fields = { key, ...encodeValue(options.value ?? "") };
    const granted = await pending(claim(this.#sessions, "/v1/elections/campaign", fields, options, this.#closed));
    const leader = new Leadership(granted, this.#keys);
    if (options.maxHoldMs) leader.limit(now() + options.maxHoldMs);
    return work ? this.#asHolder([{ lock: leader }], () => work(leader), leader) : leader;
  }

  /**
   * Campaigns again and again, also through outages, and runs `onElected` each time it leads. When that returns, it
   * resigns. It throws the reason of `signal`, a refusal or a callback's error, and returns if the client is closed.
   */
  async lead(key: string, options: types.LeadOptions, onElected: (leader: Leadership) => unknown): Promise<void> {
    checkOptions(options, "value", "maxHoldMs", "onLost", "onLeader", "signal");
    checkWork(onElected);
    const { value, maxHoldMs, onLost, onLeader } = options;
    if ([onLost, onLeader].some((given) => given !== undefined && typeof given !== "function")) {
      throw new TypeError("`onLost` and `onLeader` must be functions");
    }
    const campaign = (signal: AbortSignal): Promise<Leadership> => this.elect(key, { value, maxHoldMs, signal });
    const observe = (signal: AbortSignal): ReturnType<Client["observe"]> => this.observe(key, { signal });
    const election = { key, campaign, observe, closed: this.#closed, log: this.#proxies.log };
    await pending(lead(election, options, (leader) => this.#asHolder([{ lock: leader }], () => onElected(leader))));
  }

  /** The leader of an election, or `undefined` if it has none: now, and again whenever that has changed. */
  observe(key: string, options: types.CallOptions = {}): AsyncGenerator<types.ObservedLeader | undefined, void> {
    checkOptions(options, "signal");
    return leaders(this.watch({ key, signal: options.signal }));
  }

  /** Changes up to 8 keys of one shard, all or none, if all guards are true. Returns the new `modified` of the keys. */
  write(options: types.WriteOptions): Promise<bigint> {
    return this.#keys.write(options);
  }

  /** Sets a lasting key, and returns its new `modified`. */
  async set(key: string, value: types.Value, options: types.SetOptions = {}): Promise<bigint> {
    return this.#keys.set(key, value, options);
  }

  /** A missing key is not an error. Returns the revision of the write. */
  async delete(key: string, options: types.SetOptions = {}): Promise<bigint> {
    return this.#keys.delete(key, options);
  }

  /** Sets a lasting key to what `change` makes of its value, and returns that. After a conflict it begins again. */
  async update<V extends types.Value>(
    key: string,
    change: types.Updater<V>,
    options: types.UpdateOptions = {},
  ): Promise<V> {
    if (typeof change !== "function") throw new TypeError("update takes the key, a function, and then the options");
    checkOptions(options, "ifHeld", "timeoutMs", "signal");
    return this.#keys.update(key, () => this.get(key, { signal: options.signal }), change, options);
  }

  /** Puts a key that vanishes with this client. */
  register(key: string, value: types.Value, options?: types.CallOptions): Promise<Registration>;
  /** Keeps such a key while `work` runs. */
  register<T>(
    key: string,
    value: types.Value,
    options: types.CallOptions,
    work: (registration: Registration) => T,
  ): Promise<Awaited<T>>;
  async register(
    key: string,
    value: types.Value,
    options: types.CallOptions = {},
    work?: (registration: Registration) => unknown,
  ): Promise<unknown> {
    checkOptions(options, "signal");
    if (work) checkWork(work);
    // A wrong value must not open a session.
    encodeValue(value);
    return holding(await pending(this.#registry.register(key, value, this.#closed, options.signal)), work);
  }

  /**
   * Runs `work` unless a success of the slot is on record, and waits while it runs elsewhere, by default for an hour.
   * If `work` throws, that is thrown on. It is a failed try, unless `signal` has aborted: the run was then stopped.
   * `LostError` means that a success may not be on record.
   */
  async once<T>(key: string, options: types.OnceOptions, work: (run: Run) => T): Promise<types.Once<Awaited<T>>> {
    checkOptions(options, "slot", "schedule", "zone", "tries", "retryAfterMs", "timeoutMs", "signal");
    checkWork(work);
    const slot = await this.#slot(options);
    const turn = await pending(claimTurn(this.#sessions, key, slot, options, this.#closed));
    if (turn.answer.state === "done") return { ran: false, record: turn.answer.run };
    if (turn.answer.state === "given_up") throw new GivenUpError(key, slot, turn.answer.run);
    const run = new Run(turn, this.#keys, slot);
    let value: Awaited<T>;
    try {
      value = await this.#asHolder([{ lock: run }], () => work(run));
      refuseIfGenerator(value);
    } catch (error) {
      const stopped = options.signal?.aborted && options.tries !== 1;
      await run.briefly(run.finish(1, stopped).catch(ignore));
      throw error;
    }
    await pending(run.finish(0));
    return { ran: true, value };
  }

  /** Who holds a lock, an election or a job. */
  describe(key: string, options?: types.ReadOptions): Promise<types.Description> {
    return this.#read("/v1/locks/describe", { key }, options);
  }

  async leader(key: string, options?: types.ReadOptions): Promise<types.Leader | undefined> {
    return (await this.#read<{ leader?: types.Leader }>("/v1/elections/leader", { key }, options)).leader;
  }

  async note(key: string, options?: types.ReadOptions): Promise<types.Note | undefined> {
    return (await this.#read<{ note?: types.Note }>("/v1/notes/get", { key }, options)).note;
  }

  /** A lasting or an ephemeral key. */
  async get(key: string, options?: types.ReadOptions): Promise<types.Item | undefined> {
    const { item } = await this.#read<{ item?: types.Item }>("/v1/keys/get", { key }, options);
    return item && complete(item);
  }

  /** All lasting and ephemeral keys that begin so, in order. More than 1,000 are read in several steps. */
  async list(prefix = "", options?: types.ReadOptions): Promise<types.Item[]> {
    const items: types.Item[] = [];
    for (let more = true; more;) {
      const fields = { prefix: prefix || undefined, after: items.at(-1)?.key, limit: 1000 };
      const page = await this.#read<{ items: types.Item[]; more: boolean }>("/v1/keys/list", fields, options);
      items.push(...page.items.map(complete));
      more = page.more && page.items.length > 0;
    }
    return items;
  }

  /** The present state of a key or prefix, and then every change. It resumes by itself. */
  async *watch(options: types.WatchOptions): AsyncGenerator<types.WatchEvent, void> {
    checkOptions(options, "key", "prefix", "cursor", "signal");
    for await (const batch of batches(this.#proxies, options, this.#closed)) {
      for (const event of batch) {
        options.signal?.throwIfAborted();
        yield event;
      }
    }
  }

  /** The lasting and ephemeral keys that begin so, with their values: now, and again whenever they have changed. */
  follow(prefix: string, options: types.CallOptions = {}): AsyncGenerator<Map<string, string>, void> {
    checkOptions(options, "signal");
    return members(batches(this.#proxies, { prefix, signal: options.signal }, this.#closed));
  }

  /** Loses and frees all that is held, and ends all calls and watches. In an outage it leaves the session to expire. */
  close(): Promise<void> {
    if (!this.#closed.aborted) {
      this.#closed.abort(new PalisadeError("closed", "the client is closed"));
      this.#closing = pending(this.#sessions.close()).then(() => this.#proxies.close());
    }
    return this.#closing ?? Promise.resolve();
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  /** Runs the work, and then disposes of what was `taken`. */
  #asHolder<T>(grants: Grant[], work: () => T, taken?: AsyncDisposable): T | Promise<Awaited<T>> {
    if (this.#callers.tracksAll) return this.#callers.track(grants, work, taken);
    return taken ? during(taken, work) : work();
  }

  async #slot({ slot, schedule, zone, signal }: types.OnceOptions): Promise<string> {
    if (schedule === undefined && zone === undefined) return resolveSlot(slot, new Date());
    if (slot !== undefined || schedule === undefined || zone === undefined) {
      throw new TypeError("a job needs either `slot`, or `schedule` with a `zone` such as Europe/Berlin or UTC");
    }
    const fields = { schedule, zone, time: Math.floor(Date.now() / 1000) };
    return (await this.#read<{ slot: string }>("/v1/jobs/slot", fields, { signal })).slot;
  }

  async #read<T>(path: string, fields: object, options: types.ReadOptions = {}): Promise<T> {
    checkOptions(options, "consistency", "signal");
    const body: object = { ...fields, consistency: options.consistency };
    const signals = [options.signal, this.#closed];
    return pending(this.#sessions.shards.read<T>(path, body, { signals, until: now() + OUTAGE_MS, brief: true }));
  }
}
