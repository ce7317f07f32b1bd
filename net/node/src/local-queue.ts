// Queues the callers of a session that want the same key, so that only the first few have claims at the cluster.

import { Queue, type Link } from "./queue.js";
import type { Holder, Problem } from "./types.js";
import { ignore } from "./waiting.js";

/** How many claims may wait for one key. With two, the next is in the cluster's queue before the key passes on. */
const EXCLUSIVE_MAX = 2;
const SHARED_MAX = 16;
/** How many waiting claims of a session may be sent ahead, while it holds or awaits their key already. */
const AHEAD_MAX = 64;

/** The callers of one key. */
class LocalQueue {
  readonly behind = new Queue<Position>();
  /** All its positions, in any state. */
  members = 0;
  /** The claims that were sent and still wait. */
  waiting = 0;
  /** Whether those are exclusive. */
  isExclusive = false;
  exclusiveHolders = 0;
  /** Whether the cluster has queued or granted one of the claims. */
  isBusy = false;
  /** When a claim was last granted while callers were behind it. */
  grantedAt = -Infinity;
  /** As the cluster has named it last. */
  holder?: Holder;
  /** The request in flight of a caller that has timed out here. It gives the refusal if the key is held. */
  lastTry?: Promise<Problem | undefined>;
  /** Set while only `AHEAD_MAX` keeps its first caller from being sent. */
  stalled?: Link<LocalQueue>;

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

  constructor(
    readonly queue: LocalQueue,
    readonly isExclusive: boolean,
  ) {}
}

export class LocalQueues {
  readonly #queues = new Map<string, LocalQueue>();
  readonly #stalled = new Queue<LocalQueue>();
  #ahead = 0;

  /** A caller that does not wait skips the queue. */
  enter(key: string, isExclusive: boolean, waits: boolean): Position {
    let queue = this.#queues.get(key);
    if (!queue) this.#queues.set(key, (queue = new LocalQueue(key)));
    queue.members++;
    const position = new Position(queue, isExclusive);
    if (waits) this.move(position, "behind");
    return position;
  }

  /** Sends the callers whose turn has come by this change. */
  move(position: Position, state: "behind" | "aside" | "holding" | "left"): void {
    if (position.state === "left") return;
    const { queue } = position;
    this.#set(position, state);
    if (state === "left" && --queue.members === 0) this.#queues.delete(queue.key);
    this.#advance(queue);
    while (this.#ahead < AHEAD_MAX && this.#stalled.first) this.#advance(this.#stalled.first.value);
  }

  #advance(queue: LocalQueue): void {
    let isStalled = false;
    for (let first; (first = queue.behind.first?.value); ) {
      const isAhead = queue.waiting + queue.exclusiveHolders > 0;
      if (queue.waiting >= (first.isExclusive ? EXCLUSIVE_MAX : SHARED_MAX)) break;
      // Claims can pass each other on their way, and a reader must not pass a writer.
      if (queue.waiting > 0 && queue.isExclusive !== first.isExclusive) break;
      if ((isStalled = isAhead && this.#ahead >= AHEAD_MAX)) break;
      queue.isExclusive = first.isExclusive;
      this.#set(first, isAhead ? "ahead" : "sent");
      first.onTurn();
    }
    if (isStalled) {
      queue.stalled ??= this.#stalled.push(queue);
    } else if (queue.stalled) {
      this.#stalled.remove(queue.stalled);
      queue.stalled = undefined;
    }
  }

  #set(position: Position, state: State): void {
    const { queue } = position;
    if (position.link) queue.behind.remove(position.link);
    this.#count(position, -1);
    position.state = state;
    this.#count(position, 1);
    position.link = state === "behind" ? queue.behind.push(position) : undefined;
  }

  #count({ queue, state, isExclusive }: Position, change: number): void {
    if (state === "sent" || state === "ahead") queue.waiting += change;
    if (state === "ahead") this.#ahead += change;
    if (state === "holding" && isExclusive) queue.exclusiveHolders += change;
  }
}
