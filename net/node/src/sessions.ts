// The session of a client: opened at first use, replaced after a loss, and closed when the program ends.

import { now } from "./clock.js";
import { LostError, UnavailableError } from "./errors.js";
import type { Part } from "./part.js";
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
  /** Of each session, those of its parts. */
  #lostIds: string[][] = [];

  constructor(proxies: Proxies, settings: Settings) {
    this.#proxies = proxies;
    this.#settings = settings;
  }

  /** The part of the session that takes this key. */
  async open(key: string, signals: Signals, until: number): Promise<Part> {
    for (;;) {
      throwIfAborted(signals);
      // Finding a session lost tells the application, which may begin the next one at once.
      this.#current?.remainingMs();
      const session = this.#current ?? this.#begin(key);
      try {
        await abortable(session.opened, signals);
        return await session.partFor(key, signals, until);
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
    return this.#lostIds.some((ids) => ids.includes(id));
  }

  async close(): Promise<void> {
    await this.#current?.close();
  }

  #begin(near: string): Session {
    const session = new Session(this.#proxies, this.#settings, near);
    session.opened.catch(ignore);
    if (session.lost.aborted) return session;
    if (live.size === 0) process.on("beforeExit", closeAtExit);
    live.add(session);
    this.#current = session;
    session.lost.addEventListener("abort", () => {
      this.#current = undefined;
      const ids = session.parts.map(({ id }) => id);
      if (ids.length > 0) this.#lostIds = [...this.#lostIds.slice(-LOST_KEPT), ids];
      live.delete(session);
      if (live.size === 0) process.off("beforeExit", closeAtExit);
    });
    return session;
  }
}
