// The session of a client: opened at first use, replaced after a loss, and closed when the program ends.

import { now } from "./clock.js";
import { LostError, UnavailableError } from "./errors.js";
import type { Proxies } from "./proxies.js";
import { Session } from "./session.js";
import type { Settings } from "./settings.js";
import { abortable, ignore, pending, throwIfAborted, type Signals } from "./waiting.js";

const LOST_KEPT = 64;

/** Of all clients, so that one listener serves them. */
const live = new Set<Session>();

function closeAtExit(): void {
  for (const session of live) void pending(session.close());
}

export class Sessions {
  readonly #proxies: Proxies;
  readonly #settings: Settings;
  #current?: Session;
  #lostIds: (string | undefined)[] = [];

  constructor(proxies: Proxies, settings: Settings) {
    this.#proxies = proxies;
    this.#settings = settings;
  }

  async open(signals: Signals, until: number): Promise<Session> {
    for (;;) {
      throwIfAborted(signals);
      // Finding a session lost tells the application, which may begin the next one at once.
      this.#current?.remainingMs();
      const session = this.#current ?? this.#begin();
      try {
        await abortable(session.opened, signals);
        return session;
      } catch (error) {
        throwIfAborted(signals);
        const late = error instanceof LostError && error.reason === "deadline_passed";
        if (!late && !(error instanceof UnavailableError)) throw error;
        if (now() < until) continue;
        if (!late) throw error;
        if (error.cause instanceof UnavailableError) throw error.cause;
        throw new UnavailableError((error.cause as Error | undefined)?.message ?? "no session was opened in time");
      }
    }
  }

  /** Whether this client has lately given that session up. The cluster may still keep it. */
  hasLost(id: string): boolean {
    return this.#lostIds.includes(id);
  }

  async close(): Promise<void> {
    await this.#current?.close();
  }

  #begin(): Session {
    const session = new Session(this.#proxies, this.#settings);
    session.opened.catch(ignore);
    if (session.lost.aborted) return session;
    if (live.size === 0) process.on("beforeExit", closeAtExit);
    live.add(session);
    this.#current = session;
    session.lost.addEventListener("abort", () => {
      this.#current = undefined;
      if (session.id !== undefined) this.#lostIds = [...this.#lostIds.slice(-LOST_KEPT), session.id];
      live.delete(session);
      if (live.size === 0) process.off("beforeExit", closeAtExit);
    });
    return session;
  }
}
