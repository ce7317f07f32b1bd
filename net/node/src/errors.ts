import { now } from "./clock.js";
import type { Holder, LostReason, Problem, RunRecord } from "./types.js";

const lossTimes = new WeakMap<Error, number>();

/** @internal Separates a message from its hint, which comes last. */
export const HINT = "; hint: ";

/** @internal Begins the message of a write whose outcome is unknown. */
export const UNCONFIRMED = "the write was not confirmed but may have been applied: ";

/** An aborted write throws the application's own object, which may not take another property. */
const unknownOutcomes = new WeakSet<object>();

/**
 * Returns whether the write that threw this error may have been applied, or may still be applied. If the result is
 * false, the write has changed nothing.
 *
 * This also works for the reason of an aborted signal. A reason that is not an object always gives true, and so does a
 * reason that has aborted any write in flight.
 */
export function mayHaveBeenApplied(error: unknown): boolean {
  return Object(error) !== error || unknownOutcomes.has(error as object);
}

/** @internal */
export function markUnknown<E>(error: E): E {
  unknownOutcomes.add(Object(error) as object);
  return error;
}

/** @internal */
export function inDoubt(cause: unknown): UnavailableError {
  return new UnavailableError((cause as Error).message, undefined, true);
}

/** @internal For a text that quotes keys or owners, whose authors must not be able to write a hint. */
export function unhinted(text: string): string {
  return text.replaceAll(HINT, ", hint: ");
}

/** @internal How a message quotes a key, or any other text that is not the library's own. */
export function quoted(text: string): string {
  return unhinted(`"${text}"`);
}

/** Replaces the message's hint, if it has one, so that the message ends with a single hint. */
function withHint(message: string, hint: string): string {
  return `${message.split(HINT)[0]}${HINT}${hint}`;
}

/**
 * The base class of the client's errors. There are two exceptions: an invalid argument throws `TypeError`, and an
 * aborted call throws the reason of its signal.
 */
export class PalisadeError extends Error {
  /** The name of the error's class. */
  override name = "PalisadeError";

  /** Creates an error with a code and a message. */
  constructor(
    /**
     * The kind of error: `busy`, `conflict`, `lost`, `unavailable`, `given_up`, `takeover_failed`, `closed`,
     * `misconfigured`, or the code of a {@link Problem}. Codes are stable across releases, but messages can change.
     */
    readonly code: string,
    message: string,
    options?: ErrorOptions,
  ) {
    super(message, options);
  }

  /** Returns the error's fields for `JSON.stringify`, including the message, which `JSON.stringify` would omit. */
  toJSON(): object {
    return { ...this, message: this.message };
  }
}

/** The key was not granted in time, because another caller holds it. The `code` is `busy`. */
export class BusyError extends PalisadeError {
  override name = "BusyError";

  /** Creates an error for a key that is held. */
  constructor(
    /** The key that was requested. */
    readonly key: string,
    /** The holder of the key, if known. */
    readonly holder?: Holder,
  ) {
    const session = holder ? `session ${holder.sessionId}` : "another session";
    const state = holder?.standing === "quarantined" ? ", and is in quarantine until an operator frees it" : "";
    super("busy", unhinted(`"${key}" is held by ${holder?.owner ?? session}${state}`));
  }
}

/**
 * A write was rejected because a key does not have the revision that `ifRevision` required. Nothing was changed. The
 * `code` is `conflict`.
 */
export class ConflictError extends PalisadeError {
  override name = "ConflictError";

  /** Creates an error for a key whose revision did not match. */
  constructor(
    /** The key whose revision did not match. */
    readonly key: string,
    /** The key's current revision, or 0 if the key does not exist. */
    readonly modified: bigint,
  ) {
    const state = modified ? `has revision ${modified}` : "does not exist";
    super("conflict", `nothing was written, because ${quoted(key)} ${state}; hint: read the key again and retry`);
  }

  /** Returns the error's fields for `JSON.stringify`, with `modified` as a string of digits. */
  override toJSON(): object {
    return { ...super.toJSON(), modified: String(this.modified) };
  }
}

const NOT_HELD = "the key is no longer held: ";
const WHO = "run `palisade describe` with the key to see who did it and why";
const LOSSES: Record<LostReason, string> = {
  deadline_passed:
    "the session was not renewed in time; hint: if this process was paused or the cluster was slow, use a longer TTL",
  forced: `an operator released the lock by force; hint: ${WHO}`,
  released: "it was released",
  max_hold:
    "the maximum hold time was exceeded; hint: finish the work sooner, or raise `maxHoldMs` or `stopTimeoutMs`",
  cancelled: "the candidate or the member was stopped, or the place moves to another member",
  closed: "the session was closed",
  expired: "the session expired",
  reported_dead: `the session was reported dead; hint: ${WHO}`,
  evicted: `an operator evicted the session; hint: ${WHO}`,
  not_allowed: "a permission was refused",
  cluster_reset: "the cluster was restored or replaced",
  unknown:
    "the cluster no longer recognizes the session or the grant; " +
    "hint: run `palisade history` with the key to see how the grant ended",
};

/**
 * A lock, leadership, job run or registration is no longer held, or a wait has lost its position in the queue. The loss
 * is permanent: to continue, acquire the key again. The `code` is `lost`.
 */
export class LostError extends PalisadeError {
  override name = "LostError";

  /** Creates an error for a loss with the given reason. */
  constructor(
    /** Why the key is no longer held. */
    readonly reason: LostReason,
    options?: ErrorOptions,
  ) {
    const why = LOSSES[reason] ?? `the session ended (${reason})`;
    const cause = options?.cause instanceof Error ? options.cause.message : undefined;
    super("lost", NOT_HELD + (cause ? `${why.split(HINT)[0]} because ${cause}` : why), options);
    lossTimes.set(this, now());
  }
}

/** @internal Whether this is a loss that the client knew of before that time. */
export function isLossBefore(time: number, error: Error): boolean {
  return (lossTimes.get(error) ?? Infinity) < time;
}

/** @internal Whether somebody has ended the session to stop its process, which must then not return automatically. */
export function isBanishment({ reason }: LostError): boolean {
  return reason === "evicted" || reason === "reported_dead";
}

/** @internal The log line for the loss of these keys. */
export function lossOf(keys: string, error: LostError): string {
  return `lost ${unhinted(keys)}: ${error.message.replace(NOT_HELD, "")}`;
}

/** @internal Puts a list of failures after a statement. A hint that ends the list takes the place of `advice`. */
export function withFailures(
  statement: string,
  failures: string,
  advice = "check that the cluster is running, and check the client's URL or PALISADE_URL",
): string {
  const [list, hint = advice] = failures.split(HINT);
  return `${statement} (${list})${HINT}${hint}`;
}

/**
 * No proxy responded in time, or the cluster had no leader. For a write, {@link mayHaveBeenApplied} tells whether the
 * outcome is unknown. The `code` is `unavailable`.
 */
export class UnavailableError extends PalisadeError {
  override name = "UnavailableError";

  /**
   * Creates an error for a call that got no response.
   *
   * @param detail - The failures that occurred.
   * @param advice - A hint that replaces the default hint.
   * @param isWrite - Whether the call was a write that may have been applied.
   */
  constructor(detail: string, advice?: string, isWrite = false) {
    const message = isWrite
      ? withHint(UNCONFIRMED + detail, "the write can still arrive, so guard a retry with `ifRevision`")
      : withFailures("the cluster is unavailable", detail, advice);
    super("unavailable", message);
    if (isWrite) markUnknown(this);
  }
}

/**
 * The cluster or a proxy rejected the request. The `code` is the code of the {@link Problem}, such as `not_allowed`.
 */
export class RefusedError extends PalisadeError {
  override name = "RefusedError";

  /** Creates an error from an error response. */
  constructor(
    /** The complete error response. */
    readonly problem: Problem,
  ) {
    super(problem.code, explain(problem));
  }
}

function explain(problem: Problem): string {
  const { code, cause, detail = code } = problem;
  if (code === "limit_reached" && cause === "keys_per_session") {
    return withHint(detail, "release some keys, or use an additional client");
  }
  if (code === "no_route") return withHint(detail, "check the URL");
  if (code === "unauthenticated") {
    return withHint(detail, "check the token in `token`, `tokenFile` or PALISADE_TOKEN_FILE");
  }
  return detail;
}

/**
 * A job's slot has not succeeded and cannot start again. Either the slot has used all its attempts, or `retryAfterMs`
 * delays the next attempt beyond the call's timeout. The `code` is `given_up`.
 */
export class GivenUpError extends PalisadeError {
  override name = "GivenUpError";

  /** Creates an error for this slot of the job `key`. */
  constructor(
    key: string,
    slot: string,
    /** The latest run of the slot, if the cluster reported one. */
    readonly record?: RunRecord,
  ) {
    const after = record ? ` after attempt ${record.tries}` : "";
    const hint = "to run the slot again, allow more attempts or wait for the retry delay";
    super("given_up", `gave up on slot ${quoted(slot)} of job ${quoted(key)}${after}; hint: ${hint}`);
  }
}

const UNPREPARED = /palisade_take_over.* does not exist|no such table: palisade_take_over/;

/**
 * The takeover of `fenceAt` has failed. The key was released, and no work ran. The `cause` is the error of the driver,
 * the gate or the function. The `code` is `takeover_failed`.
 */
export class TakeoverError extends PalisadeError {
  override name = "TakeoverError";

  /** Creates an error for a takeover that has failed with this cause. */
  constructor(
    /** The key whose fence was to take over. */
    readonly key: string,
    /** Whether a later grant can succeed: the resource was down or busy, or the fence was superseded. */
    readonly mayRetry: boolean,
    cause: unknown,
  ) {
    // pg keeps the hint, which has the command that adopts a cluster, out of its message.
    const { message, code, hint } = Object(cause) as Record<string, unknown>;
    const text = `cannot take over with the fence of ${quoted(key)}: ${String(message || code || cause)}`;
    const advice = UNPREPARED.test(text) ? "apply the migration that `palisade sql` prints to this database" : hint;
    super("takeover_failed", typeof advice === "string" ? withHint(text, advice) : text, { cause });
  }
}

export function problemOf(error: unknown): Problem | undefined {
  return error instanceof RefusedError ? error.problem : undefined;
}

/** @internal Whether a proxy, a load balancer or the client's own bound has refused a request for its size. */
export function isTooLarge(error: unknown): boolean {
  return error instanceof Miss ? error.facts.tooLarge === true : problemOf(error)?.status === 413;
}

export function misconfigured(message: string): PalisadeError {
  return new PalisadeError("misconfigured", message);
}

/** @internal Unlike a URL that serves nothing yet, this is no outage that a candidate could outlast. */
export class MixedClustersError extends PalisadeError {
  constructor(found: string[]) {
    const hint = "correct the URLs, or set `clusterId` or PALISADE_CLUSTER_ID";
    super("misconfigured", `the URLs lead to different clusters (${found.join(", ")})${HINT}${hint}`);
  }
}

/** @internal An attempt has no answer that counts. Another route may give one, or this one later. */
export class Miss extends Error {
  constructor(
    message: string,
    readonly facts: {
      /** The URL or the certificates look wrong. */
      wrong?: boolean;
      /** The URL leads to another cluster. */
      foreign?: boolean;
      /** A kept connection was closed before the answer began, which is no failure of the route. */
      stale?: boolean;
      retryAfterMs?: number;
      /** Of an answer that may not pass by itself, whether it was real or not. */
      status?: number;
      /** Of the problem, if the answer was real. */
      code?: string;
      /** The request or its answer was too large. */
      tooLarge?: boolean;
      /** What to report if no route does better. */
      refusal?: RefusedError;
    } = {},
  ) {
    super(message);
  }
}
