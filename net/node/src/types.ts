// The options and results of the public API. Epochs and revisions can exceed 2^53, so they are bigints.

import type { LostError } from "./errors.js";
import type { Lock } from "./held.js";
import type { LockHolder } from "./reentry.js";

/** The settings of a {@link Client}. */
export interface ClientOptions {
  /**
   * The URLs of proxies or nodes, as an array or a comma-separated string. Each URL is `http://HOST:PORT`,
   * `https://HOST:PORT` or `unix:/PATH`. An HTTP or HTTPS URL can end with a path prefix. The default is `PALISADE_URL`
   * or, if neither that variable nor `PALISADE_ENDPOINTS` is set, the ports of `palisade dev`.
   */
  url?: string | readonly string[] | undefined;
  /**
   * How long the session and its locks last without a renewal: 500 to 3,600,000 ms. The default is 30,000. The cluster
   * refuses a TTL above its limit `ttl-max`, which is 5 minutes by default.
   */
  ttlMs?: number | undefined;
  /** The name that other clients see for this client. The default is `HOST:PID`. */
  owner?: string | undefined;
  /**
   * Makes the proxy release the client's locks as soon as this process ends, without waiting for the TTL. A tied client
   * needs the `unix:` URL of a proxy on the same host.
   */
  tied?: boolean | undefined;
  /** How long {@link Client.close} lets open locks and jobs finish before it stops them. The default is 5,000 ms. */
  closeGraceMs?: number | undefined;
  /**
   * Tracks the caller of every lock, election and job callback, for {@link Client.holds}. This is off by default,
   * because tracking can slow down every promise in the process.
   */
  trackCallers?: boolean | undefined;
  /**
   * The bearer token with which the client authenticates. This option takes precedence over `tokenFile`. If neither a
   * token nor a token file is set, the client uses `PALISADE_TOKEN`.
   */
  token?: string | undefined;
  /**
   * The path of a file that contains the bearer token. You can replace the file while the client runs. The default is
   * `PALISADE_TOKEN_FILE`. A pipe is read once, and the constructor waits for its writer.
   */
  tokenFile?: string | undefined;
  /**
   * The path of a PEM file with the CA certificates to trust. You can replace the file while the client runs. The
   * default is `PALISADE_AUTHORITIES` or, if that variable is not set, Node's built-in CAs.
   */
  authorities?: string | undefined;
  /**
   * The ID of the only cluster that the client may use, as printed by `palisade status`. The default is
   * `PALISADE_CLUSTER_ID`. Without an ID, the client stays with the first cluster that responds.
   */
  clusterId?: string | undefined;
  /**
   * Receives the client's log messages. By default, warnings and errors go to `process.emitWarning`, and other messages
   * are dropped.
   */
  logger?: Logger | undefined;
}

/**
 * A destination for the client's log messages. `console` and the loggers of pino and winston all fit this interface.
 * Messages never contain secrets.
 */
export interface Logger {
  /** Logs a detail, such as a failed attempt to send a request. */
  debug(message: string): unknown;
  /** Logs an event such as a failover, or the start or end of an outage. */
  info(message: string): unknown;
  /** Logs a problem such as a lost lock or failing renewals. */
  warn(message: string): unknown;
  /** Logs a serious problem, such as a URL that leads to another cluster. */
  error(message: string): unknown;
}

/** The options that every request accepts. */
export interface CallOptions {
  /**
   * Cancels the call, which then throws the signal's reason. The signal does not release a key that has already been
   * granted.
   */
  signal?: AbortSignal | undefined;
}

/** The options of a call that waits for a key. */
export interface WaitOptions extends CallOptions {
  /**
   * How many milliseconds to wait for the key before throwing {@link BusyError}. With 0, the call does not join the
   * queue. By default, {@link Client.once} waits for an hour, and other calls wait without a limit.
   */
  timeoutMs?: number | undefined;
}

/** The options of a call that acquires a lock, a leadership or a job. */
export interface HoldOptions extends WaitOptions {
  /**
   * The maximum time to hold the key, in milliseconds from the grant. After that time, the key is lost with the reason
   * `max_hold`, and the client then releases the key. By default, there is no limit. The option is ignored for a key
   * that the call re-enters.
   */
  maxHoldMs?: number | undefined;
  /**
   * The resource that checks the fence. The client takes over there before your code gets the key, so the resource
   * rejects all earlier holders. A re-entered lock does not take over twice at one resource.
   *
   * If the takeover fails, the client releases the key, and the call throws {@link TakeoverError}. A job then uses no
   * attempt. {@link Client.lead} campaigns again if the error has `mayRetry`. The call's `signal` and `maxHoldMs` limit
   * the takeover, but `timeoutMs` does not.
   */
  fenceAt?: FenceAt | undefined;
}

/** One resource that checks fences, or an array of resources at which to take over in order. */
export type FenceAt = FenceTarget | readonly FenceTarget[];

/**
 * A resource that checks fences:
 *
 * - A pool or connection of `pg` or `mysql2`. A connection must not have a transaction open.
 * - A database of `node:sqlite` or `better-sqlite3`.
 * - The HTTP or HTTPS URL of a gate, with a path that the key protects. The client verifies the gate's certificate with
 *   its `authorities`, and never sends its token to the gate.
 * - A function that takes over at any other resource.
 */
export type FenceTarget =
  | { query(...values: never[]): unknown }
  | { prepare(statement: string): unknown }
  | string
  | { readonly href: string }
  | TakeOver;

/** A function that takes over at a resource. It must throw, or return a promise that rejects, if the takeover fails. */
export type TakeOver = (fence: string, cluster: string, details: TakeOverDetails) => unknown;

/** What a {@link TakeOver} function gets besides {@link Lock.fence} and {@link Lock.cluster}. */
export interface TakeOverDetails {
  /** The grant's {@link Lock.signature}, if the cluster signs fences. */
  signature?: string | undefined;
  /** Aborts when the client stops waiting for the takeover. */
  signal: AbortSignal;
}

/** The options of {@link Client.lockAll}. `timeoutMs` covers all keys, and `maxHoldMs` counts from the last grant. */
export interface LockAllOptions<Who = LockHolder> extends HoldOptions {
  /** Requests a shared lock, which other shared holders can hold at the same time. */
  shared?: boolean | undefined;
  /**
   * Makes the lock re-entrant. If this holder from {@link Client.holder} already has the key, the call gets another
   * level of that grant without waiting. The call must use the same `resource` and `of` as the first level, and cannot
   * be exclusive if the first level is shared.
   */
  holder?: Who | undefined;
}

/** The options of {@link Client.lock}. Set either `resource` or `advisory: true`, but not both. */
export type LockOptions<Resource = string, Who = LockHolder> = LockAllOptions<Who> & {
  /**
   * Requests one free place in the pool (semaphore) that has this key, and gives the pool's size. {@link Lock.place} is
   * the place that was granted. An existing pool keeps its size. The request fails if the pool has always had more
   * places. For any other difference, the client logs a warning.
   */
  of?: number | undefined;
  /**
   * Keeps the key locked if the session expires, until an operator frees the key. Use this for a resource that cannot
   * check a fence. The option cannot be combined with `maxHoldMs`.
   */
  quarantine?: boolean | undefined;
} & (
    | {
        /** The name of what the lock protects, such as a database. That resource should check the lock's fence. */
        resource: Resource;
        /** Must be omitted or false if `resource` is set. */
        advisory?: false | undefined;
      }
    | {
        /** Must be omitted for an advisory lock. */
        resource?: undefined;
        /** Declares that no resource checks the fence. Use this when running twice would only waste work. */
        advisory: true;
      }
  );

/** A fixed string, or a function that computes the string from the arguments of each call. */
export type FromArguments<A extends unknown[]> = string | ((...args: A) => string);

/**
 * The options of {@link Client.locked}. `resource` can be a function of each call's arguments, and `holder` must be.
 */
export type LockedOptions<A extends unknown[]> = LockOptions<
  FromArguments<A>,
  (...args: A) => LockHolder | undefined
> & {
  /**
   * Makes a call that does not get the lock return `undefined` instead of throwing. The call waits for the lock only if
   * you also set `timeoutMs`.
   */
  skipIfBusy?: boolean | undefined;
};

/** The options of {@link Client.elect}. */
export interface ElectOptions extends HoldOptions {
  /** The value that other clients read while this candidate leads, such as an address. The default is empty. */
  value?: Value | undefined;
}

/** The options of {@link Client.lead}. `maxHoldMs` applies to each leadership. */
export interface LeadOptions extends Omit<ElectOptions, "timeoutMs" | "signal"> {
  /**
   * Stops the candidate. If the candidate is the leader, the client aborts `leader.signal`, waits for the work to
   * finish, and resigns. `lead` then throws this signal's reason.
   *
   * If the work is still running after 10 s, the client logs a warning, and keeps the leadership.
   */
  signal?: AbortSignal | undefined;
  /** Called when a leadership has been lost, after the work has finished. The next campaign waits for this callback. */
  onLost?: ((error: LostError) => unknown) | undefined;
  /**
   * Called with the current leader, and again after each change. The argument is `undefined` while the election has no
   * leader. Calls never overlap, and a slow callback skips to the newest leader.
   */
  onLeader?: ((leader: ObservedLeader | undefined) => unknown) | undefined;
}

/** The options of {@link Client.share}. Set either `resource` or `advisory: true`, but not both. */
export type ShareOptions = Pick<HoldOptions, "fenceAt"> & {
  /** The number of places. For an existing pool, pass any size from the pool's smallest to its present one. */
  of: number;
  /** The most places that this member holds: 1 to 10,000. The default is 256. */
  maxPlaces?: number | undefined;
  /**
   * How long the work of a place may go on after its signal has aborted. After that time, the place is lost with the
   * reason `max_hold`, and the client releases it. The default is 30,000 ms.
   */
  stopTimeoutMs?: number | undefined;
  /** Leaves the pool. The client stops all work, and releases the places. `share` then throws this signal's reason. */
  signal?: AbortSignal | undefined;
} & ({ resource: string; advisory?: false | undefined } | { resource?: undefined; advisory: true });

/** A plain object or a `Map` with one entry for each key. */
export type ByKey<T> = Readonly<Record<string, T>> | ReadonlyMap<string, T>;

/** The revision of a key, as read from {@link Item.modified}. Revision 0 means that the key does not exist. */
export type Revision = bigint | number | string;

/** The options that every write to keys accepts. */
export interface GuardOptions extends CallOptions {
  /**
   * Applies the write only if this grant is still held. Otherwise, the write throws {@link LostError}. Pass a lock, a
   * leadership, a run, or the fence of any client's grant. An explicit `undefined` throws `TypeError`, so that an unset
   * variable cannot remove the guard.
   */
  ifHeld?: Lock | string;
}

/**
 * The changes and guards of {@link Client.write}. A write can change 1 to 8 keys, and can have up to 8 guards. A value
 * can be at most 16 KiB, and all keys and values together can be at most 20,000 bytes. All keys, including the key of
 * the `ifHeld` lock, must be in the same shard. To ensure that, give the keys the same `{tag}`.
 */
export interface WriteOptions extends GuardOptions {
  /** The lasting (persistent) keys to set, with their values. A lasting key exists until it is deleted. */
  set?: ByKey<Value> | undefined;
  /** The ephemeral keys to set, with their values. These keys are deleted when the client's session ends. */
  ephemeral?: ByKey<Value> | undefined;
  /** The keys to delete. A key that does not exist is not an error. */
  delete?: readonly string[] | undefined;
  /**
   * Applies the write only if each key has the given revision. Otherwise, the write throws {@link ConflictError}.
   * Revision 0 requires that the key does not exist.
   */
  ifRevision?: ByKey<Revision> | undefined;
}

/** The options of {@link Client.set} and {@link Client.delete}. */
export interface SetOptions extends GuardOptions {
  /**
   * Applies the write only if the key has this revision. Otherwise, the write throws {@link ConflictError}. Revision 0
   * requires that the key does not exist. An explicit `undefined` throws `TypeError`.
   */
  ifRevision?: Revision;
}

/** The options of {@link Client.update}. */
export interface UpdateOptions extends GuardOptions {
  /**
   * For how many milliseconds conflicts are retried. After that time, a conflict throws {@link ConflictError}. By
   * default, there is no limit.
   */
  timeoutMs?: number | undefined;
}

/**
 * A function that computes a key's new value for {@link Client.update}. Both arguments are `undefined` if the key does
 * not exist. If the old value is not UTF-8, read `item.bytes` and return a `Uint8Array`, because returning a string
 * throws `TypeError`.
 */
export type Updater<V extends Value> = (value: string | undefined, item: Item | undefined) => V | PromiseLike<V>;

/**
 * The options of {@link Client.once}. A slot is one occurrence of a job, such as the backup for one day. Set either
 * `slot`, or both `schedule` and `zone`.
 */
export interface OnceOptions extends HoldOptions {
  /** `day`, `hour` or `week` for the current period in this host's time zone, or a name such as `v42`. */
  slot?: string | undefined;
  /** A cron expression, to use instead of `slot`. The slot is the scheduled time that has last passed. */
  schedule?: string | undefined;
  /** The time zone of `schedule`, such as `Europe/Berlin`. */
  zone?: string | undefined;
  /** The maximum number of attempts for a slot, counted across all hosts. The default is 2. */
  tries?: number | undefined;
  /** The minimum delay between the end of one attempt and the start of the next, in milliseconds. The default is 0. */
  retryAfterMs?: number | undefined;
}

/** The options of a read, such as {@link Client.get}. */
export interface ReadOptions extends CallOptions {
  /**
   * How up to date the result must be:
   *
   * - `linearizable`, the default, reflects every change that was acknowledged before the read began.
   * - `lease` is linearizable only if the nodes' clocks are reliable.
   * - `stale` can be out of date, but works even if the cluster has no leader.
   */
  consistency?: "linearizable" | "lease" | "stale" | undefined;
}

/** The options of {@link Client.watch}. Set either `key` or `prefix`, but not both. */
export type WatchOptions = CallOptions & {
  /**
   * The cursor of the last event that you processed. The watch then continues after that event, instead of starting
   * with the current state.
   */
  cursor?: string | undefined;
} & (
    | {
        /** The single key to watch. */
        key: string;
        /** Must be omitted if `key` is set. */
        prefix?: undefined;
      }
    | {
        /** Must be omitted if `prefix` is set. */
        key?: undefined;
        /** Watches all keys that start with this text. An empty prefix matches all keys. */
        prefix: string;
      }
  );

/** A value to store, of at most 16 KiB. A string is stored as UTF-8. */
export type Value = string | Uint8Array;

/** A stored value, as text and as bytes. */
export interface Contents {
  /** The value as text. Bytes that are not valid UTF-8 are replaced, so use `bytes` for binary data. */
  value: string;
  /** The exact bytes of the value. */
  bytes: Uint8Array;
}

/** Identifies the session that a record belongs to. */
export interface Owned {
  /** The ID of the session. */
  sessionId: string;
  /** The session's owner name, such as `HOST:PID`, if the session has one. */
  owner?: string;
}

/** A session that holds a key. */
export interface Holder extends Owned {
  /** A tag that distinguishes two runs of the same owner, if the holder set one. */
  incarnation?: string;
  /** The epoch of the holder's grant. */
  epoch: bigint;
  /** Whether the lock is held in shared mode. */
  shared: boolean;
  /** How long the key has been held, in milliseconds. */
  heldMs: number;
  /**
   * The state of the holder's session:
   *
   * - `live`: the session is alive.
   * - `ending`: the session has ended, and the key is about to be released.
   * - `quarantined`: the session has ended, and the key stays locked until an operator frees it.
   */
  standing: string;
}

/** A session in the cluster's queue for a key. */
export interface Waiter extends Owned {
  /** Whether the waiter requested shared mode. */
  shared: boolean;
  /** How long the wait has lasted, in milliseconds. */
  waitedMs: number;
}

/** The start or the end of a grant. */
export interface Transition extends Owned {
  /** What happened, such as `granted` or `released`. */
  what: string;
  /** Why the holder's session ended. */
  cause?: string;
  /** The epoch of the grant. */
  epoch: bigint;
  /** Milliseconds since the transition. */
  agoMs: number;
  /** The operator who ended the grant. */
  by?: string;
  /** The reason that the operator gave. */
  reason?: string;
}

/**
 * The state of a lock, an election or a job, as returned by {@link Client.describe}. For an election, `value` and
 * `bytes` are the leader's value.
 */
export interface Description extends Partial<Contents> {
  /** The kind of key, such as `fenced`, `advisory` or `election`. Absent if the cluster has no record of the key. */
  class?: string;
  /** The resource that the key protects, if any. */
  resource?: string;
  /** The epoch of the key's most recent grant. */
  epoch: bigint;
  /** The number of holders. */
  holding: number;
  /** The first 100 holders. */
  holders: Holder[];
  /** The number of waiters in the cluster's queue. Callers that are still queued inside a client are not counted. */
  waiting: number;
  /** The first 100 waiters. */
  waiters?: Waiter[];
  /** The last 8 transitions, newest first. */
  transitions?: Transition[];
}

/** The leader of an election and its published value, as yielded by {@link Client.observe}. */
export interface ObservedLeader extends Owned, Contents {
  /** The epoch of the leadership. Each new leader has a higher epoch. */
  epoch: bigint;
}

/** The leader of an election and its published value, as returned by {@link Client.leader}. */
export interface Leader extends ObservedLeader {
  /** The state of the leader's session: `live`, `ending` or `quarantined`. See {@link Holder.standing}. */
  standing: string;
}

/** A lasting (persistent) or ephemeral key with its value. */
export interface Item extends Owned, Contents {
  /** The name of the key. */
  key: string;
  /** The revision at which the key was created. */
  created: bigint;
  /** The revision of the key's last change. Pass it as `ifRevision` for a compare-and-set. */
  modified: bigint;
  /**
   * Whether the key is lasting rather than ephemeral. A lasting key belongs to no session, so its `sessionId` is `0-0`,
   * and its `owner` is the last writer.
   */
  lasting: boolean;
  /** Whether the key's session has ended, so that the key is about to be deleted. */
  ending: boolean;
}

/** A value that the holder of a key has saved for later holders with {@link Lock.setNote}. */
export interface Note extends Contents {
  /** The epoch of the grant that wrote the note. */
  epoch: bigint;
}

/** A warning that another key protects the resource of a lock. The two locks do not exclude each other. */
export interface ResourceConflict {
  /** The resource. */
  resource: string;
  /** Another key that protects the resource. */
  other: string;
  /** The number of keys that protect the resource, including the key of this lock. */
  keys: number;
}

/** The cluster's record of the latest run of one of a job's slots. */
export interface RunRecord {
  /** The name of the job. */
  key: string;
  /** The name of the slot. */
  slot: string;
  /** The state of the run. `lost` means that the run ended without a result. */
  state: "running" | "done" | "failed" | "lost";
  /** The exit status of a run that is `done` or `failed`. Status 0 means success. */
  status?: number;
  /** The number of attempts that the slot has used. */
  tries: number;
  /** The epoch of the run's grant. */
  epoch: bigint;
  /** The name of the client that started the run. */
  owner?: string;
  /** Milliseconds since the run ended, or since it started if it is still running. */
  agoMs: number;
  /** When the run ended, or when it started if it is still running, as a UTC time such as `2026-10-25T04:00:07Z`. */
  time: string;
}

/** The result of {@link Client.once}. Check `ran` to see whether this call ran the job. */
export type Once<T> =
  | {
      /** This call ran the job, and the cluster recorded the success. */
      ran: true;
      /** The result of the callback. */
      value: T;
    }
  | {
      /** The slot had already succeeded, so this call did not run the job. */
      ran: false;
      /** The run that succeeded, if the cluster reported one. */
      record?: RunRecord;
    };

/** A watch event about one key. The manual's HTTP API reference lists all values of `what` and `cause`. */
export interface KeyEvent extends Partial<Owned>, Partial<Contents> {
  /** `row` is one entry of the current state. `change` is one change. */
  type: "row" | "change";
  /** The kind of key. Elections and jobs are in the `lock` space. */
  space: "lock" | "ephemeral" | "lasting" | "note";
  /** The state of a row, such as `held`, or the kind of change, such as `granted`, `put` or `deleted`. */
  what: string;
  /** The key that the event is about. */
  key: string;
  /** The revision of the row or change. With several shards, you can compare revisions only within one shard. */
  revision: bigint;
  /** The epoch of the grant, for a lock or a note. */
  epoch?: bigint;
  /** The barrier of the grant, for a lock. */
  barrier?: bigint;
  /** The revision at which a lasting or ephemeral key was created. */
  created?: bigint;
  /** The revision of a lasting or ephemeral key's last change. */
  modified?: bigint;
  /** Why a lock was released or an ephemeral key disappeared, such as `expired`. */
  cause?: string;
  /** Whether the session that holds the key has ended. */
  ending?: boolean;
  /** True if the watch had fallen far behind, and older changes that this change supersedes were omitted. */
  coalesced?: boolean;
  /**
   * The position from which a new watch can resume after this event. Absent during a listing. If one revision has
   * several changes, only the last change has a cursor.
   */
  cursor?: string;
}

/**
 * An event from {@link Client.watch}. A watch without a cursor starts with `listing`, one `row` for each entry of the
 * current state, and `listed`. After that, each change produces a `change` event.
 */
export type WatchEvent =
  | {
      /** A listing of the current state starts. Discard the state that you have built from earlier events. */
      type: "listing";
      /** Whether the watch has skipped changes. */
      missed: boolean;
    }
  | {
      /** The listing has ended: you have received the complete current state. */
      type: "listed";
      /** The position from which a new watch can resume after the listing. */
      cursor?: string;
    }
  | KeyEvent;

/**
 * Why a key is no longer held, as given in {@link LostError.reason}:
 *
 * - `deadline_passed`: the client could not renew the session in time.
 * - `forced`: an operator released the lock by force.
 * - `released`: you released the key.
 * - `max_hold`: `maxHoldMs` or `stopTimeoutMs` has passed.
 * - `cancelled`: {@link Client.lead} or {@link Client.share} was stopped, or a place moves to another member.
 * - `closed`: the client or its session was closed.
 * - `expired`: the cluster expired the session.
 * - `reported_dead`: the session's process was reported dead.
 * - `evicted`: an operator evicted the session.
 * - `not_allowed`: the client no longer has the permission to put a registered key.
 * - `cluster_reset`: the cluster was restored or replaced.
 * - `unknown`: the cluster no longer recognizes the session or the grant.
 */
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
  | "not_allowed"
  | "cluster_reset"
  | "unknown";

/**
 * An error response from a proxy or the cluster, as given in {@link RefusedError.problem}. The manual's HTTP API
 * reference lists all codes. For `owned_by_other`, `sessionId` and `owner` identify the session that owns the key.
 */
export interface Problem extends Partial<Owned> {
  /** The HTTP status of the response. */
  status: number;
  /** The kind of error, such as `not_allowed`. Codes are stable across releases. */
  code: string;
  /** A description of the error for people. The wording can change between releases. */
  detail?: string;
  /** For `bad_request`, the invalid field of the request. */
  field?: string;
  /** For `limit_reached`, the value of the limit. */
  limit?: number;
  /** For `held`, the holder of the key. */
  holder?: Holder;
  /** For `ticket_finished` and `ticket_mismatch`, the number that identifies the request within its session. */
  ticket?: number;
  /** For `ticket_finished`, how the request ended, such as `released` or `forced`. */
  outcome?: string;
  /** For `guard_failed`, the position of the false guard, starting at 0. */
  guard?: number;
  /** For `guard_failed`, the key of the false guard. */
  key?: string;
  /** For `guard_failed` on a revision, the key's current revision. */
  modified?: bigint;
  /**
   * Which cause of the code applies, such as `keys_per_session` for `limit_reached`, or `expired` for `session_ended`.
   * Causes are stable across releases.
   */
  cause?: string;
  /** For `too_many_requests`, how many milliseconds to wait before a retry. */
  retryAfterMs?: number;
}
