// A value that follows a task through its awaits, and nowhere else.
//
// `AsyncLocalStorage` also follows sockets, timers and ticks. A shared connection or a batching timer then runs the
// callbacks of all tasks in the context of the task that happened to create it.

import { AsyncLocalStorage, AsyncResource, createHook, executionAsyncResource } from "node:async_hooks";

type Carrier<T> = Record<symbol, T | undefined>;

export class Context<T> {
  /** Whether the runtime has Node's hooks for promises. That is known after the first `run`. */
  seesPromises?: boolean;
  readonly #storage = new AsyncLocalStorage<T>();
  readonly #slot = Symbol("palisade");

  /** The value of the task that is running. */
  get own(): T | undefined {
    return this.seesPromises ? (executionAsyncResource() as Carrier<T>)[this.#slot] : this.inherited;
  }

  /** The value of the task that has created whatever is running. */
  get inherited(): T | undefined {
    return this.#storage.getStore();
  }

  run<R>(value: T, work: () => R): R {
    this.seesPromises ??= this.#followPromises();
    const carrier = (this.seesPromises ? executionAsyncResource() : {}) as Carrier<T>;
    const outer = carrier[this.#slot];
    carrier[this.#slot] = value;
    try {
      return this.#storage.run(value, work);
    } finally {
      carrier[this.#slot] = outer;
    }
  }

  #followPromises(): boolean {
    if ("Bun" in globalThis || "Deno" in globalThis) return false;
    const init = (_id: number, type: string, _trigger: number, resource: object): void => {
      // With an `AsyncResource`, a library says whose callback it runs. An emitter has the listeners of many tasks.
      const isOwn = type === "PROMISE" || (resource instanceof AsyncResource && !("eventEmitter" in resource));
      if (isOwn) (resource as Carrier<T>)[this.#slot] = this.own;
    };
    createHook({ init }).enable();
    return true;
  }
}
