import { types as is } from "node:util";

import { OUTAGE_MS } from "./attempts.js";
import { claim } from "./claim.js";
import { now } from "./clock.js";
import { GivenUpError, PalisadeError } from "./errors.js";
import { holding, Leadership, Lock, refuseGenerator, Run, type Registration } from "./held.js";
import { encodeValue } from "./json.js";
import { Proxies } from "./proxies.js";
import { Registry } from "./registry.js";
import { Sessions } from "./sessions.js";
import { checkOptions, resolveSettings } from "./settings.js";
import { resolveSlot } from "./slots.js";
import { claimTurn } from "./turn.js";
import type * as types from "./types.js";
import { ignore, pending, Trigger } from "./waiting.js";
import { batches, members } from "./watch.js";

function checkWork(work: unknown): void {
  if (typeof work !== "function") throw new TypeError("the work must be a function, and come after the options");
  if (is.isGeneratorFunction(work)) refuseGenerator();
}

/** Make one for the whole program. It connects at first use. */
export class Client implements AsyncDisposable {
  readonly #proxies: Proxies;
  readonly #sessions: Sessions;
  readonly #registry: Registry;
  readonly #closed = new Trigger();
  #closing?: Promise<void>;

  /** Takes the options, or just their `url`. */
  constructor(options: types.ClientOptions | string | readonly string[] = {}) {
    const isUrl = typeof options === "string" || Array.isArray(options);
    const settings = resolveSettings(isUrl ? { url: options } : (options as types.ClientOptions));
    this.#proxies = new Proxies(settings);
    this.#sessions = new Sessions(this.#proxies, settings);
    this.#registry = new Registry(this.#sessions);
  }

  /** Waits for a lock. It is not re-entrant: two calls for one key exclude each other, also within one client. */
  lock(key: string, options: types.LockOptions): Promise<Lock>;
  /** Runs `work` under a lock, and releases it. Throws `LostError` if the lock did not last to the end. */
  lock<T>(key: string, options: types.LockOptions, work: (lock: Lock) => T): Promise<Awaited<T>>;
  async lock(key: string, options: types.LockOptions, work?: (lock: Lock) => unknown): Promise<unknown> {
    checkOptions(options ?? {}, "resource", "advisory", "shared", "of", "timeoutMs", "signal");
    if (work) checkWork(work);
    const { resource, advisory, shared, of } = options ?? {};
    if ((resource === undefined) === !advisory) {
      throw new TypeError("give a lock either the `resource` that its fence protects, or `advisory: true`");
    }
    const fields = { key, resource, advisory: advisory || undefined, shared, of };
    const granted = await pending(claim(this.#sessions, "/v1/locks/acquire", fields, options, this.#closed));
    if (granted.answer.of) this.#proxies.log.warn(`the pool ${key} has the size ${granted.answer.of}, not ${of}`);
    return holding(new Lock(granted), work);
  }

  /** Waits until this client leads the election. */
  elect(key: string, options?: types.ElectOptions): Promise<Leadership>;
  /** Runs `work` as the leader, and resigns. Throws `LostError` if the leadership did not last to the end. */
  elect<T>(key: string, options: types.ElectOptions, work: (leader: Leadership) => T): Promise<Awaited<T>>;
  async elect(key: string, options: types.ElectOptions = {}, work?: (leader: Leadership) => unknown): Promise<unknown> {
    checkOptions(options, "value", "timeoutMs", "signal");
    if (work) checkWork(work);
    const fields = { key, ...encodeValue(options.value ?? "") };
    const granted = await pending(claim(this.#sessions, "/v1/elections/campaign", fields, options, this.#closed));
    return holding(new Leadership(granted), work);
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
    const run = new Run(turn, slot);
    let value: Awaited<T>;
    try {
      value = await work(run);
      if (is.isGeneratorObject(value)) refuseGenerator();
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

  /** An ephemeral key. */
  async get(key: string, options?: types.ReadOptions): Promise<types.Item | undefined> {
    return (await this.#read<{ item?: types.Item }>("/v1/keys/get", { key }, options)).item;
  }

  /** All ephemeral keys that begin so, in order. More than 1,000 are read in several steps. */
  async list(prefix = "", options?: types.ReadOptions): Promise<types.Item[]> {
    const items: types.Item[] = [];
    for (let more = true; more;) {
      const fields = { prefix: prefix || undefined, after: items.at(-1)?.key, limit: 1000 };
      const page = await this.#read<{ items: types.Item[]; more: boolean }>("/v1/keys/list", fields, options);
      items.push(...page.items);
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

  /** The ephemeral keys that begin so, with their values: now, and anew whenever they have changed. */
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

  async #slot({ slot, schedule, zone, signal }: types.OnceOptions): Promise<string> {
    if (schedule === undefined && zone === undefined) return resolveSlot(slot, new Date());
    if (slot !== undefined || schedule === undefined || zone === undefined) {
      throw new TypeError("give either `slot`, or `schedule` and its `zone`, such as Europe/Berlin or UTC");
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
