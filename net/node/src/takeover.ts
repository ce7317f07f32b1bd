// `fenceAt`: shuts all earlier holders out of a resource, after the grant and before the application gets the key.

import type { Credentials } from "./credentials.js";
import { TakeoverError } from "./errors.js";
import { gateUrl, takeOverAtGate } from "./gate.js";
import type { Lock } from "./held.js";
import type { FenceAt, TakeOver } from "./types.js";
import { abortable, onAbort, throwIfAborted, type Signals } from "./waiting.js";

/** The SQLSTATEs of a superseded fence, and of a database that is down, full or busy. */
const PASSING_STATES = /^(PF412|(08|40|53|55|57)...)$/;
const PASSING_CODES = /^(ECONN|ETIMEDOUT|PROTOCOL_CONNECTION_LOST|ER_LOCK_WAIT_TIMEOUT)/;
/** SQLite has no SQLSTATEs, and pg gives its own errors no code. */
const PASSING_MESSAGES = /superseded|database is locked|^Connection terminated|^timeout exceeded/;

export interface Target {
  /** Is the same whenever the application names this resource. */
  identity: unknown;
  takeOver: TakeOver;
}

/** The methods that the supported drivers have between them. */
interface Driver {
  query(statement: string, values: string[]): unknown;
  prepare(statement: string): { run(...values: string[]): unknown };
  promise?(): Driver;
}

/** Throws for a value that names no resource, so call this before the key is requested. */
export function targetsOf(fenceAt: FenceAt, authorities: Credentials["authorities"]): Target[] {
  return [fenceAt].flat().map((given): Target => {
    if (typeof given === "function") return { identity: given, takeOver: given };
    if (typeof given !== "string" && !(given instanceof URL)) return { identity: given, takeOver: inDatabase(given) };
    const url = gateUrl(given);
    return { identity: url.href, takeOver: (...grant) => takeOverAtGate(url, authorities, ...grant) };
  });
}

/** Tells the drivers apart by their methods, because the client depends on none of them. */
function inDatabase(given: unknown): TakeOver {
  const db = Object(given) as Driver & Record<string, unknown>;
  const has = (...methods: string[]): boolean => methods.every((name) => typeof db[name] === "function");
  if (has("query", "execute", "escapeId")) {
    return (fence, cluster) => (db.promise?.() ?? db).query("CALL palisade_take_over(?)", [`${fence} ${cluster}`]);
  }
  if (has("query", "connect")) return (fence, cluster) => db.query("CALL palisade_take_over($1, $2)", [fence, cluster]);
  // The package sqlite3, which has `all`, would return before its statement has run.
  if (has("prepare", "exec") && !has("all")) {
    return (fence, cluster) => db.prepare("INSERT INTO palisade_take_over VALUES (?, ?)").run(fence, cluster);
  }
  throw new TypeError(
    "`fenceAt` cannot use this value; hint: pass a pool or connection of pg or mysql2, a database of node:sqlite or " +
      "better-sqlite3, a gate's URL, or a function of the fence and the cluster ID",
  );
}

/** Takes over with each lock in turn. A signal or a loss ends the wait. The caller must release after a failure. */
export async function takeOver(locks: Lock[], targets: Target[], signals: Signals): Promise<void> {
  const stop = new AbortController();
  const ends = [...signals, ...locks.map((lock) => lock.signal)];
  const forget = onAbort(ends, (reason) => stop.abort(reason));
  const check = (): void => {
    throwIfAborted(ends);
    for (const lock of locks) lock.check();
  };
  try {
    for (const { key, grant, grantedFence, cluster, signature } of locks) {
      for (const target of targets) {
        // An outer level may have a transaction open, inside which a second takeover would fail.
        if (grant.takenOver?.has(target.identity)) continue;
        check();
        try {
          const result = target.takeOver(grantedFence, cluster, { signature, signal: stop.signal });
          await abortable(Promise.resolve(result), [stop.signal]);
        } catch (cause) {
          check();
          throw new TakeoverError(key, mayPass(cause), cause);
        }
        (grant.takenOver ??= new Set()).add(target.identity);
      }
    }
    check();
  } finally {
    forget();
  }
}

/** Whether a takeover that has failed in this way can succeed with a later grant. */
function mayPass(error: unknown, depth = 8): boolean {
  const { mayRetry, syscall, code, sqlState = code, message, cause } = Object(error) as Record<string, unknown>;
  if (typeof mayRetry === "boolean") return mayRetry;
  if (syscall !== undefined && code !== "EPROTO") return true;
  if (PASSING_STATES.test(String(sqlState)) || PASSING_CODES.test(String(code))) return true;
  return PASSING_MESSAGES.test(String(message)) || (cause !== undefined && depth > 0 && mayPass(cause, depth - 1));
}
