// Checks the application's callbacks and what they return.

import { types } from "node:util";

import { quoted } from "./errors.js";
import type { Log } from "./log.js";
import { after } from "./waiting.js";

const WARN_AFTER_MS = 10_000;

const endings = new WeakSet<object>();

/** Marks the promise of `ended()`, which a callback returns in order to keep its key. */
export function asEnding(promise: Promise<void>): Promise<void> {
  endings.add(promise);
  return promise;
}

export function checkWork(work: unknown): void {
  if (typeof work !== "function") throw new TypeError("the callback must be a function that follows the options");
  if (types.isGeneratorFunction(work)) refuseGenerator();
}

/** Awaits what a callback has returned. A plain function may have returned a background task by accident. */
export async function resultOf<T>(work: object, returned: T, key: string, log: Log): Promise<Awaited<T>> {
  // Unlike `types.isAsyncFunction`, the tag also identifies a bound function.
  const isDeliberate = Reflect.get(work, Symbol.toStringTag) === "AsyncFunction" || endings.has(returned as object);
  const cancel = isDeliberate || !isThenable(returned) ? undefined : after(WARN_AFTER_MS, () => warn(key, log));
  try {
    const result = await returned;
    if (types.isGeneratorObject(result)) refuseGenerator();
    return result;
  } finally {
    cancel?.();
  }
}

function isThenable(value: unknown): boolean {
  return typeof (value as PromiseLike<unknown> | undefined)?.then === "function";
}

function warn(key: string, log: Log): void {
  log.warnOnce(
    "promise",
    `the callback for ${quoted(key)} returned a promise ` +
    `that is still pending after ${WARN_AFTER_MS / 1000} s, and the ` +
      "release waits for that promise; hint: do not return a background task, or declare the callback `async` if " +
      "the wait is intended",
  );
}

/** The body of a generator runs only when it is iterated, which would be after the release. */
function refuseGenerator(): never {
  throw new TypeError(
    "the callback is a generator, which would run after the key is released; " +
      "hint: take the lock inside the generator, or iterate over the generator inside an async callback",
  );
}
