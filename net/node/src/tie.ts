// Ties the sessions with one secret to this process: a proxy closes them when our end of the connection closes.

import { Attempt, ATTEMPTS_MIN } from "./attempts.js";
import { LostError, Miss, RefusedError } from "./errors.js";
import type { Proxies } from "./proxies.js";
import type { Route } from "./routes.js";
import type { Session } from "./session.js";
import { isUnix } from "./settings.js";
import { after, backoff, onAbort, pause, Trigger } from "./waiting.js";

export class Tie {
  readonly #routes: Route[];
  /** Closes the connections, and with them the sessions. */
  readonly #cut = new Trigger();
  /** The routes that keep failing, each with its refusal if it has given one. */
  readonly #failing = new Map<Route, RefusedError | undefined>();
  #made?: Promise<void>;
  #settle!: { resolve: () => void; reject: (error: Error) => void };

  constructor(
    readonly proxies: Proxies,
    readonly sessions: ReadonlySet<Session>,
    readonly ttlMs: number,
  ) {
    this.#routes = proxies.routes.all.filter(({ site }) => isUnix(site.endpoint));
  }

  /** Resolves at the first tie. A slow proxy must not be left for the next, so all on this host are asked together. */
  made(): Promise<void> {
    return (this.#made ??= new Promise((resolve, reject) => {
      this.#settle = { resolve, reject };
      for (const route of this.#routes) void this.#keep(route);
    }));
  }

  /** The last session is over. To cut the tie now would pass the locks on while their work is still stopping. */
  end(): void {
    after(2 * this.ttlMs, () => this.#cut.abort());
  }

  async #keep(route: Route): Promise<void> {
    for (let rounds = 0; this.sessions.size > 0; rounds++) {
      // The shard of one session may be down, so they take turns.
      const open = [...this.sessions].filter(({ handle }) => handle !== undefined);
      const [session, attempt] = [open[rounds % open.length], new Attempt(route, "calls", false)];
      const forget = onAbort([this.#cut, this.proxies.closed], () => attempt.close());
      let pauseMs = 0;
      try {
        if (session) {
          const request = { session: session.handle };
          await this.proxies.send(attempt, "/v1/sessions/tie", request).catch(session.heed);
          rounds = 0;
          this.#failing.delete(route);
          this.#settle.resolve();
          while ((await attempt.exchange!.read()) !== undefined);
        }
      } catch (error) {
        if (error instanceof Miss) pauseMs = Math.min(error.facts.retryAfterMs ?? 0, this.ttlMs / 3);
        // A proxy that has closed one session for a broken tie has closed all, so the next is asked immediately.
        if (error instanceof LostError) rounds = 0;
        else if (rounds >= ATTEMPTS_MIN - 1 && this.sessions.size > 0) this.#failed(route, error as Error);
      } finally {
        forget();
        attempt.close();
      }
      await pause(Math.max(pauseMs, backoff(rounds)), []);
    }
  }

  #failed(route: Route, error: Error): void {
    const isNews = !this.#failing.has(route);
    this.#failing.set(route, error instanceof RefusedError ? error : (error as Miss).facts?.refusal);
    if (isNews) this.proxies.log.warn(`cannot tie the session at ${route.name}: ${error.message}`);
    const refusal = [...this.#failing.values()].find(Boolean);
    if (refusal && this.#failing.size === this.#routes.length) this.#settle.reject(refusal);
  }
}
