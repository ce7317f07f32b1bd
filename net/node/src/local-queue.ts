// Queues the callers of a session that want the same key, so that only some have claims at the cluster.
// Each claim beyond the first of its key is an extra claim, and must not keep another key out of the session.

import { now } from "./clock.js";
import { isSessionFull, problemOf } from "./errors.js";
import { Pacer } from "./pacer.js";
import { Queue, type Link } from "./queue.js";
import type { Holder, Problem } from "./types.js";
import { after, ignore, type Trigger } from "./waiting.js";

/** How many claims may wait for one key. With two, the next is in the cluster's queue before the key passes on. */
const WAITING_MAX = { exclusive: 2, place: 16, shared: 16 };
/** How many waiting claims of a session may be sent ahead, while it holds or awaits their key. Readers do not count. */
const AHEAD_MAX = 64;
/** How many readers of a session may wait behind another claim of their key, and still start without the pacer. */
const UNPACED_MAX = 64;
/** The cluster's limit for a session. Ephemeral keys and unfinished releases count too, which only a refusal shows. */
const CLAIMS_MAX = 1000;
/** How long such a refusal is heeded, and how long a release is expected to take at most. */
const SETTLE_MS = 2000;
/** How long callers wait for room while no extra claim ends. */
const STALL_MS = 10_000;
/** Readers leave some room, because they may need other keys before they can release theirs. */
const READERS_SHARE = 0.9;
/** The map of queues is copied after this many deletions for each entry. */
const DELETIONS_PER_COPY = 32;

/** Tells a caller to withdraw its claim, and to wait in the client's queue again. */
export const RECALLED = new Error("the claim was withdrawn to make room for another key");

type Kind = keyof typeof WAITING_MAX;

/** The callers of one key. */
class LocalQueue {
  readonly behind = new Queue<Position>();
  /** All its positions, in any state. */
  members = 0;
  /** The claims that wait or hold. */
  claims = 0;
  /** The claims that were sent and still wait. */
  waiting = 0;
  /** Whether those are exclusive. */
  isExclusive = false;
  exclusiveHolders = 0;
  /** Whether the cluster has queued or granted one of the claims. */
  isBusy = false;
  /** Whether the latest answer has queued a claim. Otherwise readers are paced, so that they fill no session. */
  isBlocked = false;
  /** When a claim was last granted while callers were behind it. */
  grantedAt = -Infinity;
  /** As the cluster has named it last. */
  holder?: Holder;
  /** The request in flight of a caller that has timed out here. It gives the refusal if the key is held. */
  lastTry?: Promise<Problem | undefined>;
  /** Set while only a limit of the session keeps its first caller from being sent. */
  stalled?: { list: Queue<LocalQueue>; link: Link<LocalQueue> };

  constructor(readonly key: string) {}
}

/** `behind` is in the client's queue, and `aside` has skipped it. `sent` and `ahead` count as waiting claims. */
type State = "behind" | "aside" | "sent" | "ahead" | "holding" | "left";

/** One caller, from its call until it gives up or releases. */
export class Position {
  state: State = "aside";
  link?: Link<Position>;
  /** Called when it is no longer `behind`, because its claim may be sent. */
  onTurn = ignore;
  /** Ends its present request. */
  taken?: Trigger;
  /** Set for a reader that was sent behind another waiting claim of its key. */
  start?: "paced" | "unpaced";
  /** Whether it has the first claim of its key, which the cluster has neither queued nor granted yet. */
  isAsking = false;

  constructor(
    readonly queue: LocalQueue,
    readonly kind: Kind,
  ) {}

  get isExclusive(): boolean {
    return this.kind === "exclusive";
  }

  get isWaiting(): boolean {
    return this.state === "sent" || this.state === "ahead";
  }
}

export class LocalQueues {
  readonly pacer = new Pacer<Position>();
  #queues = new Map<string, LocalQueue>();
  #deletions = 0;
  /** The queues that `AHEAD_MAX` stalls, those that `#room` stalls, and those that `READERS_SHARE` stalls. */
  readonly #tooFarAhead = new Queue<LocalQueue>();
  readonly #withoutRoom = new Queue<LocalQueue>();
  readonly #beyondShare = new Queue<LocalQueue>();
  /** The claims that were sent and still wait, oldest first. */
  readonly #waiting = new Queue<Position>();
  #ahead = 0;
  #unpaced = 0;
  #claims = 0;
  #extras = 0;
  /** An extra claim is sent only while the session has fewer claims than this. */
  #room = CLAIMS_MAX;
  /** The cluster's limit, as a recent refusal has named it. */
  #limit = CLAIMS_MAX;
  #cancelReset = ignore;
  /** When a claim last ended while its key had other callers. */
  #extraEndedAt = -Infinity;
  /** The first refusal since then, the latest refusal, and the latest that came at least `STALL_MS` after the first. */
  #fullSince = -Infinity;
  #refusedAt = -Infinity;
  #stalledAt = -Infinity;

  /** A caller that does not wait skips the queue. */
  enter(key: string, kind: Kind, waits: boolean): Position {
    let queue = this.#queues.get(key);
    if (!queue) this.#queues.set(key, (queue = new LocalQueue(key)));
    queue.members++;
    const position = new Position(queue, kind);
    if (waits) this.move(position, "behind");
    else this.#setAsking(position, queue.claims === 0);
    return position;
  }

  /** Sends all consecutive readers, so that no later writer passes them. */
  noteQueued(position: Position): void {
    const { queue } = position;
    this.#setAsking(position, false);
    queue.isBlocked = true;
    this.#advance(queue);
  }

  /** Sends the callers whose turn has come by this change. */
  move(position: Position, state: "behind" | "aside" | "holding" | "left"): void {
    if (position.state === "left") return;
    const { queue } = position;
    const hasClaim = position.isWaiting || position.state === "holding";
    if (state === "left" && hasClaim && queue.members > 1) this.#extraEndedAt = now();
    if (state === "holding") queue.isBlocked = false;
    this.#set(position, state);
    if (state === "left" && --queue.members === 0) this.#delete(queue);
    this.#advance(queue);
    this.#resume();
  }

  /**
   * Whether to retry after this error, because the session may be full only of extra claims. One waiting extra claim
   * then returns to the client's queue: the refused claim itself, or else the newest.
   */
  makesRoomAt(error: unknown, refused?: Position): boolean {
    const problem = problemOf(error);
    if (problem?.code !== "limit_reached") return false;
    const isExtra = ({ isWaiting, queue }: Position): boolean => isWaiting && queue.claims > 1;
    let extra = refused && isExtra(refused) ? refused : undefined;
    // Readers can also fill the queue of their key.
    if (!isSessionFull(problem) && extra?.kind !== "shared") return false;
    const limit = isSessionFull(problem) ? (problem.limit ?? CLAIMS_MAX) : this.#limit;
    if (this.#extras === 0 && this.#claims > limit) return false;
    extra ??= [...this.#waiting].filter(isExtra).at(-1);
    if (this.#extras === 0 && now() - this.#extraEndedAt > SETTLE_MS) return false;
    if (!extra && this.#noteRefusal()) return false;
    this.#limit = limit;
    this.#room = Math.min(this.#room, this.#claims - (extra ? 1 : 0));
    this.#cancelReset();
    this.#cancelReset = after(SETTLE_MS, () => {
      this.#room = this.#limit = CLAIMS_MAX;
      this.#resume();
    });
    if (extra) {
      this.#extraEndedAt = now();
      this.move(extra, "behind");
      extra.taken?.abort(RECALLED);
    }
    return true;
  }

  /** V8 keeps the former values of an old `Map` alive until a full garbage collection, so the map is kept young. */
  #delete({ key }: LocalQueue): void {
    this.#queues.delete(key);
    if (++this.#deletions < DELETIONS_PER_COPY * (this.#queues.size + 1)) return;
    this.#queues = new Map(this.#queues);
    this.#deletions = 0;
  }

  /** Returns whether the session has stalled, as when the readers that fill it all wait for other keys. */
  #noteRefusal(): boolean {
    const time = now();
    if (this.#extraEndedAt > this.#fullSince || time - this.#refusedAt > STALL_MS) this.#fullSince = time;
    this.#refusedAt = time;
    if (time - this.#fullSince >= STALL_MS) this.#stalledAt = time;
    // A stall lasts until all callers have retried, or each reader that fails would restart the wait of the others.
    return time - this.#stalledAt < SETTLE_MS;
  }

  get #admitsReaders(): boolean {
    return this.#extras < this.#limit * READERS_SHARE;
  }

  #resume(): void {
    while (this.#admitsReaders && this.#beyondShare.first) this.#advance(this.#beyondShare.first.value);
    while (this.#claims < this.#room && this.#withoutRoom.first) this.#advance(this.#withoutRoom.first.value);
    while (this.#ahead < AHEAD_MAX && this.#tooFarAhead.first) this.#advance(this.#tooFarAhead.first.value);
  }

  #advance(queue: LocalQueue): void {
    let list: Queue<LocalQueue> | undefined;
    for (let first; (first = queue.behind.first?.value); ) {
      const isAhead = first.kind !== "shared" && queue.waiting + queue.exclusiveHolders > 0;
      if (queue.waiting >= WAITING_MAX[first.kind] && !(first.kind === "shared" && queue.isBlocked)) break;
      // Claims can pass each other on their way, and a reader must not pass a writer.
      if (queue.waiting > 0 && queue.isExclusive !== first.isExclusive) break;
      if (queue.claims > 0 && this.#claims >= this.#room) list = this.#withoutRoom;
      else if (queue.claims > 0 && first.kind === "shared" && !this.#admitsReaders) list = this.#beyondShare;
      else if (isAhead && this.#ahead >= AHEAD_MAX) list = this.#tooFarAhead;
      if (list) break;
      queue.isExclusive = first.isExclusive;
      first.start = this.#startOf(first);
      this.#set(first, isAhead ? "ahead" : "sent");
      first.onTurn();
    }
    if (list === queue.stalled?.list) return;
    queue.stalled?.list.remove(queue.stalled.link);
    queue.stalled = list && { list, link: list.push(queue) };
  }

  #startOf({ kind, queue }: Position): Position["start"] {
    if (kind !== "shared" || queue.waiting === 0) return undefined;
    return queue.waiting < WAITING_MAX.shared && this.#unpaced < UNPACED_MAX ? "unpaced" : "paced";
  }

  #setAsking(position: Position, isAsking: boolean): void {
    if (isAsking !== position.isAsking) this.pacer[isAsking ? "asked" : "answered"]++;
    position.isAsking = isAsking;
  }

  #set(position: Position, state: State): void {
    const { queue, isWaiting: wasWaiting } = position;
    if (position.link) (wasWaiting ? this.#waiting : queue.behind).remove(position.link);
    this.#count(position, -1);
    position.state = state;
    this.#count(position, 1);
    this.#setAsking(position, position.isWaiting && queue.claims === 1);
    if (position.start === "paced" && (state !== "holding" || this.pacer.isHeldBack(position))) {
      this.pacer.remove(position);
    }
    if (state === "behind") position.link = wasWaiting ? queue.behind.unshift(position) : queue.behind.push(position);
    else position.link = position.isWaiting ? this.#waiting.push(position) : undefined;
  }

  #count({ queue, state, start, isExclusive, isWaiting }: Position, change: number): void {
    if (isWaiting || state === "holding") {
      if (Math.max(queue.claims, queue.claims + change) > 1) this.#extras += change;
      queue.claims += change;
      this.#claims += change;
    }
    if (isWaiting) queue.waiting += change;
    if (isWaiting && start === "unpaced") this.#unpaced += change;
    if (state === "ahead") this.#ahead += change;
    if (state === "holding" && isExclusive) queue.exclusiveHolders += change;
  }
}
