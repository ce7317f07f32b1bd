// The leaders of an election, as a watch shows them.

import { serializable } from "./json.js";
import type { ObservedLeader, WatchEvent } from "./types.js";

/** The leader whenever it has changed. A succession within one revision shows no gap. */
export async function* leaders(events: AsyncIterable<WatchEvent>): AsyncGenerator<ObservedLeader | undefined, void> {
  let leader: ObservedLeader | undefined;
  let told: string | undefined;
  for await (const event of events) {
    if (event.type === "listing") {
      leader = undefined;
      continue;
    }
    if (event.type !== "listed" && event.space === "lock") {
      const { what, ending, sessionId = "", owner, epoch = 0n, value = "", bytes = new Uint8Array() } = event;
      const leads = (what === "leads" || what === "elected" || what === "proclaimed") && !ending;
      leader = leads ? serializable({ sessionId, owner, epoch, value, bytes }) : undefined;
    }
    if (event.type !== "listed" && event.cursor === undefined) continue;
    const state = leader ? `${leader.sessionId} ${leader.epoch} ${Buffer.from(leader.bytes).toString("hex")}` : "";
    if (state !== told) yield leader;
    told = state;
  }
}
