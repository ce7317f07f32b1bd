/**
 * The Node client for the Palisade lock service, imported as `palisade-client`. It provides locks with fencing tokens,
 * leader election, jobs that run once, lasting (persistent) and ephemeral keys, and watches. Start with {@link Client}.
 *
 * Durations are in milliseconds. Epochs and revisions are bigints, because they can exceed 2^53.
 *
 * @packageDocumentation
 */

/// <reference lib="es2022" preserve="true" />
/// <reference lib="esnext.disposable" preserve="true" />

export { Client } from "./client.js";
export {
  BusyError,
  ConflictError,
  GivenUpError,
  LostError,
  mayHaveBeenApplied,
  PalisadeError,
  RefusedError,
  TakeoverError,
  UnavailableError,
} from "./errors.js";
export type { Held, Leadership, Lock, Registration, Run } from "./held.js";
export type { LockSet } from "./lockset.js";
export type { LockHolder } from "./reentry.js";
export type * from "./types.js";
