// Requests that free a ticket or a key in the background. They go on after the client has given their session up,
// because the cluster may still keep the session.

import type { Repeat } from "./attempts.js";
import type { Session } from "./session.js";
import { atMost, pending, Trigger } from "./waiting.js";

/** How long a close or an exit waits for them. */
const FLUSH_MS = 2000;

/** Of all clients, so that one listener serves them. Each cleanup delays only one close or exit. */
const unflushed = new Set<Cleanup>();

interface Cleanup {
  session: Session;
  hurry: Trigger;
  done: Promise<void>;
}

/** Sends a request after `earlier` has settled, and retries until the cluster responds. Never fails. */
export function cleanUp(session: Session, path: string, fields: object, earlier?: Promise<unknown>): Promise<void> {
  const { batches, proxies, abandonedWrites, handle, heed } = session;
  const send = async (hurry?: Trigger): Promise<void> => {
    const signals = [abandonedWrites.moved, proxies.closed, hurry];
    const repeat: Repeat = { signals, lane: "releases", stubborn: path === "/v1/release", outlastsToken: true };
    try {
      await earlier;
      await batches.call(path, () => ({ session: handle, ...fields }), repeat).catch(heed);
    } catch (error) {
      // After any other error, the key, the session, the cluster or the client is gone.
      if (hurry && error === hurry) await send();
    }
  };
  const hurry = new Trigger();
  const cleanup: Cleanup = { session, hurry, done: send(hurry).then(() => forget(cleanup)) };
  if (unflushed.size === 0) process.on("beforeExit", flushAtExit);
  unflushed.add(cleanup);
  return cleanup.done;
}

/** Retries the cleanups of the chosen lapsed sessions immediately, and waits a moment for them. */
export async function flush(isChosen: (session: Session) => boolean): Promise<void> {
  const due = [...unflushed].filter(({ session }) => session.hasLapsed && isChosen(session));
  if (due.length === 0) return;
  for (const cleanup of due) {
    forget(cleanup);
    cleanup.hurry.abort(cleanup.hurry);
  }
  await pending(atMost(FLUSH_MS, Promise.all(due.map(({ done }) => done))));
}

function flushAtExit(): void {
  void flush(() => true);
}

function forget(cleanup: Cleanup): void {
  unflushed.delete(cleanup);
  if (unflushed.size === 0) process.off("beforeExit", flushAtExit);
}
