// Waits for the turn of a job, with pauses between its tries.

import { claim, type Claim } from "./claim.js";
import { now } from "./clock.js";
import type { Sessions } from "./sessions.js";
import type { OnceOptions } from "./types.js";
import { pause, type Trigger } from "./waiting.js";

const TIMEOUT_MS = 3_600_000;

/** The cluster knows no pauses. A caller that wants one asks for one try at a time, and is told when that fails. */
export async function claimTurn(
  sessions: Sessions,
  key: string,
  slot: string,
  { tries: most = 2, retryAfterMs = 0, timeoutMs = TIMEOUT_MS, signal }: OnceOptions,
  closed: Trigger,
): Promise<Claim> {
  if (typeof retryAfterMs !== "number" || !(retryAfterMs >= 0)) {
    throw new TypeError(`retryAfterMs must be at least 0 milliseconds, not ${retryAfterMs}`);
  }
  const ask = (tries: number, timeoutMs: number): Promise<Claim> =>
    claim(sessions, "/v1/jobs/once", { key, slot, tries }, { timeoutMs, signal }, closed);
  const start = now();
  const left = (): number => Math.max(start + timeoutMs - now(), 0);
  let turn = await ask(retryAfterMs > 0 ? Math.min(most, 1) : most, timeoutMs);
  for (;;) {
    const { state, run: last } = turn.answer;
    if (state !== "given_up" || !last || last.tries >= most || retryAfterMs - last.agoMs > left()) return turn;
    await pause(retryAfterMs - last.agoMs, [signal, closed]);
    turn = await ask(last.tries + 1, left());
  }
}
