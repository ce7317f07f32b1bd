// A view shows the present state. Its stream is read in the background, so a slow reader skips to the newest state.

import { setImmediate } from "./clock.js";
import { ignore, onAbort, pending, throwIfAborted, Trigger } from "./waiting.js";

/** Must end when `stop` aborts, and must not keep the process alive. */
type Source<T> = (stop: Trigger) => AsyncIterable<T>;

/** Nothing else shows that the application has dropped a view without ending it. */
const abandoned = new FinalizationRegistry<Trigger>((stop) => stop.abort());

/** `show` makes what the reader gets, so a skipped state costs no copy. */
export function view<T, V>(
  source: Source<T>,
  show: (state: T) => V,
  signal: AbortSignal | undefined,
  closed: Trigger,
): AsyncGenerator<V, void> {
  const stop = new Trigger();
  async function* newest(): AsyncGenerator<V, void> {
    throwIfAborted([closed, signal]);
    const forget = onAbort([signal], (reason) => stop.abort(reason));
    const feed = new Feed(source(stop));
    void feed.done.then(forget, forget);
    try {
      for (;;) {
        await pending(feed.whenChanged());
        if (closed.aborted) return;
        throwIfAborted([signal]);
        if (feed.unread.length === 0) return await feed.done;
        yield show(feed.unread.pop() as T);
      }
    } finally {
      forget();
      stop.abort();
    }
  }
  const states = newest();
  abandoned.register(states, stop);
  return states;
}

class Feed<T> {
  /** The newest state, unless the reader has taken it. */
  unread: T[] = [];
  readonly done: Promise<void>;
  #isOver = false;
  #wake = ignore;

  constructor(states: AsyncIterable<T>) {
    this.done = this.#read(states);
  }

  async whenChanged(): Promise<void> {
    if (this.unread.length === 0 && !this.#isOver) await new Promise<void>((resolve) => (this.#wake = resolve));
    // A reader that has blocked the event loop must not get a state for each piece that has arrived meanwhile.
    await new Promise((resolve) => setImmediate(resolve));
  }

  async #read(states: AsyncIterable<T>): Promise<void> {
    try {
      for await (const state of states) {
        this.unread = [state];
        this.#wake();
      }
    } finally {
      this.#isOver = true;
      this.#wake();
    }
  }
}
