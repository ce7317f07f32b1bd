// How long the call of a job waits for a cluster that does not respond.

import { OUTAGE_MS } from "./attempts.js";
import { now } from "./clock.js";
import { quoted } from "./errors.js";
import type { Proxies } from "./proxies.js";
import { after, atDeadline, ignore, Trigger } from "./waiting.js";

/** Spans all requests of the call. Only an outage ends at the next slot, and not the wait behind a running job. */
export class Outage {
  /** Aborts with an `UnavailableError`. */
  readonly tooLong = new Trigger();
  nextSlotAt = Infinity;
  #cancel: (() => void) | undefined;
  #hasWarned = false;

  constructor(
    readonly proxies: Proxies,
    readonly key: string,
  ) {}

  /** The call needs a response. It always gets `OUTAGE_MS`, so that an election after the next slot does not end it. */
  begin(): void {
    if (this.#cancel) return;
    const giveUp = (): void => this.tooLong.abort(this.proxies.routes.unavailable());
    const cancelLimit = atDeadline(Math.max(this.nextSlotAt, now() + OUTAGE_MS), giveUp);
    const cancelWarning = this.#hasWarned ? ignore : after(OUTAGE_MS, () => this.#warn());
    this.#cancel = () => (cancelLimit(), cancelWarning());
  }

  /** The cluster has responded, or the call is over. */
  end(): void {
    this.#cancel?.();
    this.#cancel = undefined;
  }

  #warn(): void {
    const { log, routes } = this.proxies;
    this.#hasWarned = true;
    log.warn(`job ${quoted(this.key)} is still waiting to start: ${routes.unavailable().message}`);
  }
}
