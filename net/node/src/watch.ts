// Watches that go on at another proxy when their stream breaks.

import { now } from "./clock.js";
import { problemOf } from "./errors.js";
import { EventParser, type ServerEvent } from "./events.js";
import { errorOf, Miss, type Exchange } from "./http.js";
import { decode } from "./json.js";
import { ANSWER_MS, OUTAGE_MS, type Proxies } from "./proxies.js";
import type { Endpoint } from "./settings.js";
import type { KeyEvent, Problem, WatchEvent, WatchOptions } from "./types.js";
import { backoff, pause, pending, type Signals } from "./waiting.js";

/** A proxy sends `progress` three times as often. */
const SILENCE_MS = 15_000;

/** Where a watch stands, over all its streams. */
class Position {
  cursor?: string;
  /** Whether a listing now would take the place of changes. */
  #begun: boolean;
  #listing = false;

  constructor(cursor?: string) {
    this.cursor = cursor;
    this.#begun = cursor !== undefined;
  }

  /** Moves behind an event, and returns what the application sees of it. */
  pass({ type, data, id }: ServerEvent): WatchEvent | undefined {
    const fields = decode(data);
    if (!fields) throw new Miss("has sent an event that is not JSON");
    if (type === "error") throw errorOf(fields as Problem);
    if (type === "listing") {
      const missed = this.#begun || (fields as { why?: string }).why !== "asked";
      [this.cursor, this.#begun, this.#listing] = [undefined, true, true];
      return { type, missed };
    }
    if (type === "listed") this.#listing = false;
    // Half a listing cannot be resumed.
    if (!this.#listing) this.cursor = id ?? this.cursor;
    const cursor = this.#listing ? undefined : id;
    if (type === "listed") return { type, cursor };
    return type === "row" || type === "change" ? ({ ...fields, type, cursor } as KeyEvent) : undefined;
  }
}

/** The events of a watch, as many at a time as have arrived. It ends quietly when the client is closed. */
export async function* batches(
  proxies: Proxies,
  { key, prefix, cursor, signal }: WatchOptions,
  closed: AbortSignal,
): AsyncGenerator<WatchEvent[], void> {
  const [position, signals] = [new Position(cursor), [signal, closed]];
  // A watch that has worked outlasts any outage. One that never has may have the wrong address.
  let until = now() + OUTAGE_MS;
  closed.throwIfAborted();
  for (let rounds = 0; ; rounds++) {
    let stream: { exchange: Exchange; endpoint: Endpoint } | undefined;
    try {
      if (rounds > 0) await pending(pause(backoff(rounds - 1), signals));
      stream = await pending(connect(proxies, { key, prefix, cursor: position.cursor }, signals, until));
      until = Infinity;
      for (const parser = new EventParser(); ; rounds = 0) {
        const batch: WatchEvent[] = [];
        try {
          for (const event of parser.push(await pending(stream.exchange.read(SILENCE_MS)))) {
            const seen = position.pass(event);
            if (seen) batch.push(seen);
          }
        } catch (error) {
          // The position is behind these already.
          if (batch.length > 0) yield batch;
          throw error;
        }
        if (batch.length > 0) yield batch;
      }
    } catch (error) {
      if (closed.aborted) return;
      if (problemOf(error)?.code === "cluster_reset") position.cursor = undefined;
      else if (error instanceof Miss && stream) proxies.avoid(stream.endpoint);
      else throw error;
    } finally {
      stream?.exchange.close();
    }
  }
}

function connect(
  proxies: Proxies,
  body: object,
  signals: Signals,
  until: number,
): Promise<{ exchange: Exchange; endpoint: Endpoint }> {
  return proxies.repeat({ signals, until }, async (endpoint) => {
    const exchange = proxies.stream(endpoint, "/v1/watch", body, signals);
    try {
      await exchange.open(ANSWER_MS, "text/event-stream");
      return { exchange, endpoint };
    } catch (error) {
      exchange.close();
      throw error;
    }
  });
}

/** The ephemeral keys that these events tell of, whenever they are whole and have changed. */
export async function* members(events: AsyncIterable<WatchEvent[]>): AsyncGenerator<Map<string, string>, void> {
  const view = new Map<string, string>();
  let [whole, changed] = [false, false];
  for await (const batch of events) {
    for (const event of batch) {
      if (event.type === "listing") {
        view.clear();
        [whole, changed] = [false, true];
      } else if (event.type === "listed") {
        whole = true;
      } else if (event.space === "ephemeral") {
        if ((event.what === "stands" || event.what === "put") && !event.ending) view.set(event.key, event.value ?? "");
        else view.delete(event.key);
        changed = true;
      }
    }
    if (whole && changed) {
      changed = false;
      yield new Map(view);
    }
  }
}
