// Tells the cluster which grants the callers of long waits hold, so that it can find deadlocks.
// All waits are reviewed once a second, while there are some. Each explanation that has changed is sent.

import { ANSWER_MS, Attempt } from "./attempts.js";
import { callerNow } from "./callers.js";
import { now } from "./clock.js";
import { Miss } from "./errors.js";
import type { Grant } from "./grant.js";
import { Lock } from "./held.js";
import type { Session } from "./session.js";
import { afterSilence, ignore, onAbort, pause, type Trigger } from "./waiting.js";

/** How old a wait must be, and the pause between two reviews. */
const DELAY_MS = 1000;
const FENCES_MAX = 8;
const ATTEMPTS_MAX = 5;

/** Make it in the async context of the caller. */
export class Wait {
  readonly caller = callerNow();
  told?: string;
  failures = 0;

  constructor(
    readonly session: Session,
    readonly key: string,
    /** Nothing while the caller is in the client's own queue. */
    readonly ticket: number | undefined,
    readonly since: number,
    /** The grants of the call's holder or set, oldest first. */
    readonly earlier: () => Iterable<Grant> = () => [],
  ) {}
}

export class Explainer {
  readonly #waits = new Map<object, Wait>();
  #isRunning = false;

  constructor(
    /** All that the client has. */
    readonly held: () => Iterable<object>,
    /** The fences of the commands around this process. */
    readonly inherited: readonly string[],
  ) {}

  add(call: object, wait: Wait): void {
    this.#waits.set(call, wait);
    if (!this.#isRunning) void this.#run(wait.session.proxies.closed);
  }

  forget(call: object): void {
    this.#waits.delete(call);
  }

  /** A failure ends a review, so an outage or an old proxy gets one request a second. */
  async #run(closed: Trigger): Promise<void> {
    this.#isRunning = true;
    while (this.#waits.size > 0 && !closed.aborted) {
      const [changes, end] = [this.#changes(), now() + DELAY_MS];
      for (const [call, wait, holding] of changes) {
        if (now() >= end || (this.#waits.get(call) === wait && !(await tell(wait, holding)))) break;
      }
      await pause(end - now(), [closed]).catch(ignore);
    }
    this.#isRunning = false;
  }

  /** The explanations to send, the most useful first. */
  #changes(): [object, Wait, string[]][] {
    const due = now() - DELAY_MS;
    const waits = [...this.#waits].filter(([, { since }]) => since <= due).sort(([, a], [, b]) => a.since - b.since);
    const locks = waits.length > 0 ? [...this.held()].filter((it) => it instanceof Lock) : [];
    const held = new Map(locks.map((lock) => [lock.grant, lock.grantedFence]));
    // An untracked grant could be any caller's. Without an explanation, the cluster makes its own guess.
    const knowsAll = held.size > 0 && locks.every(({ grant }) => grant.isTracked || grant.siblings);
    const fencesOf = ({ earlier, caller }: Wait): string[] =>
      [...[...earlier()].reverse(), ...caller()].flatMap((grant) => held.get(grant) ?? []);
    // The cluster does not see the callers in the client's queue, so the oldest claim of their key speaks for them.
    const behind = new Map<string, string[]>();
    for (const [, wait] of waits) {
      const fences = wait.ticket === undefined ? fencesOf(wait) : [];
      if (fences.length > 0) behind.set(wait.key, firstOf(behind.get(wait.key) ?? [], fences));
    }
    const changes: [object, Wait, string[]][] = [];
    for (const [call, wait] of waits) {
      if (wait.ticket === undefined) continue;
      const holding = firstOf(fencesOf(wait), this.inherited, behind.get(wait.key) ?? []);
      behind.delete(wait.key);
      const isKnown = holding.length > 0 || knowsAll || wait.told !== undefined;
      if (isKnown && holding.join("\n") !== wait.told) changes.push([call, wait, holding]);
    }
    return changes.sort(([, a, x], [, b, y]) => Math.sign(y.length) - Math.sign(x.length) || a.failures - b.failures);
  }
}

function firstOf(...lists: (readonly string[])[]): string[] {
  return [...new Set(lists.flat())].slice(0, FENCES_MAX);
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
    await proxies.send(attempt, "/v1/waits/explain", body, session.key).catch(session.heed);
    [wait.told, wait.failures] = [holding.join("\n"), 0];
    return true;
  } catch (error) {
    const mayPass = error instanceof Miss && (error.facts.status ?? 0) < 300 && error.facts.code !== "not_yet";
    if (++wait.failures >= ATTEMPTS_MAX || !mayPass) wait.told = holding.join("\n");
    return false;
  } finally {
    for (const cancel of cancels) cancel();
    attempt.close();
  }
}
