// Keeps a registered key in the cluster, in whichever session the client has.

import { randomBytes } from "node:crypto";

import { OUTAGE_MS } from "./attempts.js";
import { cleanUp } from "./cleanups.js";
import { now } from "./clock.js";
import { inDoubt, isBanishment, isTooLarge, lossOf, LostError } from "./errors.js";
import { mayHaveBeenApplied, problemOf, quoted } from "./errors.js";
import { Tenure } from "./grant.js";
import type { Session } from "./session.js";
import type { Sessions } from "./sessions.js";
import { atMost, backoff, detached, ignore, onAbort, pause, throwIfAborted, Trigger } from "./waiting.js";
import { members, refusalOf } from "./watch.js";
import { writeAsOwner } from "./writes.js";

/** The refusals which say that the key is another session's, or a lasting key. */
const FOREIGN: unknown[] = ["owned_by_other", "class_mismatch"];
/** How many registrations of a client watch their keys, because each watch is a connection. */
const WATCHES_MAX = 16;

interface Put {
  session: Session;
  value: object;
  ticket: number;
  /** Aborts when a renewal reports that another session has replaced or deleted the key. */
  displaced: Trigger;
}

export class Enrollment extends Tenure {
  /** With this number, a put takes the key over from the client's earlier sessions. */
  readonly #id = String(randomBytes(8).readBigUInt64BE() >> 1n || 1n);
  /** Aborts at the release or the loss. */
  readonly #over = new Trigger();
  /** The sessions that may own the key. */
  #owners = new Set<Session>();
  #latest?: object;
  #acknowledged?: Put;
  #unfollow = ignore;
  #isRestoring = false;
  #hasWarned = false;
  #hasWatched = false;
  /** Aborts if the watch shows the key absent after the latest attempt to restore it has begun. */
  #vacated = new Trigger();

  constructor(
    key: string,
    readonly sessions: Sessions,
  ) {
    super(key, sessions.blocks.stop);
  }

  /** Puts a value, which becomes the latest. Call this in a turn of `writes`. `until` limits the wait for a session. */
  async put(value: object, until: number, signal?: AbortSignal | Trigger): Promise<void> {
    const [earlier, cancel] = [this.#latest, new Trigger()];
    const forget = onAbort([signal, this.#over], (reason) => cancel.abort(reason));
    this.#latest = value;
    try {
      throwIfAborted([signal, this.#over]);
      const { key, sessions, stop } = this;
      await this.#send(sessions.find(key) ?? (await sessions.open(key, [cancel, stop], () => until)), value, cancel);
    } catch (error) {
      if (!this.#acknowledged) throw error;
      // After a release, the value no longer matters.
      if (this.#over.aborted && !this.taken.aborted) return;
      const code = problemOf(error)?.code;
      if (code === "not_allowed") this.#lose(new LostError(code, { cause: error }));
      // A value that the cluster can never accept must not keep the key away.
      if (code === "bad_request" || isTooLarge(error)) {
        this.#latest = value === earlier ? this.#acknowledged.value : earlier;
      }
      this.sessions.forgetShardsAt(error);
      throw error instanceof LostError && this.isHeld && !this.stop.aborted ? inDoubt(error) : error;
    } finally {
      forget();
      void detached(() => this.#restore());
    }
  }

  /** Deletes the key in each session that may own it. The cluster refuses to delete a key that another has taken. */
  async remove(): Promise<void> {
    const live = [...this.#owners].find((session) => session.remainingMs() > 0);
    try {
      if (live) await writeAsOwner(live, "/v1/keys/delete", { key: this.key }, { outlastsToken: true });
    } catch (error) {
      const isGone = error instanceof LostError ? !isBanishment(error) : FOREIGN.includes(problemOf(error)?.code);
      if (!isGone) throw error;
      await live?.closing;
    } finally {
      await atMost(OUTAGE_MS, this.endLost());
    }
  }

  /** Deletes the key in the sessions that the client has given up, because the cluster may still keep them. */
  override async endLost(): Promise<void> {
    const remove = (session: Session): Promise<void> => {
      // A put that is still on its way must not arrive after the deletion.
      const puts = this.writes.then(() => session.abandonedWrites.settle([]));
      return cleanUp(session, "/v1/keys/delete", { ticket: session.nextTicket(), key: this.key }, puts);
    };
    await Promise.all([...this.#owners].filter(({ hasLapsed }) => hasLapsed).map(remove));
  }

  override leave(): boolean {
    this.#unfollow();
    this.#acknowledged?.session.forget(this.#acknowledged.ticket);
    this.#over.abort(this.taken.reason ?? new LostError("released"));
    return super.leave();
  }

  async #send(session: Session, value: object, signal: Trigger): Promise<void> {
    throwIfAborted([signal]);
    this.#unfollow();
    this.#unfollow = onAbort([session.lost], (reason) => this.#outlive(reason as LostError));
    const put: Put = { session, value, ticket: 0, displaced: new Trigger() };
    onAbort([put.displaced], () => {
      this.#warn("another session has replaced or deleted the key");
      void this.#restore();
    });
    const draw = (): number => (session.forget(put.ticket), (put.ticket = session.drawForPut(put.displaced)));
    const fields = { key: this.key, ...value, registration: this.#id, replace: this.#acknowledged ? undefined : true };
    try {
      await writeAsOwner(session, "/v1/keys/put", fields, { signal, draw });
    } catch (error) {
      session.forget(put.ticket);
      if (mayHaveBeenApplied(error)) this.#owners.add(session);
      throw error;
    }
    this.#acknowledged?.session.forget(this.#acknowledged.ticket);
    [this.#acknowledged, this.#owners] = [put, new Set([session])];
    if (!this.#hasWatched && this.sessions.watching < WATCHES_MAX) detached(() => this.#watch(session)).catch(ignore);
    if (!this.#hasWarned || put.displaced.aborted) return;
    this.#hasWarned = false;
    this.sessions.proxies.log.info(`${quoted(this.key)} is registered again`);
  }

  /** A watch can lag, so an early renewal decides whether the key was lost. After a refusal, the regular ones do. */
  async #watch({ proxies }: Session): Promise<void> {
    const { key, sessions, stop } = this;
    this.#hasWatched = true;
    sessions.watching++;
    try {
      for await (const keys of members(proxies, { key, signal: this.#over, isBackground: true }, stop, refusalOf)) {
        if (keys.has(key)) continue;
        this.#vacated.abort();
        this.#acknowledged!.session.renewNow(now() + OUTAGE_MS).catch(ignore);
      }
    } finally {
      sessions.watching--;
    }
  }

  /** Whether the cluster may lack the key or its latest value, and the client is to put it again. */
  get #isDue(): boolean {
    if (!this.#acknowledged || this.#over.aborted || this.stop.aborted) return false;
    const { session, displaced, value } = this.#acknowledged;
    return session.lost.aborted || displaced.aborted || value !== this.#latest;
  }

  async #restore(): Promise<void> {
    if (this.#isRestoring) return;
    this.#isRestoring = true;
    for (let rounds = 0; this.#isDue; ) {
      this.#vacated = new Trigger();
      const put = this.writes.then(() => (this.#isDue ? this.put(this.#latest!, now() + OUTAGE_MS, this.stop) : null));
      this.writes = put.catch(ignore);
      try {
        await put;
      } catch (error) {
        const isRefused = problemOf(error) !== undefined;
        if (isRefused) this.#warn((error as Error).message);
        const ms = isRefused ? this.#acknowledged!.session.ttlMs / 3 : backoff(rounds++);
        await pause(ms, [this.#over, this.stop, this.#vacated]).catch(ignore);
      }
    }
    this.#isRestoring = false;
  }

  #outlive(loss: LostError): void {
    if (this.stop.aborted) this.taken.abort(loss);
    else if (isBanishment(loss)) this.#lose(loss);
    else void this.#restore();
  }

  #lose(loss: LostError): void {
    if (this.#over.aborted) return;
    this.taken.abort(loss);
    this.sessions.proxies.log.warn(lossOf(this.key, loss));
  }

  /** Warns once until the key is back. */
  #warn(problem: string): void {
    if (this.#hasWarned || this.#over.aborted) return;
    this.#hasWarned = true;
    this.sessions.proxies.log.warn(`cannot keep ${quoted(this.key)} registered, retrying: ${problem}`);
  }
}
