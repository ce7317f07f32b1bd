// A value that follows a task through its awaits and the one-shot callbacks that it schedules.
//
// `AsyncLocalStorage` also follows sockets and other long-lived resources. A shared connection then runs the callbacks
// of all tasks in the context of the task that happened to create it.

import { AsyncResource, createHook, executionAsyncId, executionAsyncResource } from "node:async_hooks";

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
  readonly #slot = Symbol("palisade");
  readonly #hook = createHook({
    init: (_id, type, trigger, resource) => {
      const value = this.own;
      (resource as Carrier<T>)[this.#slot] = value && continuesTask(type, trigger, resource) ? value : undefined;
    },
  });

  /** The value of the task that is running. */
  get own(): T | undefined {
    return (executionAsyncResource() as Carrier<T>)[this.#slot];
  }

  run<R>(value: T, work: () => R): R {
    this.#hook.enable();
    const carrier = executionAsyncResource() as Carrier<T>;
    const outer = carrier[this.#slot];
    carrier[this.#slot] = value;
    try {
      return work();
    } finally {
      carrier[this.#slot] = outer;
    }
  }
}
