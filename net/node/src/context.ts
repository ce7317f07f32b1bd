// A value that follows a task through its awaits and the one-shot callbacks that it schedules.
//
// `AsyncLocalStorage` also follows sockets and other long-lived resources. A shared connection then runs the callbacks
// of all tasks in the context of the task that happened to create it.

import {
  AsyncLocalStorage,
  AsyncResource,
  createHook,
  executionAsyncId,
  executionAsyncResource,
} from "node:async_hooks";

type Carrier<T> = Record<symbol, T | undefined>;

/** Ticks, immediates, and the requests of `fs`, `dns` and `crypto`. */
const ONE_SHOT = /^(TickObject|Immediate|FSREQCALLBACK|GET\w+REQWRAP|QUERYWRAP|(?!HTTP)[A-Z0-9]+REQUEST)$/;

/** Whether a new resource calls back for the task that creates it, and for no other. */
function continuesTask(type: string, trigger: number, resource: object): boolean {
  if (type === "PROMISE") return true;
  // With an `AsyncResource`, a library says whose callback it runs. An emitter has the listeners of many tasks.
  if (resource instanceof AsyncResource) return !("eventEmitter" in resource);
  // A socket names itself as the trigger of the steps that connect it.
  if (trigger !== executionAsyncId()) return false;
  if (type !== "Timeout") return ONE_SHOT.test(type);
  // Node's own timers, such as a socket's idle timeout, are unreferenced from the start.
  const timer = resource as { _repeat?: number | null; hasRef?: () => boolean };
  return !timer._repeat && timer.hasRef?.() === true;
}

export class Context<T> {
  /** Whether the runtime has Node's hooks for promises. That is known after the first `run`. */
  #seesPromises?: boolean;
  readonly #storage = new AsyncLocalStorage<T>();
  readonly #slot = Symbol("palisade");

  /** The value of the task that is running. */
  get own(): T | undefined {
    return this.#seesPromises ? (executionAsyncResource() as Carrier<T>)[this.#slot] : this.#storage.getStore();
  }

  run<R>(value: T, work: () => R): R {
    this.#seesPromises ??= this.#followPromises();
    const carrier = (this.#seesPromises ? executionAsyncResource() : {}) as Carrier<T>;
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
    const init = (_id: number, type: string, trigger: number, resource: object): void => {
      const value = this.own;
      (resource as Carrier<T>)[this.#slot] = value && continuesTask(type, trigger, resource) ? value : undefined;
    };
    createHook({ init }).enable();
    return true;
  }
}
