// What a session holds: locks, leaderships, runs of jobs and ephemeral keys.

import { types } from "node:util";

import type { Claim } from "./claim.js";
import { now } from "./clock.js";
import { lossOf, LostError, problemOf } from "./errors.js";
import { encodeValue, serializable } from "./json.js";
import type { Keys } from "./keys.js";
import type { Link } from "./queue.js";
import type { Session } from "./session.js";
import type { CallOptions, LostReason, Note, SetOptions, Value, WriteOptions } from "./types.js";
import { abortable, after, atMost, ignore, onAbort, pending, type Trigger } from "./waiting.js";

/** How long the end of a block waits for its release. The release then goes on in the background. */
const RELEASE_MS = 3000;

/** Swallows a loss that is harmless because it came after the end of the work. */
function unless(reason: LostReason): (error: unknown) => void {
  return (error) => {
    if (!(error instanceof LostError) || error.reason !== reason) throw error;
  };
}

const unlessClosed = unless("closed");

/**
 * The base class of locks, leaderships, job runs and registrations. Each object is valid until it is released or lost,
 * and never becomes valid again.
 *
 * Holding a key does not keep the process alive. The client releases the key when the program has nothing left to do.
 */
export abstract class Held implements AsyncDisposable {
  /** The key that is held. */
  readonly key: string;
  readonly #session: Session;
  /** The signal of the call that has asked for it. */
  readonly #caller?: AbortSignal;
  #lostBy?: LostError;
  /** The controller and the promise are made when the application first asks for them. */
  #lost?: AbortController;
  #ended?: Promise<void>;
  #resolveEnded = ignore;
  readonly #link: Link<{ key: string }>;
  readonly #forget: () => void;
  readonly #onEnd?: () => void;
  #writes: Promise<unknown> = Promise.resolve();
  #release?: Promise<void>;
  /** When its longest hold has passed, if it has one. */
  #until?: number;
  #cancelLimit = ignore;

  /** @internal */
  constructor(key: string, session: Session, caller?: AbortSignal, taken?: Trigger, onEnd?: () => void) {
    this.key = key;
    this.#session = session;
    this.#caller = caller;
    this.#onEnd = onEnd;
    this.#link = session.held.push(this);
    this.#forget = onAbort([session.lost, taken], (reason) => this.#lose(reason as LostError));
    const aborted = session.lost.aborted ? session.lost : taken;
    if (aborted?.aborted) this.#lose(aborted.reason as LostError);
  }

  /**
   * How many milliseconds the key stays held if the session is not renewed again. The value is computed from the clock
   * on every read, and is 0 after a loss or a release.
   */
  get remainingMs(): number {
    if (this.#release || this.#lostBy) return 0;
    const leaseMs = this.#session.remainingMs();
    if (this.#until === undefined || leaseMs === 0) return leaseMs;
    const holdMs = this.#until - now();
    if (holdMs <= 0) this.forfeit(new LostError("max_hold"));
    return Math.max(Math.min(leaseMs, holdMs), 0);
  }

  /** Whether the key is still held. Reading this property checks the clock, and sends no request. */
  get valid(): boolean {
    return this.remainingMs > 0;
  }

  /**
   * A signal that aborts with a {@link LostError} when the key is lost. Pass the signal to your work. Releasing the key
   * does not abort the signal.
   */
  get signal(): AbortSignal {
    // Reading the clock may show a loss.
    void this.remainingMs;
    this.#lost ??= new AbortController();
    if (this.#lostBy) this.#lost.abort(this.#lostBy);
    return this.#lost.signal;
  }

  /**
   * Verifies that the key is still held, without sending a request.
   *
   * @throws {@link LostError} if the key has been lost or released.
   */
  check(): void {
    if (this.valid) return;
    throw this.#loss() ?? new LostError("released");
  }

  /** Resolves when the key is lost or released. Until then, this call keeps the process alive. */
  ended(): Promise<void> {
    return pending(this.whenEnded());
  }

  /**
   * Releases the key, and waits for the cluster to confirm the release. For a leadership, this resigns. For a
   * registration, this deletes the ephemeral key.
   *
   * @throws {@link LostError} if the key was lost before the release was confirmed.
   */
  release(): Promise<void> {
    return pending(this.leave());
  }

  /**
   * Releases the key at the end of an `await using` block. This waits at most 3 s for the cluster's confirmation, and
   * the release then continues in the background.
   *
   * @throws {@link LostError} if the key was lost before the end of the block.
   */
  async [Symbol.asyncDispose](): Promise<void> {
    if (this.#release) await this.briefly(this.#release.catch(ignore));
    else if (!this.valid) await this.leave();
    else await this.briefly(this.leave().catch(unless("deadline_passed")));
  }

  /** Returns `key` and `valid` for `JSON.stringify`. */
  toJSON(): object {
    return { key: this.key, valid: this.valid };
  }

  /** @internal */
  whenEnded(): Promise<void> {
    if (this.#lostBy ?? this.#release) return Promise.resolve();
    return (this.#ended ??= new Promise((resolve) => (this.#resolveEnded = resolve)));
  }

  /** @internal As `check`, but a release is no error. */
  throwIfLost(): void {
    const loss = this.valid ? undefined : this.#loss();
    if (loss) throw loss;
  }

  /** @internal Sets the time at which its longest hold has passed. */
  limit(until: number): void {
    if (!this.valid) return;
    this.#until = until;
    // A timer can fire a moment before the clock shows its time.
    this.#cancelLimit = after(Math.ceil(until - now()), () => this.limit(until));
  }

  /** @internal Tells the holder of a loss, and then releases the key. */
  protected forfeit(reason: LostError): void {
    this.#lose(reason);
    this.giveUp().catch(ignore);
  }

  /** @internal Tells the holder to stop. The key stays held until the result is called, or for the longest hold. */
  stepDown(): (() => Promise<unknown>) | undefined {
    if (!this.valid) return undefined;
    this.#lose(new LostError("cancelled"));
    const giveUp = (): Promise<void> => this.giveUp().catch(ignore);
    const cancel = after((this.#until ?? Infinity) - now(), () => void giveUp());
    return () => {
      cancel();
      return this.briefly(giveUp());
    };
  }

  /** @internal Waits for a release, but does not let an outage hold up the caller. */
  briefly(release: Promise<unknown>): Promise<unknown> {
    return pending(atMost(RELEASE_MS, release, this.#caller));
  }

  /** @internal */
  protected abstract giveUp(): Promise<void>;

  /** @internal Stops believing in it, and only then tells the cluster. */
  leave(tell: () => Promise<void> = () => this.giveUp()): Promise<void> {
    if (this.#release) return this.#release;
    if (!this.valid) return (this.#release = Promise.reject(this.#loss()!));
    this.#end();
    return (this.#release = this.#writes.then(tell).catch(unlessClosed));
  }

  /** @internal Writes take effect in the order of their calls, even those that nobody waits for any more. */
  protected async inTurn(work: () => Promise<void>, signal?: AbortSignal): Promise<void> {
    this.check();
    signal?.throwIfAborted();
    const written = this.#writes.then(work);
    this.#writes = written.catch(ignore);
    await pending(abortable(written, [signal]));
  }

  #end(): void {
    this.#forget();
    this.#cancelLimit();
    this.#session.held.remove(this.#link);
    this.#resolveEnded();
    this.#onEnd?.();
  }

  #lose(reason: LostError): void {
    const session = this.#session;
    this.#lostBy = reason;
    this.#end();
    this.#lost?.abort(reason);
    // A session names all its keys in one warning.
    if (reason === session.lost.reason || reason.reason === "cancelled") return;
    session.proxies.log.warn(lossOf(this.key, reason));
  }

  #loss(): LostError | undefined {
    // While the session's listeners are being called, this one's turn may not have come yet.
    return this.#lostBy ?? (this.#release ? undefined : (this.#session.lost.reason as LostError | undefined));
  }
}

/**
 * One grant of a lock, as returned by {@link Client.lock}. The object never shows or releases a later grant of the same
 * key.
 */
export class Lock extends Held {
  /** The first number in the fence. The epoch increases with every grant of the key. */
  readonly epoch: bigint;
  /** The second number in the fence. Every grant whose epoch is lower than the barrier has ended. */
  readonly barrier: bigint;
  /** The signature that proves that the cluster issued the fence. Present only if the cluster signs fences. */
  readonly signature?: string;
  /** The number of the place in the pool, starting at 0. Present only if the lock was requested with `of`. */
  readonly place?: number;
  readonly #claim: Claim;
  readonly #keys: Keys;
  #note?: Note;

  /** @internal */
  constructor(claim: Claim, keys: Keys) {
    const { key, session, caller, taken, position } = claim;
    super(key, session, caller, taken, () => session.lines.move(position, "left"));
    this.#claim = claim;
    this.#keys = keys;
    this.place = claim.answer.place;
    ({ epoch: this.epoch, barrier: this.barrier, signature: this.signature, note: this.#note } = claim.answer);
  }

  /**
   * The fencing token, a string of the form `key@epoch/barrier`. Send the fence with every write to the protected
   * resource. Read this property again for each write, because reading it also checks that the lock is still held.
   *
   * @throws {@link LostError} if the lock has been lost or released.
   */
  get fence(): string {
    this.check();
    return this.#claim.answer.fence;
  }

  /** @internal As `fence`, but without the check. */
  get grantedFence(): string {
    return this.#claim.answer.fence;
  }

  /** The note that an earlier holder saved, or that this holder has set since. `undefined` if there is no note. */
  get note(): Note | undefined {
    return this.#note;
  }

  /**
   * Returns `key`, `valid`, `epoch`, `barrier` and `place` for `JSON.stringify`. The fence is omitted, because you must
   * read {@link Lock.fence} again for each write.
   */
  override toJSON(): object {
    return { ...super.toJSON(), epoch: String(this.epoch), barrier: String(this.barrier), place: this.place };
  }

  /**
   * Saves a value of at most 16 KiB, such as a checkpoint, for later holders of the key. An empty value removes the
   * note. The holder of a shared lock cannot set the note.
   *
   * @throws {@link LostError} if the lock has been lost or released.
   */
  async setNote(value: Value, { signal }: CallOptions = {}): Promise<void> {
    const [fields, bytes] = [encodeValue(value), Buffer.from(value)];
    const note = serializable({ epoch: this.epoch, value: bytes.toString(), bytes: new Uint8Array(bytes) });
    await this.inTurn(async () => {
      await this.writeAsHolder("/v1/notes/set", fields);
      this.#note = bytes.length > 0 ? note : undefined;
    }, signal);
  }

  /**
   * Changes 1 to 8 keys atomically, if this lock is still held and all other guards are true. All keys must be in the
   * same shard as the lock. Returns the revision of the write.
   *
   * @throws {@link LostError} if the lock is no longer held. Nothing was changed.
   * @throws {@link ConflictError} if `ifRevision` does not match. Nothing was changed.
   * @throws {@link UnavailableError} if the cluster did not respond. The write may have been applied.
   */
  async write(options: Omit<WriteOptions, "ifHeld">): Promise<bigint> {
    return this.#keys.write(this.#guarded(options));
  }

  /**
   * Stores a value of at most 16 KiB in a lasting (persistent) key, if this lock is still held. The key must be in the
   * same shard as the lock. Returns the key's new revision.
   *
   * @throws {@link LostError} if the lock is no longer held. Nothing was changed.
   * @throws {@link ConflictError} if `ifRevision` does not match. Nothing was changed.
   * @throws {@link UnavailableError} if the cluster did not respond. The write may have been applied.
   */
  async set(key: string, value: Value, options: Omit<SetOptions, "ifHeld"> = {}): Promise<bigint> {
    return this.#keys.set(key, value, this.#guarded(options));
  }

  #guarded<T extends object>(options: T): T & { ifHeld: Lock } {
    if ("ifHeld" in Object(options)) throw new TypeError("a lock already guards its own writes; hint: omit `ifHeld`");
    return { ...options, ifHeld: this };
  }

  /**
   * @internal The cluster has told this writer that the grant is over, perhaps before a renewal could.
   * Throws `LostError` if the writer is the lock's own client.
   */
  refute(writer: Keys): void {
    // Another client may be of another cluster, which knows nothing of this grant.
    if (writer !== this.#keys) return;
    if (this.valid) this.forfeit(new LostError("unknown"));
    this.check();
  }

  /** @internal */
  protected async writeAsHolder(path: string, fields: object, options?: { frees: boolean }): Promise<void> {
    const { session, ticket, taken } = this.#claim;
    try {
      await session.write(path, { holds: ticket, ...fields }, options);
    } catch (error) {
      const problem = problemOf(error);
      if (problem?.code !== "ticket_finished" || problem.ticket !== ticket) throw error;
      this.throwIfLost();
      taken.abort(new LostError(problem.outcome === "forced" ? "forced" : "unknown"));
      void session.release(ticket);
      throw taken.reason as LostError;
    }
  }

  /** @internal */
  protected async giveUp(): Promise<void> {
    const { outcome } = await this.#claim.session.release(this.#claim.ticket);
    if (outcome === "forced") throw new LostError("forced");
  }
}

/**
 * One period as the leader of an election, from {@link Client.elect} or {@link Client.lead}. A leadership is a lock
 * with a published value. To resign, call {@link Leadership.release}.
 */
export class Leadership extends Lock {
  /**
   * Replaces the value that other clients read for this leader.
   *
   * @throws {@link LostError} if the leadership has ended.
   */
  async proclaim(value: Value, { signal }: CallOptions = {}): Promise<void> {
    const fields = encodeValue(value);
    await this.inTurn(() => this.writeAsHolder("/v1/elections/proclaim", fields), signal);
  }
}

/**
 * One attempt to run a job's slot. {@link Client.once} passes the run to your callback. The run holds the job's lock.
 */
export class Run extends Lock {
  /** The name of the slot, such as `2026-10-25` if the `slot` option is `day`. */
  readonly slot: string;
  readonly #claim: Claim;

  /** @internal */
  constructor(claim: Claim, keys: Keys, slot: string) {
    super(claim, keys);
    this.#claim = claim;
    this.slot = slot;
  }

  /** Returns `key`, `valid`, `epoch`, `barrier` and `slot` for `JSON.stringify`. The fence is omitted. */
  override toJSON(): object {
    return { ...super.toJSON(), slot: this.slot };
  }

  /** @internal Records the result, which also releases the job. */
  async finish(status: number, stopped?: boolean): Promise<void> {
    const { session, ticket } = this.#claim;
    let recorded = false;
    await this.leave(async () => {
      try {
        await this.writeAsHolder("/v1/jobs/finish", { status, stopped }, { frees: true });
        recorded = true;
      } finally {
        if (recorded) session.forget(ticket);
        else void session.release(ticket);
      }
    });
    if (!recorded) throw (session.lost.reason as LostError | undefined) ?? new LostError("released");
  }
}

/**
 * An ephemeral key that {@link Client.register} has created. The key exists until you call
 * {@link Registration.release}, or until the client's session ends.
 */
export class Registration extends Held {
  readonly #session: Session;
  readonly #onGone: () => void;
  #put = false;

  /** @internal */
  constructor(key: string, session: Session, caller: AbortSignal | undefined, onGone: () => void) {
    super(key, session, caller);
    this.#session = session;
    this.#onGone = onGone;
  }

  /**
   * Replaces the value of the ephemeral key. The value can be at most 16 KiB.
   *
   * @throws {@link LostError} if the registration has been lost or released.
   */
  async set(value: Value, { signal }: CallOptions = {}): Promise<void> {
    const fields = { key: this.key, ...encodeValue(value) };
    await this.inTurn(async () => {
      await this.#session.write("/v1/keys/put", fields).catch((error: unknown) => {
        // An earlier attempt, whose answer was lost, may have had a valid token.
        this.#put ||= problemOf(error)?.status === 401;
        throw error;
      });
      this.#put = true;
    }, signal);
  }

  /** @internal */
  protected async giveUp(): Promise<void> {
    try {
      if (this.#put) await this.#session.write("/v1/keys/delete", { key: this.key }, { frees: true });
    } finally {
      this.#onGone();
    }
  }
}

/** @internal The body of a generator runs only when it is iterated, which would be after the release. */
export function refuseGenerator(): never {
  throw new TypeError(
    "the callback is a generator, which would run after the key is released; " +
      "hint: take the lock inside the generator, or iterate over the generator inside an async callback",
  );
}

/** @internal */
export function refuseIfGenerator(result: unknown): void {
  if (types.isGeneratorObject(result)) refuseGenerator();
}

/** @internal Runs the work if there is any, and then gives up what is held. An error of the work goes before a loss. */
export function holding<H extends Held, T>(held: H, work?: (held: H) => T): H | Promise<Awaited<T>> {
  return work ? during(held, work) : held;
}

/** @internal */
export async function during<H extends AsyncDisposable, T>(held: H, work: (held: H) => T): Promise<Awaited<T>> {
  let result: Awaited<T>;
  try {
    result = await work(held);
    refuseIfGenerator(result);
  } catch (error) {
    await held[Symbol.asyncDispose]().then(undefined, ignore);
    throw error;
  }
  await held[Symbol.asyncDispose]();
  return result;
}
