// What callers give and get. Epochs and revisions can pass 2^53, so they are bigints.

export interface ClientOptions {
  /** Proxies or nodes, in a list or with commas. By default `PALISADE_URL`, or else those of `palisade dev`. */
  url?: string | readonly string[];
  /** How long the locks of a silent client stay held: 500 to 3,600,000, and 30,000 by default. */
  ttlMs?: number;
  /** Who others see as the holder. By default `HOST:PID`. */
  owner?: string;
  /** Frees the locks at once when this process dies. It needs a `unix:` URL. */
  tied?: boolean;
  token?: string;
  /** By default `PALISADE_TOKEN_FILE`. It may be replaced while the client runs. */
  tokenFile?: string;
  /** A PEM file with the authorities to trust. By default `PALISADE_AUTHORITIES`, or else those that Node trusts. */
  authorities?: string;
}

export interface CallOptions {
  /** Ends the call, which then throws the signal's reason. It has no effect on what was already granted. */
  signal?: AbortSignal;
}

export interface WaitOptions extends CallOptions {
  /** How long to wait for the key before `BusyError`. With 0 the call does not queue. */
  timeoutMs?: number;
}

/** A lock names the resource that its fence protects, or says that it is only advisory. */
export type LockOptions = WaitOptions & {
  shared?: boolean;
  /** Asks for any free one of so many places of the pool `key`. `lock.place` says which. */
  of?: number;
} & ({ resource: string; advisory?: false } | { resource?: undefined; advisory: true });

export interface ElectOptions extends WaitOptions {
  /** What others read of the leader, such as its address. */
  value?: Value;
}

export interface OnceOptions extends WaitOptions {
  /** `day`, `hour` or `week` of the local calendar, or a name for the piece of work. */
  slot?: string;
  /** In the place of `slot`, a line of cron. The slot is its instant that is nearest to now. */
  schedule?: string;
  /** The time zone of `schedule`, such as Europe/Berlin. */
  zone?: string;
  /** How often all hosts together may begin the slot. By default 2. */
  tries?: number;
  /** How long after the end of a try the next may begin. By default at once. */
  retryAfterMs?: number;
}

export interface ReadOptions extends CallOptions {
  consistency?: "linearizable" | "lease" | "stale";
}

export type WatchOptions = CallOptions & {
  /** The cursor of an earlier event: the watch goes on behind it, and does not begin with the present state. */
  cursor?: string;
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

export interface Leader extends Owned, Contents {
  epoch: bigint;
  standing: string;
}

/** An ephemeral key. */
export interface Item extends Owned, Contents {
  key: string;
  created: bigint;
  modified: bigint;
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
  space: "lock" | "ephemeral" | "note";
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
  cause?: string;
  retryAfterMs?: number;
}
