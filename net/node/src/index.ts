/// <reference lib="es2022" preserve="true" />
/// <reference lib="esnext.disposable" preserve="true" />

export { Client } from "./client.js";
export {
  BusyError,
  ConflictError,
  GivenUpError,
  LostError,
  PalisadeError,
  RefusedError,
  UnavailableError,
} from "./errors.js";
export type { Held, Leadership, Lock, Registration, Run } from "./held.js";
export type { LockSet } from "./lockset.js";
export type * from "./types.js";
