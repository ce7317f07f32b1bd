// Takes a key away from its holders, for the tests of applications.

import { fixtures, overlap } from "./ambient.js";
import { OUTAGE_MS } from "./attempts.js";
import { now } from "./clock.js";
import { problemOf, quoted, RefusedError } from "./errors.js";
import type { Proxies } from "./proxies.js";
import { liveSessions } from "./sessions.js";
import type { Description } from "./types.js";

/** Resolves when the holders in this process know of the loss. */
export async function revoke(proxies: Proxies, key: string): Promise<void> {
  const call = <T>(path: string, fields?: object): Promise<T> =>
    proxies.call(path, () => ({ key, ...fields }), { signals: [], until: now() + OUTAGE_MS });
  const first = await call<Description>("/v1/locks/describe");
  if (first.holders.length === 0) {
    const detail = `cannot revoke ${quoted(key)} because it is not held`;
    throw new RefusedError({ status: 409, code: "not_held", detail });
  }
  const sessionIds = new Set<string | undefined>();
  for (let page = first; ; page = await call<Description>("/v1/locks/describe")) {
    // Waiters that have got the key in the meantime keep it.
    const holders = page.holders.filter(({ epoch }) => page === first || epoch <= first.epoch);
    for (const { epoch, sessionId } of holders) {
      sessionIds.add(sessionId);
      await call("/v1/locks/force-release", { epoch: String(epoch), reason: "revoked by a test" }).catch((error) => {
        if (problemOf(error)?.code !== "not_held") throw error;
      });
    }
    if (holders.length === 0 || page.holding === page.holders.length) break;
  }
  // Over HTTP, only a renewal reports the loss.
  const affected = liveSessions().filter((it) => sessionIds.has(it.id) && isSameCluster(it.proxies, proxies));
  await Promise.allSettled(affected.map((session) => session.renewNow(now() + OUTAGE_MS)));
}

/** All temporary clusters have one ID, so only their addresses tell them apart. */
function isSameCluster({ cluster, settings: { endpoints } }: Proxies, ours: Proxies): boolean {
  if (overlap(endpoints, ours.settings.endpoints)) return true;
  return cluster.id === ours.cluster.id && !fixtures.running.some((other) => overlap(endpoints, other.endpoints));
}
