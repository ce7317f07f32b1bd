// Tells the application's logger what happens in the background.

import { unhinted } from "./errors.js";
import type { Logger, ResourceConflict } from "./types.js";
import { ignore } from "./waiting.js";

const LEVELS = ["debug", "info", "warn", "error"] as const;
const KEYS_NAMED = 10;
/** How many conflicts a client logs. */
const CONFLICTS_MAX = 1000;

const ON_STDERR: Logger = {
  debug: ignore,
  info: ignore,
  warn: (message) => process.emitWarning(message, "PalisadeWarning"),
  error: (message) => process.emitWarning(message, "PalisadeError"),
};

/** Lists the first few keys for a log line. */
export function namesOf(held: Iterable<{ key: string }>): string {
  const keys = [...new Set(Array.from(held, ({ key }) => key))];
  const more = keys.length > KEYS_NAMED ? ` and ${keys.length - KEYS_NAMED} more keys` : "";
  return unhinted(keys.slice(0, KEYS_NAMED).join(", ")) + more;
}

export class Log implements Logger {
  readonly #logger: Logger;
  readonly #warned = new Set<string>();
  readonly #conflicts = new Set<string>();

  constructor(logger = ON_STDERR) {
    if (LEVELS.some((level) => typeof logger?.[level] !== "function")) {
      throw new TypeError(`the logger must have the methods ${LEVELS.join(", ")}, like console`);
    }
    this.#logger = logger;
  }

  readonly debug = this.#at("debug");
  readonly info = this.#at("info");
  readonly warn = this.#at("warn");
  readonly error = this.#at("error");

  /** Logs only the first warning about a topic. */
  warnOnce(topic: string, message: string): void {
    if (!this.#warned.has(topic)) this.warn(message);
    this.#warned.add(topic);
  }

  /** Logs the conflict of each pair of resource and key once. */
  warnOfConflict(key: string, { resource, other }: ResourceConflict): void {
    const pair = JSON.stringify([resource, key]);
    if (this.#conflicts.has(pair) || this.#conflicts.size >= CONFLICTS_MAX) return;
    this.#conflicts.add(pair);
    const problem = `the keys "${key}" and "${other}" both protect the resource "${resource}"`;
    this.warn(`${unhinted(problem)}; hint: use one key for each resource`);
  }

  #at(level: keyof Logger): (message: string) => void {
    return (message) => {
      try {
        this.#logger[level](message);
      } catch (error) {
        // A broken logger must not stop a renewal, or keep a holder from hearing of its loss.
        ON_STDERR.error(`the logger threw ${String(error)} while logging this message: ${message}`);
      }
    };
  }
}
