// Asks all addresses for their cluster before a client uses any. With two clusters, a lock could have two holders.

import { Attempt } from "./attempts.js";
import { now } from "./clock.js";
import type { Cluster } from "./cluster.js";
import { Miss, MixedClustersError } from "./errors.js";
import type { Route, Routes, Site } from "./routes.js";
import { after, atDeadline, ignore, onAbort, Trigger } from "./waiting.js";

/** How long the other addresses have after the first answer, and how long a failure counts as news. */
const CHECK_MS = 1000;
/** How long a silent address keeps its connection while no other answers. */
const PROBE_MS = 30_000;

/** Lasts until an address has answered. */
export class Check {
  readonly over = new Trigger();
  readonly #ids = new Map<Route, string>();
  readonly #failures = new Map<Route, Error>();
  /** The routes whose failure an attempt has reported. */
  readonly #reported = new Set<Route>();
  #askedAt = -Infinity;
  /** How many URLs are being asked. */
  #open = 0;
  #news = Promise.withResolvers<void>();
  #cancelTimer = ignore;

  constructor(
    readonly routes: Routes,
    readonly cluster: Cluster,
    readonly closed: Trigger,
    readonly askForId: (attempt: Attempt) => Promise<string>,
  ) {}

  /** A route that has failed in the check fails the attempt, which so gets the usual retries. */
  async pass(attempt: Attempt): Promise<void> {
    const { route } = attempt;
    if (this.#ids.size === 0 && (this.#reported.has(route) || now() >= this.#askedAt + CHECK_MS)) this.#askAll(route);
    while (!this.over.aborted && !this.#failures.has(route) && !attempt.closed) await this.#news.promise;
    if (this.over.aborted && this.#isMixed) {
      throw new MixedClustersError(Array.from(this.#ids, ([{ name }, id]) => `${name} serves cluster ${id}`));
    }
    if (this.over.aborted && this.#ids.has(route)) return;
    this.#reported.add(route);
    throw this.#failures.get(route) ?? new Miss("no response in time");
  }

  get #isMixed(): boolean {
    return new Set(this.#ids.values()).size > 1;
  }

  #askAll(wanted: Route): void {
    this.#askedAt = now();
    this.#failures.clear();
    this.#reported.clear();
    for (const site of this.routes.sites) if (site === wanted.site || site.pauseMs("calls") === 0) void this.#ask(site);
  }

  async #ask(site: Site): Promise<void> {
    this.#open++;
    await site.resolve().then(
      () => Promise.all(site.routes.map((route) => this.#probe(route))),
      (miss: Miss) => this.#fail(site.routes[0]!, miss),
    );
    if (--this.#open === 0 && this.#ids.size > 0) this.#conclude();
  }

  async #probe(route: Route): Promise<void> {
    if (this.over.aborted || this.closed.aborted) return;
    const attempt = new Attempt(route, "calls", true);
    const close = (): void => attempt.close();
    const cancels = [onAbort([this.over, this.closed], close), after(PROBE_MS, close), close];
    try {
      const id = await this.askForId(attempt);
      if (this.over.aborted) return;
      if (this.#ids.size === 0) this.#cancelTimer = atDeadline(now() + CHECK_MS, () => this.#conclude());
      this.#ids.set(route, id);
    } catch (error) {
      this.#fail(route, attempt.closed ? new Miss("no response in time") : (error as Error));
    } finally {
      for (const cancel of cancels) cancel();
      // The client may never use this route, so it keeps no connection there.
      route.drop();
    }
  }

  #fail(route: Route, error: Error): void {
    this.#failures.set(route, error);
    this.#announce();
  }

  #conclude(): void {
    if (this.over.aborted) return;
    this.#cancelTimer();
    // A name that had only one address may have told an ID meanwhile.
    if (!this.#isMixed && this.cluster.wanted === undefined) {
      for (const [{ site }, id] of this.#ids) this.cluster.admit(site, id, false);
    }
    this.over.abort();
    this.#announce();
  }

  #announce(): void {
    this.#news.resolve();
    this.#news = Promise.withResolvers();
  }
}
