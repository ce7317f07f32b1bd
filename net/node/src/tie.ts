// Ties a session to this process: a proxy closes the session when our end of the connection closes.

import type { Proxies } from "./proxies.js";
import { isUnix, type Endpoint } from "./settings.js";
import { backoff, ignore, pause } from "./waiting.js";

export interface Tie {
  session: string;
  /** After this no connection is made. */
  lost: AbortSignal;
  /** Closes the connections, and with them the session. */
  cut: AbortSignal;
  onMiss: (miss: Error) => void;
}

/** Resolves at the first tie. A slow proxy must not be left for the next, so all on this host are asked at once. */
export function tie(proxies: Proxies, request: Tie): Promise<void> {
  return new Promise((resolve) => {
    for (const endpoint of proxies.endpoints.filter(isUnix)) keep(proxies, endpoint, request, resolve).catch(ignore);
  });
}

async function keep(proxies: Proxies, endpoint: Endpoint, request: Tie, onTied: () => void): Promise<never> {
  for (let rounds = 0; ; rounds++) {
    const exchange = proxies.stream(endpoint, "/v1/sessions/tie", { session: request.session }, [request.cut]);
    try {
      await exchange.open(Infinity, "");
      for (;;) {
        await exchange.read(Infinity);
        rounds = 0;
        onTied();
      }
    } catch (error) {
      request.onMiss(new Error(`cannot tie at ${endpoint.url}: ${(error as Error).message}`));
    } finally {
      exchange.close();
    }
    await pause(backoff(rounds), [request.lost]);
  }
}
