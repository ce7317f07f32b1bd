// Finds the callbacks that await a call, from V8's async stack trace.
//
// An async context would only show who has started the call, and would slow down every promise of the process. V8 builds
// the trace on demand, by following each promise to its only consumer. Where the trace ends early, no callback is found.

import { randomUUID } from "node:crypto";

import type { Lock } from "./held.js";

const FRAMES_MAX = 200;
const PREFIX = "palisade:";

/** The function that awaits the callback of some locks. Each call has its own. */
export type Block = () => Promise<unknown>;

export function runBlock<T>(locks: Lock[], work: () => T): Promise<Awaited<T>> {
  // Only an `await` leaves a frame in the trace.
  const block = async (): Promise<Awaited<T>> => await work();
  for (const lock of locks) lock.block = block;
  return block();
}

/** A frame shows only the name of its function, so a block gets a unique name before the first trace that needs it. */
export function nameOf(block: Block): string {
  if (!block.name.startsWith(PREFIX)) Object.defineProperty(block, "name", { value: PREFIX + randomUUID() });
  return block.name;
}

/** The names of the blocks that await the running async function, innermost first. Call it after an `await`. */
export function awaitingBlocks(): string[] {
  const names = frames().map((frame) => frame.getFunctionName() ?? "");
  // `Promise.any` can continue without this call.
  const end = names.indexOf("any");
  return names.slice(0, end < 0 ? undefined : end).filter((name) => name.startsWith(PREFIX));
}

function frames(): NodeJS.CallSite[] {
  const wanted = { stackTraceLimit: FRAMES_MAX, prepareStackTrace: (_: Error, sites: unknown) => sites };
  const before = Object.keys(wanted).map((name): [string, unknown] => [name, Reflect.get(Error, name)]);
  try {
    for (const [name, value] of Object.entries(wanted)) Reflect.set(Error, name, value);
    // If `Error` is frozen, the stack is a string.
    const stack: unknown = new Error().stack;
    return Array.isArray(stack) ? (stack as NodeJS.CallSite[]) : [];
  } finally {
    for (const [name, value] of before) Reflect.set(Error, name, value);
  }
}
