// Sends a write, and tells its three outcomes apart: applied, not applied and unknown.

import { inDoubt, LostError, markUnknown, PalisadeError, problemOf, UNCONFIRMED } from "./errors.js";
import { TICKETS_MAX, type Session } from "./session.js";
import { onAbort, type Trigger } from "./waiting.js";

/** The cluster gives these refusals only after it has looked the ticket up, so they also cover earlier attempts. */
const LOOKED_UP = ["ticket_mismatch", "class_mismatch", "owned_by_other"];

interface Manner {
  signal?: AbortSignal | Trigger;
  /** Gives each ticket of an owner's write, for a caller that must hear if that ticket is reported lost. */
  draw?: () => number;
  /** For a write that frees a key. A token that stays wrong ends the session. */
  outlastsToken?: boolean;
}

/**
 * Sends under one ticket. If the outcome is unknown, `doubt` makes the error from its cause.
 * Other errors prove that nothing was changed, except for `ticket_finished`, which names the outcome itself.
 */
export async function send<T>(
  session: Session,
  ticket: number,
  path: string,
  fields: object,
  { signal, outlastsToken }: Manner,
  doubt: (cause: unknown) => Error = inDoubt,
): Promise<T> {
  let [wasSent, wasUnanswered, isAbandoned] = [false, false, false];
  const body = (): object => {
    wasSent = true;
    return { session: session.handle, ticket, ...fields };
  };
  const abandon = (): void => {
    if (!wasSent || isAbandoned) return;
    isAbandoned = true;
    void session.abandonedWrites.add(session, ticket);
  };
  // The caller can start its next write in the very statement after the abort.
  const forget = signal && onAbort([signal], abandon);
  const onDoubt = (): boolean => (wasUnanswered = true);
  try {
    return await session.call<T>(path, body, { signals: [signal, session.lost], outlastsToken, onDoubt });
  } catch (error) {
    const isAbort = signal?.aborted && error === signal.reason;
    const problem = isAbort ? undefined : problemOf(error);
    const isFinished = problem?.code === "ticket_finished";
    if (problem?.code === "guard_failed" || (isFinished && problem.ticket === ticket)) throw error;
    const isRefused = problem && (!wasUnanswered || isFinished || LOOKED_UP.includes(problem.code));
    if (!wasSent || isRefused || (error instanceof TypeError && !isAbort)) {
      void session.release(ticket);
      throw error;
    }
    abandon();
    // The reason of a lock's signal is a `LostError`, which would tell the caller that nothing was changed.
    throw isAbort && !(error instanceof PalisadeError) ? markUnknown(error) : doubt(error);
  } finally {
    forget?.();
  }
}

/** For the writes of a key's holder, which are harmless to repeat under a new ticket because nobody else can write. */
export async function writeAsOwner(session: Session, path: string, fields: object, manner: Manner): Promise<void> {
  for (let tries = 1; ; tries++) {
    await session.abandonedWrites.settle([manner.signal, session.lost]);
    const ticket = manner.draw?.() ?? session.nextTicket();
    try {
      return void (await send(session, ticket, path, fields, manner, doubtOfOwner));
    } catch (error) {
      const problem = problemOf(error);
      if (problem?.code !== "ticket_finished" || problem.ticket !== ticket) throw error;
      // The ticket of a registration's put is forced if the put was applied, and the key was then taken.
      if (problem.outcome === "done" || problem.outcome === "forced") return;
      if (tries === TICKETS_MAX) throw error;
    }
  }
}

/** A holder must still hear that it has lost its key. */
function doubtOfOwner(cause: unknown): Error {
  if (!(cause instanceof LostError)) return inDoubt(cause);
  return markUnknown(Object.assign(new LostError(cause.reason, { cause }), { message: UNCONFIRMED + cause.message }));
}
