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

const LOSSES: Record<LostReason, string> = {
  deadline_passed: "no renewal was confirmed in time: they failed, or this process stood still",
  forced: "an operator has released it by force",
  released: "it was released",
  closed: "its session was closed",
  expired: "its session has expired",
  reported_dead: "its session was reported dead",
  evicted: "an operator has evicted its session",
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
    const cause = options?.cause instanceof Error ? `. The last try: ${options.cause.message}` : "";
    super("lost", `the claim is lost, because ${LOSSES[reason] ?? reason}${cause}`, options);
  }
}

/** No proxy, or no leader, has answered. */
export class UnavailableError extends PalisadeError {
  override name = "UnavailableError";

  constructor(detail: string) {
    super("unavailable", `Palisade does not answer (${detail}). Does it run, and is PALISADE_URL right?`);
  }
}

/** The cluster or a proxy has refused. `code` is that of the problem, such as `not_allowed`. */
export class RefusedError extends PalisadeError {
  override name = "RefusedError";

  constructor(readonly problem: Problem) {
    const { code, detail = code } = problem;
    const isFull = code === "limit_reached" && detail.includes("held, awaited or put");
    super(code, isFull ? `${detail}. A client has one session: release some keys, or use a further client` : detail);
  }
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

export function misconfigured(message: string): PalisadeError {
  return new PalisadeError("misconfigured", message);
}
