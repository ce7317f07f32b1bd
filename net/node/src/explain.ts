// Tells the cluster which grants the callers of long waits hold, so that it can find deadlocks.
// All waits are reviewed once a second, while there are some. Each explanation that has changed is sent.
//
// JavaScript does not show which callback awaits a call. So only the keys of an unfinished set and the inherited fences
// are certain, and any other lock of the client may be the caller's.

import { ANSWER_MS, Attempt } from "./attempts.js";
import { now } from "./clock.js";
import { Miss } from "./errors.js";
import type { Lock } from "./held.js";
import type { Session } from "./session.js";
import { afterSilence, detached, ignore, onAbort, pause, type Trigger } from "./waiting.js";

/** How old a wait must be, and the pause between two reviews. */
const DELAY_MS = 1000;
const FENCES_MAX = 8;
const ATTEMPTS_MAX = 5;
/** Fills a list, because the cluster takes a full list as incomplete. No grant has this fence. */
const UNKNOWN = "unknown@9223372036854775807/1";

export class Wait {
  told?: string;
  failures = 0;

  constructor(
    readonly session: Session,
    readonly key: string,
    /** Nothing while the caller is in the client's own queue. */
    readonly ticket: number | undefined,
    readonly since: number,
    /** The locks that the call's set has taken so far, oldest first. */
    readonly earlier: readonly Lock[] = [],
  ) {}
}

interface Change {
  call: object;
  wait: Wait;
  holding: string[];
  /** Whether the list names a grant of this client. */
  namesOwn: boolean;
}

export class Explainer {
  readonly #waits = new Map<object, Wait>();
  #isRunning = false;

  constructor(
    /** The fences of the commands around this process. */
    readonly inherited: readonly string[],
  ) {}

  add(call: object, wait: Wait): void {
    this.#waits.set(call, wait);
    if (!this.#isRunning) void detached(() => this.#run(wait.session.proxies.closed));
  }

  forget(call: object): void {
    this.#waits.delete(call);
  }

  /** A failure ends a review, so an outage causes one request a second. */
  async #run(closed: Trigger): Promise<void> {
    this.#isRunning = true;
    while (this.#waits.size > 0 && !closed.aborted) {
      const [changes, end] = [this.#changes(), now() + DELAY_MS];
      for (const { call, wait, holding } of changes) {
        if (now() >= end || (this.#waits.get(call) === wait && !(await tell(wait, holding)))) break;
      }
      await pause(end - now(), [closed]).catch(ignore);
    }
    this.#isRunning = false;
  }

  /** The explanations to send, the most useful first. */
  #changes(): Change[] {
    const due = now() - DELAY_MS;
    const waits = [...this.#waits].filter(([, { since }]) => since <= due).sort(([, a], [, b]) => a.since - b.since);
    // The cluster does not see the callers in the client's queue, so the oldest claim of their key speaks for them.
    const queued = waits.map(([, wait]) => wait).filter(({ ticket }) => ticket === undefined);
    const behind = Map.groupBy(queued, ({ key }) => key);
    const changes: Change[] = [];
    for (const [call, wait] of waits) {
      if (wait.ticket === undefined) continue;
      const callers = [wait, ...(behind.get(wait.key) ?? [])];
      behind.delete(wait.key);
      const ofSets = callers.flatMap(({ earlier }) => earlier.filter(({ valid }) => valid).reverse());
      const certain = ofSets.map((lock) => lock.grantedFence);
      const holding = [...new Set([...certain, ...this.inherited])].slice(0, FENCES_MAX);
      // A wait without an explanation already counts as unknown.
      if (holding.length === 0 && wait.told === undefined && wait.failures === 0) continue;
      while (holding.length < FENCES_MAX) holding.push(UNKNOWN);
      if (holding.join("\n") !== wait.told) changes.push({ call, wait, holding, namesOwn: certain.length > 0 });
    }
    return changes.sort((a, b) => Number(b.namesOwn) - Number(a.namesOwn) || a.wait.failures - b.wait.failures);
  }
}

/** Makes one attempt, and returns whether it has succeeded. Its failure does not count against the route. */
async function tell(wait: Wait, holding: string[]): Promise<boolean> {
  const { session, key, ticket } = wait;
  const { proxies } = session;
  const route = proxies.routes.next("calls");
  if (route.site.pauseMs("calls") > 0) return false;
  const attempt = new Attempt(route, "calls", false);
  const cancels = [afterSilence(ANSWER_MS, () => attempt.close()), onAbort([session.lost], () => attempt.close())];
  try {
    const body = { session: session.handle, ticket, key, holding };
    await proxies.send(attempt, "/v1/waits/explain", body).catch(session.heed);
    [wait.told, wait.failures] = [holding.join("\n"), 0];
    return true;
  } catch (error) {
    const mayPass = error instanceof Miss && (error.facts.status ?? 0) < 300;
    if (++wait.failures >= ATTEMPTS_MAX || !mayPass) wait.told = holding.join("\n");
    return false;
  } finally {
    for (const cancel of cancels) cancel();
    attempt.close();
  }
}
