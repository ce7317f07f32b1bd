// Watches that go on at another proxy when their stream breaks.

import { errorOf, isProblem } from "./answers.js";
import { ATTEMPTS_MIN, type Attempt } from "./attempts.js";
import { Miss, problemOf, RefusedError } from "./errors.js";
import { EventParser, type ServerEvent } from "./events.js";
import { decode, parse, serializable } from "./json.js";
import type { Proxies } from "./proxies.js";
import type { KeyEvent, Problem, WatchEvent } from "./types.js";
import { abortable, afterSilence, backoff, ignore, onAbort, pause, pending, throwIfAborted } from "./waiting.js";
import type { Signals, Trigger } from "./waiting.js";

/** A proxy sends `progress` three times as often. */
const SILENCE_MS = 15_000;

export interface Request {
  key?: string;
  prefix?: string;
  cursor?: string;
  consistency?: string;
  signal?: AbortSignal | Trigger;
  /** Whether the process may exit while the watch waits. */
  isBackground?: boolean;
  /** Called before the events of each stream. */
  onStream?: () => void;
}

/** Can turn the failure of an attempt, which would be retried, into an error that ends the watch. */
type Judge = (miss: Miss) => Error;

/** An ordinary watch outlasts a gateway that blocks it and a proxy that is full. This judge is for an optional one. */
export function refusalOf(miss: Miss): Error {
  const { status, code } = miss.facts;
  const isRefused = status !== undefined || code === "too_many_requests";
  return isRefused ? new RefusedError({ status: status ?? 503, code: "refused", detail: miss.message }) : miss;
}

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
    const fields = decode(parse(data));
    if (!fields) throw new Miss("an event is not valid JSON");
    if (type === "error") {
      throw isProblem(fields) ? errorOf(fields as unknown as Problem) : new Miss("an error event is malformed");
    }
    if (type === "listing") {
      const missed = this.#begun || fields.why !== "asked";
      [this.cursor, this.#begun, this.#listing] = [undefined, true, true];
      return { type, missed };
    }
    if (type === "listed") this.#listing = false;
    // Half a listing cannot be resumed.
    if (!this.#listing) this.cursor = id ?? this.cursor;
    const cursor = this.#listing ? undefined : id;
    if (type === "listed") return { type, cursor };
    if (fields.what === "put") fields.modified ??= fields.revision;
    return type === "row" || type === "change" ? serializable({ ...fields, type, cursor } as KeyEvent) : undefined;
  }
}

/** The events of a watch, as many at a time as have arrived. It ends quietly when the client is closed. */
export async function* batches(
  proxies: Proxies,
  { key, prefix, cursor, consistency, signal, isBackground, onStream }: Request,
  closed: Trigger,
  judge?: Judge,
): AsyncGenerator<WatchEvent[], void> {
  const [position, signals] = [new Position(cursor), [signal, closed]];
  const awaited = <T>(work: Promise<T>): Promise<T> => (isBackground ? work : pending(work));
  throwIfAborted([closed]);
  // A round is a stream that has ended since the last cursor came.
  for (let rounds = 0; ; rounds++) {
    let [stream, forget]: [Attempt | undefined, () => void] = [undefined, ignore];
    try {
      if (rounds > 0) await awaited(pause(backoff(rounds - 1), signals));
      stream = await awaited(connect(proxies, { key, prefix, cursor: position.cursor, consistency }, signals, judge));
      const [parser, cluster] = [new EventParser(), proxies.cluster.id];
      forget = onAbort(signals, () => stream?.close());
      onStream?.();
      for (;;) {
        const [batch, piece]: [WatchEvent[], string] = [[], await awaited(read(stream, signals))];
        if (cluster !== undefined && cluster !== proxies.cluster.id) {
          throw new Miss("the watch belongs to the previous cluster");
        }
        try {
          for (const event of parser.push(piece)) {
            const seen = position.pass(event);
            if (seen) batch.push(seen);
            if (event.id !== undefined) rounds = 0;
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
      else if (!(error instanceof Miss) || !stream) throw error;
      else if (error.facts.refusal && rounds >= Math.max(proxies.routes.all.length, ATTEMPTS_MIN)) {
        throw error.facts.refusal;
      } else proxies.routes.failed(stream.route, stream.lane, error);
    } finally {
      forget();
      stream?.close();
    }
  }
}

async function connect(proxies: Proxies, body: object, signals: Signals, judge?: Judge): Promise<Attempt> {
  const fail = (error: unknown): never => {
    throw judge && error instanceof Miss ? judge(error) : error;
  };
  const send = (attempt: Attempt): Promise<Attempt> =>
    proxies.send(attempt, "/v1/watch", body).then(() => attempt, fail);
  return proxies.run("/v1/watch", { signals }, send, proxies.turns);
}

function read(stream: Attempt, signals: Signals): Promise<string> {
  let cancel = ignore;
  const piece = new Promise<string>((resolve, reject) => {
    cancel = afterSilence(SILENCE_MS, () => reject(new Miss(`the watch was silent for ${SILENCE_MS} ms`)));
    const ended = (): void => reject(new Miss("the proxy ended the watch"));
    stream.exchange!.read().then((text) => (text ? resolve(text) : ended()), reject);
  });
  return abortable(piece, signals).finally(cancel);
}

export function hasValue({ space }: KeyEvent): boolean {
  return space === "ephemeral" || space === "lasting";
}

/** The keys and values that a watch tells of, whenever they have changed. A yielded map changes, but stays whole. */
export async function* members(
  proxies: Proxies,
  request: Request,
  closed: Trigger,
  judge?: Judge,
): AsyncGenerator<Map<string, string>, void> {
  let view = new Map<string, string>();
  /** What has come since the last cursor. It may be half of a write, or half of a listing. */
  const staged = new Map<string, string | undefined>();
  let [isListing, changed] = [false, false];
  // A new stream repeats an unfinished write, but the cursor of another shard's change can come first.
  const onStream = (): void => staged.clear();
  for await (const batch of batches(proxies, { ...request, onStream }, closed, judge)) {
    for (const event of batch) {
      if (event.type === "listing") {
        view = new Map();
        staged.clear();
        [isListing, changed] = [true, true];
        continue;
      }
      if (event.type === "listed") {
        isListing = false;
      } else {
        const exists = (event.what === "stands" || event.what === "put") && !event.ending;
        if (hasValue(event)) staged.set(event.key, exists ? (event.value ?? "") : undefined);
        if (event.cursor === undefined) continue;
      }
      for (const [key, value] of staged) {
        if (value === undefined) view.delete(key);
        else view.set(key, value);
      }
      changed ||= staged.size > 0;
      staged.clear();
    }
    if (changed && !isListing) {
      changed = false;
      yield view;
    }
  }
}
