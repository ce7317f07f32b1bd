import type { Holder, LostReason, Problem, RunRecord } from "./types.js";

/** What all errors of the client extend, but for `TypeError` at a wrong argument and the reason of a signal. */
export class PalisadeError extends Error {
  override name = "PalisadeError";

  constructor(
    /** It never changes, unlike the message. */
    readonly code: string,
    message: string,
    options?: ErrorOptions,
  ) {
    super(message, options);
  }

  /** For `JSON.stringify`, which leaves out an error's message. */
  toJSON(): object {
    return { ...this, message: this.message };
  }
}

/** The key was not granted in time. */
export class BusyError extends PalisadeError {
  override name = "BusyError";

  constructor(
    readonly key: string,
    readonly holder?: Holder,
  ) {
    super("busy", `${key} is held by ${holder?.owner ?? holder?.sessionId ?? "another"}`);
  }
}

/** A write was guarded by a revision that the key does not have. Nothing was changed. */
export class ConflictError extends PalisadeError {
  override name = "ConflictError";

  constructor(
    readonly key: string,
    /** The key's present revision, or 0 if it is absent. */
    readonly modified: bigint,
  ) {
    const state = modified ? `has the revision ${modified}` : "is absent";
    super("conflict", `nothing was written, because ${key} ${state}. Read the key again, or use update()`);
  }

  override toJSON(): object {
    return { ...super.toJSON(), modified: String(this.modified) };
  }
}

const LOSSES: Record<LostReason, string> = {
  deadline_passed: "no renewal was confirmed in time: they failed, or this process stood still",
  forced: "an operator has released it by force; `palisade describe KEY` says who and why",
  released: "it was released",
  max_hold: "its longest hold (`maxHoldMs`) has passed",
  cancelled: "its candidate was told to stop",
  closed: "its session was closed",
  expired: "its session has expired",
  reported_dead: "its session was reported dead; `palisade describe KEY` says who and why",
  evicted: "an operator has evicted its session; `palisade describe KEY` says who and why",
  cluster_reset: "the cluster was restored, or is another one",
  unknown: "the cluster no longer knows it",
};

/** What was held or awaited is gone, and does not come back. */
export class LostError extends PalisadeError {
  override name = "LostError";

  constructor(
    readonly reason: LostReason,
    options?: ErrorOptions,
  ) {
    const cause = options?.cause instanceof Error ? `. The last attempt: ${options.cause.message}` : "";
    super("lost", `the claim is lost, because ${LOSSES[reason] ?? reason}${cause}`, options);
  }
}

/** No proxy, or no leader, has answered. */
export class UnavailableError extends PalisadeError {
  override name = "UnavailableError";

  constructor(detail: string, advice = "Check that it runs, and that `url` or PALISADE_URL is right") {
    super("unavailable", `Palisade does not answer (${detail}). ${advice}`);
  }
}

/** The cluster or a proxy has refused. `code` is that of the problem, such as `not_allowed`. */
export class RefusedError extends PalisadeError {
  override name = "RefusedError";

  constructor(readonly problem: Problem) {
    super(problem.code, explain(problem));
  }
}

function explain({ code, detail = code }: Problem): string {
  if (code === "limit_reached" && detail.includes("held, awaited or put")) {
    return `${detail}. A client has one session in each shard: release some keys, or use a further client`;
  }
  if (code === "no_route") return `${detail}. Check the URL, and upgrade the proxy if it runs an earlier release`;
  if (code !== "foreign_origin" || detail.includes("balancer")) return detail;
  return `${detail}. If a load balancer passes the requests on, make it send \`Host: localhost\``;
}

/** The slot has had all its tries, without a success. */
export class GivenUpError extends PalisadeError {
  override name = "GivenUpError";

  constructor(
    key: string,
    slot: string,
    readonly record?: RunRecord,
  ) {
    super("given_up", `the slot ${slot} of ${key} has had its tries. Ask with more \`tries\` to run it again`);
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
