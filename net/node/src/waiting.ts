// Ways to wait. No timer or socket of the client keeps the process alive: only `pending` does.

/** Any one of them ends the wait. */
export type Signals = readonly (AbortSignal | undefined)[];

const TIMER_MS_MAX = 2 ** 31 - 1;
const listeners = new WeakMap<AbortSignal, Set<(reason: unknown) => void>>();

export function ignore(): void {}

export function throwIfAborted(signals: Signals): void {
  for (const signal of signals) signal?.throwIfAborted();
}

function dispatch(this: AbortSignal): void {
  for (const listener of listeners.get(this) ?? []) listener(this.reason);
}

/** Listens until the result is called. All share one listener of a signal, because Node warns of more than ten. */
export function onAbort(signals: Signals, listener: (reason: unknown) => void): () => void {
  const given = signals.filter((signal) => signal !== undefined);
  for (const signal of given) {
    const all = listeners.get(signal) ?? new Set();
    if (all.size === 0) signal.addEventListener("abort", dispatch);
    listeners.set(signal, all.add(listener));
  }
  return () => {
    for (const signal of given) {
      const all = listeners.get(signal);
      if (all?.delete(listener) && all.size === 0) signal.removeEventListener("abort", dispatch);
    }
  };
}

/** Stops waiting at a signal. The work itself goes on. */
export function abortable<T>(work: Promise<T>, signals: Signals): Promise<T> {
  let forget = ignore;
  return new Promise<T>((resolve, reject) => {
    work.then(resolve, reject);
    throwIfAborted(signals);
    forget = onAbort(signals, reject);
  }).finally(() => forget());
}

/** Calls back later, unless the result is called first. */
export function after(ms: number, callback: () => void): () => void {
  if (ms > TIMER_MS_MAX) return ignore;
  const timer = setTimeout(callback, Math.max(ms, 1)).unref();
  return () => clearTimeout(timer);
}

export function pause(ms: number, signals: Signals): Promise<void> {
  let cancel = ignore;
  return abortable(new Promise<void>((resolve) => (cancel = after(ms, resolve))), signals).finally(cancel);
}

/** How long to pause after so many rounds have failed. */
export function backoff(rounds: number): number {
  return Math.min(25 * 2 ** rounds, 1000) * (0.5 + Math.random() / 2);
}

/** Waits for the work, but no longer than this. */
export function atMost(ms: number, work: Promise<unknown>): Promise<unknown> {
  let cancel = ignore;
  return Promise.race([work, new Promise<void>((resolve) => (cancel = after(ms, resolve)))]).finally(cancel);
}

/** Keeps the process alive while the application waits for this. */
export function pending<T>(work: Promise<T>): Promise<T> {
  const timer = setInterval(ignore, TIMER_MS_MAX);
  return work.finally(() => clearInterval(timer));
}

/** Lets a fixed number of tasks work at a time, in the order in which they came. */
export class Turns {
  #free: number;
  readonly #waiting = new Set<() => void>();
  /** It sees later additions. A new one each time would have to skip all that were deleted. */
  readonly #order = this.#waiting.values();

  constructor(count: number) {
    this.#free = count;
  }

  async take<T>(signals: Signals, work: () => Promise<T>): Promise<T> {
    if (this.#free > 0) this.#free--;
    else await this.#queue(signals);
    try {
      return await work();
    } finally {
      this.#pass();
    }
  }

  async #queue(signals: Signals): Promise<void> {
    let wake = ignore;
    const turn = new Promise<void>((resolve) => this.#waiting.add((wake = resolve)));
    try {
      await abortable(turn, signals);
    } catch (error) {
      if (!this.#waiting.delete(wake)) this.#pass();
      throw error;
    }
  }

  #pass(): void {
    if (this.#waiting.size === 0) {
      this.#free++;
    } else {
      const next = this.#order.next().value!;
      this.#waiting.delete(next);
      next();
    }
  }
}
