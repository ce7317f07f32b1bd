// What all handles of one key share. Each handle is a level, and the key is released when the last level ends.

import type { Claim } from "./claim.js";
import { now } from "./clock.js";
import { lossOf, LostError } from "./errors.js";
import type { Session } from "./session.js";
import type { Visit } from "./telemetry.js";
import type { Note } from "./types.js";
import { after, ignore, Trigger } from "./waiting.js";

const NO_WRITES = Promise.resolve();

/** A key that the client has: an `Enrollment` or a `Grant`. */
export class Tenure {
  /** The latest write of any level. It never rejects. */
  writes: Promise<unknown> = NO_WRITES;
  /** How many levels the application has not ended. A loss does not change this. */
  inUse = 0;
  #levels = 0;

  constructor(
    readonly key: string,
    /** Aborts at the signal of a close or an exit, or when a member stops the work of a place. The key stays held. */
    readonly stop: Trigger,
    /** The session with which the key is lost. A registration has none. */
    readonly session?: Session,
    /** Aborts with a `LostError` when the key is lost although the session lives. */
    readonly taken = new Trigger(),
    /** Only a lock has one. Leaderships and runs cannot be re-entered. */
    readonly mode?: Mode,
  ) {}

  /** Reads the clock, which can show a loss. */
  remainingMs(): number {
    return this.taken.aborted ? 0 : (this.session?.remainingMs() ?? Infinity);
  }

  get isHeld(): boolean {
    return this.#levels > 0 && this.remainingMs() > 0;
  }

  /** Returns whether this level is the first. */
  enter(): boolean {
    this.inUse++;
    return this.#levels++ === 0;
  }

  /** Returns whether this level was the last. */
  leave(): boolean {
    return --this.#levels === 0;
  }

  /** The application has ended the last level after a loss. */
  endLost?(): unknown;
}

/** How a lock was asked for. */
export interface Mode {
  resource?: string;
  shared?: boolean;
  of?: number;
  quarantine?: boolean;
}

export class Grant extends Tenure {
  declare readonly session: Session;
  note?: Note;
  /** Whether it was lost before its callback could start. */
  isUnused = false;
  /** The grants of its explicit holder, if it has one. */
  siblings?: Map<string, Grant>;
  /** The identities of the resources at which it has taken over. */
  takenOver?: Set<unknown>;
  #maxHoldEnd?: number;
  #cancelMaxHold = ignore;
  #visit?: Visit;
  #isWork = false;

  constructor(
    readonly claim: Claim,
    mode?: Mode,
    stop = claim.session.blocks.stop,
  ) {
    super(claim.key, stop, claim.session, claim.taken, mode);
    this.note = claim.answer.note;
  }

  /** Marks the grant of a lock or a job. Others are not traced, and pass on if the event loop is blocked. */
  beginWork(visit?: Visit): void {
    [this.#isWork, this.#visit] = [true, visit];
    visit?.granted(this.claim.answer);
    this.session.addHold();
  }

  /** Keeps the session through a blocked event loop a while longer, but still only for the longest hold. */
  async outlast(work: Promise<void>): Promise<void> {
    const [{ lease }, end] = [this.session, this.#maxHoldEnd ?? Infinity];
    lease.addLimit(end);
    lease.countHolds(1);
    await work.finally(() => (lease.countHolds(-1), lease.removeLimit(end)));
  }

  override remainingMs(): number {
    const leaseMs = super.remainingMs();
    if (this.#maxHoldEnd === undefined || leaseMs === 0) return leaseMs;
    const holdMs = this.#maxHoldEnd - now();
    if (holdMs <= 0) this.forfeit(new LostError("max_hold"));
    return Math.max(Math.min(leaseMs, holdMs), 0);
  }

  override leave(): boolean {
    if (!super.leave()) return false;
    const { key, session, taken } = this;
    this.#cancelMaxHold();
    if (this.#isWork) session.lease.countHolds(-1);
    if (this.#maxHoldEnd !== undefined) session.lease.removeLimit(this.#maxHoldEnd);
    this.#visit?.end(taken.aborted || session.lost.aborted ? "lost" : "released");
    if (this.siblings?.get(key) === this) this.siblings.delete(key);
    session.queues.move(this.claim.position, "left");
    // A lost session names all its keys in one warning of its own.
    if (taken.aborted) session.proxies.log.warn(lossOf(key, taken.reason as LostError));
    return true;
  }

  override endLost(): void {
    // Work that was cut short may need the operator's attention that quarantine asks for.
    if (this.mode?.quarantine && !this.isUnused) return;
    if (!this.taken.aborted) this.session.releaseAfterLapse(this.claim.ticket);
  }

  startMaxHold(maxHoldMs?: number): void {
    // A grant that is already lost may have had its last `leave`, which removes the limit.
    if (maxHoldMs === undefined || this.remainingMs() === 0) return;
    const end = (this.#maxHoldEnd = now() + maxHoldMs);
    this.session.lease.addLimit(end);
    // A timer can fire a moment before the clock shows its time.
    const watch = (): void => {
      if (this.remainingMs() > 0) this.#cancelMaxHold = after(Math.ceil(end - now()), watch);
    };
    watch();
  }

  /** Tells every level of a loss, and then releases the key. */
  forfeit(reason: LostError): void {
    this.taken.abort(reason);
    if (reason.reason === "max_hold") void this.session.release(this.claim.ticket, true);
    else void this.session.release(this.claim.ticket);
  }
}
