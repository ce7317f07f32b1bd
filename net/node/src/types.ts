// What callers give and get. Epochs and revisions can pass 2^53, so they are bigints.

import type { LostError } from "./errors.js";
import type { Lock } from "./held.js";

export interface ClientOptions {
  /** Proxies or nodes, in a list or with commas. By default `PALISADE_URL`, or else those of `palisade dev`. */
  url?: string | readonly string[] | undefined;
  /** How long the locks of a silent client stay held: 500 to 3,600,000, and 30,000 by default. */
  ttlMs?: number | undefined;
  /** Who others see as the holder. By default `HOST:PID`. */
  owner?: string | undefined;
  /** Frees the locks at once when this process dies. It needs a `unix:` URL. */
  tied?: boolean | undefined;
  /** Lets `holds` and the search for deadlocks know the caller in every callback, not only under `reentrant` locks. */
  trackCallers?: boolean | undefined;
  token?: string | undefined;
  /** By default `PALISADE_TOKEN_FILE`. It may be replaced while the client runs. */
  tokenFile?: string | undefined;
  /** A PEM file with the CAs to trust, which may be replaced too. By default `PALISADE_AUTHORITIES`, or Node's CAs. */
  authorities?: string | undefined;
  /** The only cluster to use, as `palisade status` prints its ID. By default `PALISADE_CLUSTER_ID`. */
  clusterId?: string | undefined;
  /** By default, warnings and errors go to `process.emitWarning`, and the rest is dropped. */
  logger?: Logger | undefined;
}

/** `console` is one, and so are the loggers of pino and winston. */
export interface Logger {
  debug(message: string): unknown;
  info(message: string): unknown;
  warn(message: string): unknown;
  error(message: string): unknown;
}

export interface CallOptions {
  /** Ends the call, which then throws the signal's reason. It has no effect on what was already granted. */
  signal?: AbortSignal | undefined;
}

export interface WaitOptions extends CallOptions {
  /** How long to wait for the key before `BusyError`. With 0 the call does not queue. */
  timeoutMs?: number | undefined;
}

export interface HoldOptions extends WaitOptions {
  /** This long after the grant, the holder is told of a loss, and the key is released. */
  maxHoldMs?: number | undefined;
}

export interface LockAllOptions extends HoldOptions {
  shared?: boolean | undefined;
}

/** A lock names the resource that its fence protects, or says that it is only advisory. */
export type LockOptions<Resource = string> = LockAllOptions & {
  /** Asks for any free one of so many places of the pool `key`. `lock.place` says which. */
  of?: number | undefined;
  /** Inside the callback of a `reentrant` lock of this key, gives the same lock again. It needs a callback. */
  reentrant?: boolean | undefined;
} & ({ resource: Resource; advisory?: false | undefined } | { resource?: undefined; advisory: true });

/** A text, or a function that makes it from the arguments of each call. */
export type FromArguments<A extends unknown[]> = string | ((...args: A) => string);

export type LockedOptions<A extends unknown[]> = LockOptions<FromArguments<A>> & {
  /** A call that does not get the lock returns `undefined`. It waits only if `timeoutMs` is given. */
  skipIfBusy?: boolean | undefined;
};

export interface ElectOptions extends HoldOptions {
  /** What others read of the leader, such as its address. */
  value?: Value | undefined;
}

export interface LeadOptions extends Omit<ElectOptions, "timeoutMs" | "signal"> {
  /** Ends the loop. It aborts `leader.signal`, and the client resigns when the work has returned. */
  signal?: AbortSignal | undefined;
  /** Called after a loss, when the work has returned. The next campaign waits for it. */
  onLost?: ((error: LostError) => unknown) | undefined;
  /** Called with what `observe` yields, one call at a time. */
  onLeader?: ((leader: ObservedLeader | undefined) => unknown) | undefined;
}

export type ByKey<T> = Readonly<Record<string, T>> | ReadonlyMap<string, T>;

/** The `modified` of a key. 0 stands for a key that is absent. */
export type Revision = bigint | number | string;

export interface GuardOptions extends CallOptions {
  /**
   * Writes only while this grant is held, and otherwise throws `LostError`. A fence may be that of any client.
   * It must not be `undefined`.
   */
  ifHeld?: Lock | string;
}

export interface WriteOptions extends GuardOptions {
  /** Lasting keys. */
  set?: ByKey<Value> | undefined;
  /** Keys that vanish with the client's session. */
  ephemeral?: ByKey<Value> | undefined;
  delete?: readonly string[] | undefined;
  /** Writes only if these keys have these revisions, and otherwise throws `ConflictError`. */
  ifRevision?: ByKey<Revision> | undefined;
}

export interface SetOptions extends GuardOptions {
  /** Writes only if the key has this revision, and otherwise throws `ConflictError`. It must not be `undefined`. */
  ifRevision?: Revision;
}

export interface UpdateOptions extends GuardOptions {
  /** After this time, a conflict is thrown and not retried. By default there is no limit. */
  timeoutMs?: number | undefined;
}

/** Makes the new value of a key from the old one. Both arguments are `undefined` if the key is absent. */
export type Updater<V extends Value> = (value: string | undefined, item: Item | undefined) => V | PromiseLike<V>;

export interface OnceOptions extends WaitOptions {
  /** `day`, `hour` or `week` of the local calendar, or a name for the piece of work. */
  slot?: string | undefined;
  /** In the place of `slot`, a line of cron. The slot is its instant that is nearest to now. */
  schedule?: string | undefined;
  /** The time zone of `schedule`, such as Europe/Berlin. */
  zone?: string | undefined;
  /** How often all hosts together may begin the slot. By default 2. */
  tries?: number | undefined;
  /** How long after the end of a try the next may begin. By default at once. */
  retryAfterMs?: number | undefined;
}

export interface ReadOptions extends CallOptions {
  consistency?: "linearizable" | "lease" | "stale" | undefined;
}

export type WatchOptions = CallOptions & {
  /** The cursor of an earlier event: the watch goes on behind it, and does not begin with the present state. */
  cursor?: string | undefined;
} & ({ key: string; prefix?: undefined } | { key?: undefined; prefix: string });

export type Value = string | Uint8Array;

export interface Contents {
  /** As text. What is not UTF-8 is replaced, so read `bytes` for that. */
  value: string;
  bytes: Uint8Array;
}

export interface Owned {
  sessionId: string;
  owner?: string;
}

export interface Holder extends Owned {
  incarnation?: string;
  epoch: bigint;
  shared: boolean;
  heldMs: number;
  standing: string;
}

export interface Description {
  class?: string;
  resource?: string;
  epoch: bigint;
  holding: number;
  holders: Holder[];
  waiting: number;
}

export interface ObservedLeader extends Owned, Contents {
  epoch: bigint;
}

export interface Leader extends ObservedLeader {
  standing: string;
}

/** A key with a value. */
export interface Item extends Owned, Contents {
  key: string;
  created: bigint;
  modified: bigint;
  /** It belongs to no session. Its `owner` is its last writer, and its `sessionId` is 0-0. */
  lasting: boolean;
  /** Its session has ended, and it is about to vanish. */
  ending: boolean;
}

export interface Note extends Contents {
  /** Of the grant that wrote it. */
  epoch: bigint;
}

/** What the cluster has on record of a slot. */
export interface RunRecord {
  key: string;
  slot: string;
  state: "running" | "done" | "failed" | "lost";
  status?: number;
  tries: number;
  epoch: bigint;
  owner?: string;
  agoMs: number;
  /** The same as a time of day in UTC, such as 2026-10-25T04:00:07Z. */
  time: string;
}

export type Once<T> = { ran: true; value: T } | { ran: false; record?: RunRecord };

/** A row of the present state, or a change. */
export interface KeyEvent extends Partial<Owned>, Partial<Contents> {
  type: "row" | "change";
  space: "lock" | "ephemeral" | "lasting" | "note";
  what: string;
  key: string;
  revision: bigint;
  epoch?: bigint;
  barrier?: bigint;
  created?: bigint;
  modified?: bigint;
  cause?: string;
  ending?: boolean;
  /** The watch was far behind, and older changes that this one supersedes were left out. */
  coalesced?: boolean;
  /** Of the changes of one revision, only the last has one. */
  cursor?: string;
}

/** `listing`: forget all that you know, for the present state follows. `listed`: that state is whole. */
export type WatchEvent = { type: "listing"; missed: boolean } | { type: "listed"; cursor?: string } | KeyEvent;

export type LostReason =
  | "deadline_passed"
  | "forced"
  | "released"
  | "max_hold"
  | "cancelled"
  | "closed"
  | "expired"
  | "reported_dead"
  | "evicted"
  | "cluster_reset"
  | "unknown";

/** A refusal as the HTTP API states it. */
export interface Problem extends Partial<Owned> {
  status: number;
  code: string;
  detail?: string;
  field?: string;
  holder?: Holder;
  ticket?: number;
  outcome?: string;
  guard?: number;
  key?: string;
  modified?: bigint;
  cause?: string;
  retryAfterMs?: number;
}
