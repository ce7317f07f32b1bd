// The ways to the cluster. A route is one address of one URL, and has the connections that are kept to it.

import dns from "node:dns";
import { isIP, type LookupFunction } from "node:net";
import type { SecureContext } from "node:tls";

import { now } from "./clock.js";
import { HINT, Miss, UnavailableError, unhinted, withFailures } from "./errors.js";
import { Pool } from "./http.js";
import type { Endpoint, Settings } from "./settings.js";
import { ignore } from "./waiting.js";

/** A longer `Retry-After` would keep a released lock held, because its session is still renewed. */
const PAUSE_MS_MAX = 60_000;

/**
 * Proxies limit the rate of each lane separately, so a lane pauses only when one of its own calls is told to.
 * `life` is for opens, renewals and closes, which also have connections of their own.
 */
export type Lane = "life" | "releases" | "calls";

export class Route {
  /** Its latest failure, unless it has answered since. */
  miss?: Miss;
  /** Whether its latest attempt got a real answer. */
  works = false;
  #pools: { life?: Pool; calls?: Pool } = {};
  #trusted?: SecureContext;

  constructor(
    readonly site: Site,
    /** Of a name, once DNS has answered. */
    public address?: string,
  ) {}

  get name(): string {
    const url = unhinted(this.site.endpoint.url);
    return this.address === undefined ? url : `${url} at ${this.address}`;
  }

  /** With `fresh`, the next request gets a new connection. */
  pool(lane: Lane, fresh: boolean, secureContext?: SecureContext): Pool {
    if (secureContext !== this.#trusted) this.drop();
    this.#trusted = secureContext;
    const kind = lane === "life" ? lane : "calls";
    const pool = (this.#pools[kind] ??= new Pool(this.site.endpoint, this.#lookUp, secureContext));
    if (fresh) pool.closeIdle();
    return pool;
  }

  /** Closes the idle connections now, and the others when their requests end. */
  drop(): void {
    for (const pool of Object.values(this.#pools)) pool.close();
    this.#pools = {};
  }

  /** Each new connection asks DNS again, but only a route without an address waits for the answer. */
  readonly #lookUp: LookupFunction = (host, options, done) => {
    const asked = this.site.lookUp(host);
    asked.catch(ignore);
    (this.address === undefined ? asked : Promise.resolve()).then(
      () => {
        const [address, family] = [this.address!, isIP(this.address!)];
        done(null, options.all ? [{ address, family }] : address, family);
      },
      (error: Error) => done(new Error(`cannot resolve the host name: ${error.message}`), []),
    );
  };
}

/** One URL. */
export class Site {
  routes = [new Route(this)];
  failedAt = -Infinity;
  readonly pausedUntil = { life: 0, releases: 0, calls: 0 };
  #lookingUp?: Promise<void>;

  constructor(readonly endpoint: Endpoint) {}

  get awaitsDns(): boolean {
    return this.#lookingUp !== undefined && this.routes[0]!.address === undefined;
  }

  /** How long this lane must not use the URL. */
  pauseMs(lane: Lane): number {
    if (this.pausedUntil[lane] === 0) return 0;
    const ms = this.pausedUntil[lane] - now();
    if (ms <= 0) this.pausedUntil[lane] = 0;
    return Math.max(ms, 0);
  }

  /** Waits for the addresses of a name that has none yet. */
  async resolve(): Promise<void> {
    const { address } = this.endpoint;
    if (!("host" in address) || isIP(address.host) || this.routes[0]!.address !== undefined) return;
    await this.lookUp(address.host).catch((error: Error) => {
      throw new Miss(unhinted(`cannot resolve the host name: ${error.message}`));
    });
  }

  /** The last addresses stay while DNS is down. */
  lookUp(host: string): Promise<void> {
    return (this.#lookingUp ??= dns.promises
      .lookup(host, { all: true })
      .then((found) => this.#update(new Set(found.map(({ address }) => address))))
      .finally(() => (this.#lookingUp = undefined)));
  }

  /** Known routes keep their order. One that works stays, because DNS may name only some addresses each time. */
  #update(addresses: Set<string>): void {
    if (addresses.size === 0) throw new Error("DNS returned no addresses");
    this.routes[0]!.address ??= [...addresses][0];
    const kept = this.routes.filter((route) => addresses.delete(route.address!) || route.works);
    for (const route of this.routes) if (!kept.includes(route)) route.drop();
    this.routes = [...kept, ...[...addresses].map((address) => new Route(this, address))];
  }
}

export class Routes {
  readonly sites: readonly Site[];
  /** How many candidates are running. They hide an outage from the application, so it is logged as a warning. */
  candidates = 0;
  /** How many real answers have arrived, and how many had at the last warning that the cluster is unreachable. */
  answers = 0;
  #warnedAt?: number;
  readonly #settings: Pick<Settings, "log" | "advice">;
  /** Where calls begin. */
  #preferred: Route;
  #serving?: Route;
  /** The calls that have failed on every route, and are still being retried. */
  readonly #stuck = new Set<object>();
  /** The level at which the present outage is in the log. */
  #outage?: "info" | "warn";

  constructor(settings: Pick<Settings, "endpoints" | "log" | "advice">) {
    this.#settings = settings;
    this.sites = settings.endpoints.map((endpoint) => new Site(endpoint));
    this.#preferred = this.all[0]!;
  }

  get all(): Route[] {
    return this.sites.flatMap(({ routes }) => routes);
  }

  /** The route for a first attempt, or the one after `last`. If all URLs are paused, that with the shortest pause. */
  next(lane: Lane, last?: Route): Route {
    if (!last && this.#preferred.site.pauseMs(lane) === 0) return this.#preferred;
    const time = now();
    const freeAt = (route: Route): number => Math.max(route.site.pausedUntil[lane], time);
    return this.#after(last ?? this.#preferred).reduce((best, route) => (freeAt(route) < freeAt(best) ? route : best));
  }

  failed(route: Route, lane: Lane, miss: Miss): void {
    const { site } = route;
    const isNews = miss !== route.miss;
    [route.miss, route.works, site.failedAt] = [miss, false, now()];
    const pauseMs = Math.min(miss.facts.retryAfterMs ?? 0, PAUSE_MS_MAX);
    site.pausedUntil[lane] = Math.max(site.pausedUntil[lane], site.failedAt + pauseMs);
    // Behind a load balancer, only a new connection can reach another proxy.
    route.drop();
    if (this.#preferred === route) this.#preferred = this.#after(route)[0]!;
    // The calls of a batch share its failure.
    if (isNews) this.#settings.log.debug(`${route.name}: ${miss.message}`);
  }

  answered(route: Route, lane: Lane, isRetry: boolean): void {
    this.answers++;
    route.miss = undefined;
    route.works = true;
    if (lane === "life") route.site.pausedUntil.life = 0;
    if (isRetry) this.#preferred = route;
    if (route !== this.#preferred) return;
    if (route !== this.#serving && (isRetry || this.#serving)) this.#settings.log.info(`failed over to ${route.name}`);
    this.#serving = route;
  }

  /** A call has failed on every route. One line for each level covers all calls, until the last of them has ended. */
  stuck(call: object, level: "info" | "warn", message: () => string): void {
    this.#stuck.add(call);
    if (this.#outage === level || this.#outage === "warn") return;
    this.#outage = level;
    this.#settings.log[level](message());
  }

  /** A proxy also reports an election as an unavailable cluster, so that response counts only if it `hasLasted`. */
  warnIfUnreachable(hasLasted = false): void {
    const isCutOff = ({ miss }: Route): boolean =>
      miss !== undefined && (miss.facts.code === undefined || (hasLasted && miss.facts.code === "unavailable"));
    if (this.#warnedAt === this.answers || !this.all.every(isCutOff)) return;
    this.#warnedAt = this.answers;
    this.#settings.log.warn(withFailures("cannot reach the cluster", this.describe(), this.#settings.advice));
  }

  ended(call: object, answered: boolean): void {
    if (!this.#outage) return;
    this.#stuck.delete(call);
    if (!answered || this.#stuck.size > 0) return;
    this.#outage = undefined;
    this.#settings.log.info("the cluster is available again");
  }

  /** Names the failures of one call, or else the latest failure of each route. The first hint moves to the end. */
  describe(misses?: ReadonlyMap<Route, Miss>): string {
    const failures = this.all.flatMap((route) => {
      const miss = misses?.size ? misses.get(route) : route.miss;
      return miss ? [`${route.name}: ${miss.message}`.split(HINT)] : [];
    });
    const list = failures.map(([text]) => text).join("; ") || `${this.#preferred.name}: no response in time`;
    const hint = failures.find((parts) => parts.length > 1)?.[1];
    return hint ? list + HINT + hint : list;
  }

  unavailable(misses?: ReadonlyMap<Route, Miss>): UnavailableError {
    return new UnavailableError(this.describe(misses), this.#settings.advice);
  }

  /** All routes, beginning with the one after this. */
  #after(route: Route): Route[] {
    const { all } = this;
    const next = all.indexOf(route) + 1;
    return [...all.slice(next), ...all.slice(0, next)];
  }
}
