// Keeps tests away from the real cluster. While a fixture runs, the calls of the application's own clients go there.

import type { Client } from "./client.js";
import { isUnix, parseUrls, type Endpoint } from "./settings.js";
import type { ClientOptions } from "./types.js";

export interface Running {
  endpoints: readonly Endpoint[];
  /** The URL, and the options of the fixture's clients. */
  options: ClientOptions;
  /** Those that its stop closes. */
  clients: Client[];
}

/** A bundle or a reset of Jest's modules gives the application another copy of the library than its tests have. */
const shared = globalThis as Record<symbol, { running: Running[]; haveBegun: boolean } | undefined>;
export const fixtures = (shared[Symbol.for("palisade.fixtures")] ??= { running: [], haveBegun: false });

const ACCESS = ["url", "token", "tokenFile", "authorities", "clusterId", "tied"];

export function overlap(some: readonly Endpoint[], others: readonly Endpoint[]): boolean {
  return some.some(({ url }) => others.some((other) => other.url === url));
}

function endpointsOf(url: ClientOptions["url"] = process.env.PALISADE_URL): Endpoint[] {
  try {
    return parseUrls(url ?? "");
  } catch {
    return [];
  }
}

/** Decides where the calls of one client go. */
export class Detour {
  readonly #isEarly = !fixtures.haveBegun;
  readonly #endpoints: Endpoint[];

  constructor(readonly options: ClientOptions) {
    this.#endpoints = endpointsOf(options?.url);
  }

  /** The fixture that gets the client's calls at present. */
  get fixture(): Running | undefined {
    const { running } = fixtures;
    if (running.length === 0 || running.some(({ endpoints }) => overlap(this.#endpoints, endpoints))) return undefined;
    const isAmbient = this.#isEarly || this.options.url === undefined || overlap(this.#endpoints, endpointsOf());
    return isAmbient ? running.at(-1) : undefined;
  }

  optionsAt({ options, endpoints }: Running): ClientOptions {
    const own = Object.entries(this.options).filter(([name, value]) => value !== undefined && !ACCESS.includes(name));
    return { tied: this.options.tied && endpoints.some(isUnix), ...options, ...Object.fromEntries(own) };
  }
}
