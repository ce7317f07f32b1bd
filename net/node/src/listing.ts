// Lists keys as of one moment of each shard. Pages are separate reads, so a watch lists the keys if the pages differ.

import { OUTAGE_MS } from "./attempts.js";
import { quoted, RefusedError } from "./errors.js";
import { serializable } from "./json.js";
import type { Proxies } from "./proxies.js";
import type { Item, KeyEvent, ReadOptions } from "./types.js";
import { afterSilence, onAbort, throwIfAborted, Trigger } from "./waiting.js";
import { batches, hasValue, refusalOf } from "./watch.js";

export interface Page {
  items: Item[];
  more: boolean;
  revision: bigint;
}

export async function list(
  proxies: Proxies,
  prefix: string,
  options: ReadOptions,
  closed: Trigger,
  read: (fields: object) => Promise<Page>,
): Promise<Item[]> {
  const items: Item[] = [];
  let revision: bigint | undefined;
  for (let [more, mayWatch] = [true, true]; more; ) {
    const page = await read({ prefix: prefix || undefined, after: items.at(-1)?.key, limit: 1000 });
    revision ??= page.revision;
    if (page.revision !== revision && mayWatch) {
      try {
        return await listByWatch(proxies, prefix, options, closed);
      } catch (error) {
        throwIfAborted([options.signal, closed]);
        if (!(error instanceof RefusedError)) throw error;
        const problem = `the list of ${quoted(prefix)} may not be of one moment`;
        proxies.log.warn(`${problem}, as a watch was refused: ${error.message}`);
        mayWatch = false;
      }
    }
    items.push(...page.items);
    more = page.more && page.items.length > 0;
  }
  return items;
}

async function listByWatch(proxies: Proxies, prefix: string, options: ReadOptions, closed: Trigger): Promise<Item[]> {
  throwIfAborted([options.signal]);
  const [items, stop] = [new Map<string, Item>(), new Trigger()];
  const forget = onAbort([options.signal], (reason) => stop.abort(reason));
  const limitSilence = (): (() => void) => afterSilence(OUTAGE_MS, () => stop.abort(proxies.routes.unavailable()));
  const consistency = options.consistency === "stale" ? undefined : "linearizable";
  let [cancel, rows, mostRows] = [limitSilence(), 0, 0];
  try {
    for await (const batch of batches(proxies, { prefix, consistency, signal: stop }, closed, refusalOf)) {
      for (const event of batch) {
        if (event.type === "listed") return inKeyOrder(items);
        if (event.type === "listing") {
          items.clear();
          rows = 0;
        } else if (hasValue(event)) {
          apply(items, event);
        }
        if (event.type === "row") rows++;
      }
      // A listing that keeps beginning again is as useless as silence.
      if (rows <= mostRows) continue;
      cancel();
      [cancel, mostRows] = [limitSilence(), rows];
    }
    throw closed.reason;
  } finally {
    cancel();
    forget();
  }
}

function apply(items: Map<string, Item>, event: KeyEvent): void {
  const { what, space, key, value, bytes, sessionId = "0-0", owner, created, modified, ending = false } = event;
  if (what !== "stands" && what !== "put") return void items.delete(key);
  const item = { key, value, bytes, lasting: space === "lasting", sessionId, created, modified, ending } as Item;
  if (owner !== undefined) item.owner = owner;
  items.set(key, serializable(item));
}

/** By UTF-8 bytes, as pages are. */
function inKeyOrder(items: Map<string, Item>): Item[] {
  const encoded = Array.from(items, ([key, item]) => [Buffer.from(key), item] as const);
  return encoded.sort(([a], [b]) => Buffer.compare(a, b)).map(([, item]) => item);
}
