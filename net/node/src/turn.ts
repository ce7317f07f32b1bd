// Finds the slot of a job and waits for its turn, through outages and with pauses between its tries.

import { OUTAGE_MS } from "./attempts.js";
import { claim, ONCE, type Claim } from "./claim.js";
import { now } from "./clock.js";
import { GivenUpError, quoted, UnavailableError } from "./errors.js";
import { Grant } from "./grant.js";
import { Outage } from "./outage.js";
import type { Proxies } from "./proxies.js";
import type { Sessions } from "./sessions.js";
import { checkMs } from "./settings.js";
import { jobHeader, resolveSlot } from "./slots.js";
import { Visit } from "./telemetry.js";
import type { OnceOptions, RunRecord } from "./types.js";
import { pause, type Trigger } from "./waiting.js";

const TIMEOUT_MS = 3_600_000;
/** A request without any limit gives up on a cluster that has never responded, which a job must not. */
const TIMEOUT_MS_MAX = Number.MAX_SAFE_INTEGER;

/** The fields of a claim that name its slot. */
interface Occurrence {
  slot: string;
  schedule?: string;
  zone?: string;
}

interface Named {
  slot: string;
  zone?: string;
  nextInMs?: number;
  notice?: string;
}

/** One call of `once`, until it has a grant or knows that the slot is over. */
export class Turn {
  readonly #calledAt = now();
  readonly #timeoutMs: number;
  readonly #outage: Outage | undefined;
  readonly #visit: Visit | undefined;

  constructor(
    readonly sessions: Sessions,
    readonly proxies: Proxies,
    readonly key: string,
    readonly options: OnceOptions,
    readonly closed: Trigger,
  ) {
    const { retryAfterMs = 0, timeoutMs = TIMEOUT_MS } = options;
    checkMs("retryAfterMs", retryAfterMs);
    checkMs("timeoutMs", timeoutMs);
    this.#timeoutMs = Math.min(timeoutMs, TIMEOUT_MS_MAX);
    this.#outage = timeoutMs > 0 ? new Outage(proxies, key) : undefined;
    this.#visit = Visit.begin("job", key);
  }

  /** There is no grant if the slot is done. */
  async take(): Promise<{ slot: string; grant?: Grant; record?: RunRecord }> {
    try {
      const occurrence = await this.#occurrence();
      const [{ slot }, turn] = [occurrence, await this.#claim(occurrence)];
      const { state, run: record } = turn.answer;
      if (state === "given_up") throw new GivenUpError(this.key, slot, record);
      const grant = state === "done" ? undefined : new Grant(turn);
      if (grant) grant.beginWork(this.#visit);
      else this.#visit?.end("done");
      grant?.startMaxHold(this.options.maxHoldMs);
      return { slot, grant, record };
    } catch (error) {
      this.#visit?.failed(error, [this.options.signal, this.closed]);
      throw error;
    } finally {
      this.#outage?.end();
    }
  }

  /** Reads the date before any wait, because a later date could name another slot. */
  async #occurrence(): Promise<Occurrence> {
    const { slot, schedule, zone } = this.options;
    if (schedule === undefined && zone === undefined) return { slot: resolveSlot(slot, new Date()) };
    if (slot !== undefined || schedule === undefined || zone === undefined) {
      throw new TypeError("a job needs either `slot`, or `schedule` with a `zone` such as Europe/Berlin or UTC");
    }
    const named = await this.#askForSlot({ schedule, zone, time: Math.floor(Date.now() / 1000) });
    const nextSlotAt = this.#calledAt + (named.nextInMs ?? Infinity);
    if (now() >= nextSlotAt) {
      const run = `slot ${quoted(named.slot)} of job ${quoted(this.key)}`;
      throw new UnavailableError(`${run} did not start before the next slot was due`);
    }
    if (this.#outage) this.#outage.nextSlotAt = nextSlotAt;
    if (named.notice) this.proxies.log.warn(named.notice);
    // A proxy that names no zone would reject both fields.
    return named.zone === undefined ? { slot: named.slot } : { slot: named.slot, schedule, zone: named.zone };
  }

  async #askForSlot(body: object): Promise<Named> {
    const signals = [this.options.signal, this.closed];
    const until = this.#calledAt + Math.max(this.#timeoutMs, OUTAGE_MS);
    const repeat = { signals, until, brief: true, job: jobHeader(this.key) };
    this.#outage?.begin();
    const named = await this.sessions.shards.askForSlot<Named>(this.key, body, repeat);
    this.#outage?.end();
    return named;
  }

  /** The cluster knows no pauses. A caller that wants one asks for one try at a time, and is told when that fails. */
  async #claim(occurrence: Occurrence): Promise<Claim> {
    const { sessions, key, closed } = this;
    const { tries: most = 2, retryAfterMs = 0, signal } = this.options;
    // As much time as any read gets does not count against the timeout.
    const deadline = Math.min(now(), this.#calledAt + OUTAGE_MS) + this.#timeoutMs;
    const left = (): number => Math.max(deadline - now(), 0);
    const ask = (tries: number): Promise<Claim> => {
      const wait = { timeoutMs: left(), signal, outage: this.#outage, visit: this.#visit };
      return claim(sessions, ONCE, { key, ...occurrence, tries }, wait, closed);
    };
    let turn = await ask(retryAfterMs > 0 ? Math.min(most, 1) : most);
    for (;;) {
      const { state, run: last } = turn.answer;
      if (state !== "given_up" || !last || last.tries >= most || retryAfterMs - last.agoMs > left()) return turn;
      await pause(retryAfterMs - last.agoMs, [signal, closed]);
      turn = await ask(last.tries + 1);
    }
  }
}
