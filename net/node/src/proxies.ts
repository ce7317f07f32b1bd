// Repeats a request at one proxy after the other, until it is answered.

import { now } from "./clock.js";
import { misconfigured, problemOf, UnavailableError } from "./errors.js";
import { Exchange, Miss, Pool } from "./http.js";
import type { Endpoint, Settings } from "./settings.js";
import { backoff, pause, Turns, type Signals } from "./waiting.js";

/** How long one proxy may take to answer, beyond the time that it was asked to wait. */
export const ANSWER_MS = 5000;
/** How long a call goes on when nothing answers, unless a session's lease or a timeout bounds it. */
export const OUTAGE_MS = 10_000;
/** Short requests under way. A burst of thousands then needs no more connections than this. */
const TURNS = 64;

export interface Repeat {
  signals: Signals;
  /** When to give up, once every proxy has had a try. By default never. */
  until?: number;
  /** Whether to go on after any refusal but the end of the session. */
  stubborn?: boolean;
  /** How long the next proxy may take. */
  patienceMs?: () => number;
  /** A request about a session's life has connections of its own. Neither it nor a long one waits for a turn. */
  lane?: "life" | "long";
  onMiss?: (miss: Error) => void;
}

export class Proxies {
  readonly endpoints: readonly Endpoint[];
  readonly #pool: Pool;
  readonly #lifePool: Pool;
  readonly #turns = new Turns(TURNS);
  #preferred = 0;
  #missesInRow = 0;
  #long = 0;

  constructor(settings: Settings) {
    this.endpoints = settings.endpoints;
    this.#pool = new Pool(settings);
    this.#lifePool = new Pool(settings);
  }

  /** Whether many long requests have a connection each. */
  get crowded(): boolean {
    return this.#long >= TURNS;
  }

  /** `body` is called just before each try is sent. */
  call<T>(path: string, body: () => object, repeat: Repeat): Promise<T> {
    const pool = repeat.lane === "life" ? this.#lifePool : this.#pool;
    return this.repeat(repeat, async (endpoint) => {
      const exchange = new Exchange(pool, endpoint, path, body(), repeat.signals);
      if (repeat.lane === "long") this.#long++;
      try {
        return (await exchange.json(repeat.patienceMs?.() ?? ANSWER_MS)) as T;
      } finally {
        if (repeat.lane === "long") this.#long--;
        exchange.close();
      }
    });
  }

  /** Asks for an answer that stays open. */
  stream(endpoint: Endpoint, path: string, body: object, signals: Signals): Exchange {
    return new Exchange(this.#pool, endpoint, path, body, signals);
  }

  async repeat<T>(repeat: Repeat, attempt: (endpoint: Endpoint) => Promise<T>): Promise<T> {
    const { signals, until = Infinity } = repeat;
    const count = this.endpoints.length;
    const misses = new Map<number, Miss>();
    let index: number | undefined;
    const next = (): Promise<T> => {
      // In an outage, a long queue for turns would otherwise be worked off one timeout at a time.
      if (!repeat.lane && this.#missesInRow > TURNS * count && now() >= until) {
        throw new UnavailableError("no proxy has answered the calls before this one");
      }
      index = index === undefined ? this.#preferred : (index + 1) % count;
      return attempt(this.endpoints[index]!);
    };
    for (let tries = 1; ; tries++) {
      try {
        const answer = await (repeat.lane ? next() : this.#turns.take(signals, next));
        this.#missesInRow = 0;
        return answer;
      } catch (error) {
        const problem = problemOf(error);
        const miss = problem && repeat.stubborn && problem.status !== 410 ? new Miss((error as Error).message) : error;
        if (!(miss instanceof Miss)) throw error;
        misses.set(index!, miss);
        this.#missesInRow++;
        if (this.#preferred === index) this.#preferred = (index + 1) % count;
        const detail = [...misses].map(([at, { message }]) => `${this.endpoints[at]!.url}: ${message}`).join("; ");
        const hopeless = misses.size === count && [...misses.values()].every(({ lasting }) => lasting);
        if (hopeless && !repeat.stubborn) throw misconfigured(detail);
        const unavailable = new UnavailableError(detail);
        // A kept connection may just have been closed, so a single proxy gets a second try.
        if (tries >= Math.max(count, 2) && now() >= until) throw unavailable;
        repeat.onMiss?.(unavailable);
        const rest = Math.max(miss.retryAfterMs, tries % count === 0 ? backoff(tries / count - 1) : 0);
        await pause(repeat.lane === "life" ? Math.min(rest, repeat.patienceMs?.() ?? rest) : rest, signals);
      }
    }
  }

  /** Lets the next calls begin at another proxy than this. */
  avoid(endpoint: Endpoint): void {
    if (this.endpoints[this.#preferred] === endpoint) this.#preferred = (this.#preferred + 1) % this.endpoints.length;
  }

  close(): void {
    this.#pool.close();
    this.#lifePool.close();
  }
}
