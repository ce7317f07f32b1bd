// Keeps a client with one cluster. If it used two, two callers could hold the same lock.

import { now } from "./clock.js";
import { Miss, unhinted } from "./errors.js";
import type { Log } from "./log.js";
import type { Site } from "./routes.js";
import { ignore } from "./waiting.js";

/** For how long a URL must name another cluster before the client takes that for a restore. */
const MOVE_AFTER_MS = 2000;

export class Cluster {
  /** Whether any real answer has come. */
  answered = false;
  /** Whether an answer has shown the right ID. */
  confirmed = false;
  /** The 16 digits that answers name. A pin of 32 digits has none, and only the proxies can check it. */
  id?: string;
  /** The ID in the latest answer that was admitted, also under a pin of 32 digits. */
  named?: string;
  onMoved: () => void = ignore;

  readonly #served = new Set<Site>();
  /** The URLs that have named another cluster since the last answer of ours. */
  readonly #naming = new Map<Site, { id?: string; since: number }>();
  readonly #logged = new Set<Site>();

  constructor(
    readonly pin: string | undefined,
    readonly sites: readonly Site[],
    readonly log: Log,
  ) {
    if (pin?.length !== 32) this.id = pin?.slice(-16);
  }

  /** What requests name. */
  get wanted(): string | undefined {
    return this.pin ?? this.id;
  }

  /** Takes note of a real answer, and throws if it is that of another cluster. */
  admit(site: Site, named: string | undefined, refused: boolean): void {
    if (refused || (named !== undefined && this.id !== undefined && named !== this.id)) throw this.#reject(site, named);
    this.answered = true;
    if (named === undefined) return;
    this.confirmed = true;
    this.named = named;
    this.#served.add(site);
    this.#naming.clear();
    if (this.wanted === undefined) this.id = named;
  }

  #reject(site: Site, named?: string): Miss {
    if (!this.pin && named === this.id) return new Miss("the request was meant for the previous cluster");
    const what =
      `the proxy belongs to cluster ${named ?? "(unknown)"}, not to cluster ${this.wanted}; ` +
      "hint: check the URLs and the cluster ID";
    if (!this.#logged.has(site)) {
      this.log.error(`ignoring ${unhinted(site.endpoint.url)}: ${what}`);
    }
    this.#logged.add(site);
    if (!this.pin && named !== undefined && this.#served.has(site)) this.#follow(site, named);
    return new Miss(what, { foreign: true });
  }

  /** A restore changes the ID. Every URL must fail once more after the 2 s, so that no old failure counts. */
  #follow(site: Site, id: string): void {
    if (this.#naming.get(site)?.id !== id) this.#naming.set(site, { id, since: now() });
    const due = this.#naming.get(site)!.since + MOVE_AFTER_MS;
    if (!this.sites.every(({ failedAt }) => failedAt >= due)) return;
    this.log.error(`cluster ${this.id} was restored or replaced by cluster ${id}, so all sessions have ended`);
    this.id = id;
    for (const known of [this.#served, this.#naming, this.#logged]) known.clear();
    this.onMoved();
  }
}
