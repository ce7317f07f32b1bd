// Which shard a key is in. Each shard has batches of its own, so that a dead one holds up no calls of the others.

import type { Repeat } from "./attempts.js";
import { Batches } from "./batches.js";
import type { Proxies } from "./proxies.js";
import { Trigger } from "./waiting.js";

/** Of so many keys a client remembers the shards. */
const KEYS_KEPT = 10_000;
/** How many reads without a key fit in a batch. Their answers can be large. */
const LISTS_MAX = 8;

/** Nothing in a cluster with one shard, whose answers name none. */
export type Shard = number | undefined;

interface Sharded {
  shard: number;
  shards: number;
}

export class Shards {
  readonly #known = new Map<string, number>();
  #hasOneShard = false;
  /** Ends the lookups that an answer has made needless. */
  #spared = new Trigger();
  readonly #batches = new Map<Shard, Batches>();
  readonly #lookups: Batches;
  readonly #lists: Batches;
  /** A request for a slot has a header of its own, so it goes alone. */
  readonly #slots = new Map<Shard, Batches>();
  #readsBlindly = false;

  constructor(readonly proxies: Proxies) {
    this.#lists = new Batches(proxies, LISTS_MAX);
    this.#lookups = new Batches(proxies);
    // One lookup goes first, because its answer may spare all others.
    this.#lookups.isSerial = true;
  }

  knows(key: string): boolean {
    return this.#hasOneShard || this.#known.has(key);
  }

  /** Of a key that it knows. */
  of(key: string): Shard {
    return this.#hasOneShard ? undefined : this.#known.get(key);
  }

  async lookUp(key: string, repeat: Repeat): Promise<Shard> {
    const spared = this.#spared;
    try {
      const whole = { ...repeat, signals: [...repeat.signals, spared] };
      const { shard, shards } = await this.#lookups.call<Sharded>("/v1/keys/shard", () => ({ key }), whole);
      if (this.#known.size >= KEYS_KEPT) this.#known.clear();
      this.#known.set(key, shard);
      [this.#hasOneShard, this.#lookups.isSerial] = [shards === 1, false];
      if (shards > 1) return shard;
      this.#spared = new Trigger();
      spared.abort(spared);
    } catch (error) {
      if (error !== spared) throw error;
    }
    return undefined;
  }

  forget(): void {
    this.#known.clear();
    this.#hasOneShard = false;
  }

  batchesOf(shard: Shard): Batches {
    return this.#batches.getOrInsertComputed(shard, () => new Batches(this.proxies));
  }

  /** The proxy reads the job's record, so the request needs the job's shard. */
  async askForSlot<T>(key: string, body: object, repeat: Repeat): Promise<T> {
    const shard = this.knows(key) ? this.of(key) : await this.lookUp(key, { ...repeat, job: undefined });
    const batches = this.#slots.getOrInsertComputed(shard, () => new Batches(this.proxies, 1));
    return batches.call("/v1/jobs/slot", () => body, repeat);
  }

  /** One read at a time goes with the lists if its shard is not known, so that a lone read needs no lookup. */
  async read<T>(path: string, body: { key?: string; consistency?: string }, repeat: Repeat): Promise<T> {
    const { key } = body;
    const sendBy = (batches: Batches): Promise<T> => batches.call(path, () => body, repeat);
    // A stale read needs no leader, so it must not wait with calls that do.
    if (key === undefined || body.consistency === "stale") return sendBy(this.#lists);
    if (this.knows(key)) return sendBy(this.batchesOf(this.of(key)));
    if (this.#readsBlindly) return sendBy(this.batchesOf(await this.lookUp(key, repeat)));
    this.#readsBlindly = true;
    try {
      return await sendBy(this.#lists);
    } finally {
      this.#readsBlindly = false;
    }
  }
}
