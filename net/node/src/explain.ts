// Tells the cluster which grants the callers of long waits hold, so that it can find deadlocks.
// All waits are reviewed once a second, while there are some. Each explanation that has changed is sent.

import { ANSWER_MS, Attempt } from "./attempts.js";
import { awaitingBlocks, nameOf } from "./blocks.js";
import { callerNow } from "./callers.js";
import { now } from "./clock.js";
import { Miss } from "./errors.js";
import type { Grant } from "./grant.js";
import { Lock } from "./held.js";
import type { LockHolder } from "./reentry.js";
import type { Session } from "./session.js";
import { afterSilence, ignore, onAbort, pause, type Trigger } from "./waiting.js";

/** How old a wait must be, and the pause between two reviews. */
const DELAY_MS = 1000;
const FENCES_MAX = 8;
const ATTEMPTS_MAX = 5;
/** A trace blocks the event loop for some microseconds, so a review traces only so many waits that no block awaited. */
const TRACES_MAX = 500;

/** What the arguments of a call show of its caller's grants. */
export interface HeldByCall {
  holder?: LockHolder;
  /** The locks that the call's set has taken so far, oldest first. */
  earlier?: readonly Lock[];
}

/** Make it in the async context of the caller. */
export class Wait {
  readonly caller = callerNow();
  told?: string;
  failures = 0;
  /** The names of the blocks that awaited the call at its latest trace. */
  blocks: string[] = [];
  tracedAt = 0;
  /** Updates `blocks` in the next microtask. */
  trace = ignore;

  constructor(
    readonly session: Session,
    readonly key: string,
    /** Nothing while the caller is in the client's own queue. */
    readonly ticket: number | undefined,
    readonly since: number,
    readonly held: HeldByCall = {},
  ) {}

  /** Awaits the work. A trace can begin only in a function that the caller awaits, so this one wakes up for each. */
  async until<T>(work: Promise<T>): Promise<T> {
    let isOver = false;
    const end = (): void => {
      isOver = true;
      this.trace();
    };
    work.then(end, end);
    for (;;) {
      await new Promise<void>((resolve) => (this.trace = resolve));
      if (isOver) return await work;
      [this.blocks, this.tracedAt] = [awaitingBlocks(), now()];
    }
  }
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
    // The wait that starts the reviews may be due already, and can be traced only once its caller is suspended.
    await Promise.resolve();
    while (this.#waits.size > 0 && !closed.aborted) {
      const [changes, end] = [await this.#changes(), now() + DELAY_MS];
      for (const [call, wait, holding] of changes) {
        if (now() >= end || (this.#waits.get(call) === wait && !(await tell(wait, holding)))) break;
      }
      await pause(end - now(), [closed]).catch(ignore);
    }
    this.#isRunning = false;
  }

  /** The explanations to send, the most useful first. */
  async #changes(): Promise<[object, Wait, string[]][]> {
    const due = now() - DELAY_MS;
    const waits = [...this.#waits].filter(([, { since }]) => since <= due).sort(([, a], [, b]) => a.since - b.since);
    const locks = waits.length > 0 ? [...this.held()].filter((it) => it instanceof Lock) : [];
    const blocks = new Map<string, Lock[]>();
    for (const lock of locks) if (lock.block) append(blocks, nameOf(lock.block), lock);
    if (blocks.size > 0) await trace(waits.map(([, wait]) => wait));
    const certainOf = ({ held, blocks: names }: Wait): Grant[] =>
      [held.earlier ?? [], ...names.map((name) => blocks.get(name) ?? [])].flatMap((locks) =>
        locks.map(({ grant }) => grant).reverse(),
      );
    const possibleOf = ({ held, caller }: Wait): Grant[] => [...(held.holder?.grants() ?? []), ...caller()];
    const grants = new Set(locks.map(({ grant }) => grant));
    // A lock with neither a callback nor a holder could be any caller's.
    const knowsAll = locks.length > 0 && locks.every(({ block, grant }) => block ?? grant.siblings);
    // The cluster does not see the callers in the client's queue, so the oldest claim of their key speaks for them.
    const behind = new Map<string, Wait[]>();
    for (const [, wait] of waits) if (wait.ticket === undefined) append(behind, wait.key, wait);
    const changes: [object, Wait, string[]][] = [];
    for (const [call, wait] of waits) {
      if (wait.ticket === undefined) continue;
      const callers = [wait, ...(behind.get(wait.key) ?? [])];
      behind.delete(wait.key);
      const all = (of: (wait: Wait) => Grant[]): Grant[] => callers.flatMap(of).filter((grant) => grants.has(grant));
      const possible = all(possibleOf);
      const holding = fences(wait.key, all(certainOf), possible, this.inherited);
      // An empty list would deny the possible grants.
      const isKnown = holding.length > 0 || (knowsAll && possible.length === 0) || wait.told !== undefined;
      if (isKnown && holding.join("\n") !== wait.told) changes.push([call, wait, holding]);
    }
    return changes.sort(([, a, x], [, b, y]) => Math.sign(y.length) - Math.sign(x.length) || a.failures - b.failures);
  }
}

function append<T>(lists: Map<string, T[]>, name: string, item: T): void {
  if (!lists.get(name)?.push(item)) lists.set(name, [item]);
}

/** A block can stop awaiting a call, or begin to, at any time. */
async function trace(waits: Wait[]): Promise<void> {
  let others = 0;
  for (const wait of waits.sort((a, b) => a.tracedAt - b.tracedAt)) {
    if (wait.blocks.length > 0 || others++ < TRACES_MAX) wait.trace();
  }
  await Promise.resolve();
}

/** The cluster takes a grant of the awaited key as certain only if the list begins with such a grant twice. */
function fences(key: string, certain: Grant[], possible: Grant[], inherited: readonly string[]): string[] {
  const fenceOf = ({ claim }: Grant): string => claim.answer.fence;
  const ofKey = (grants: Grant[]): string[] => grants.filter((grant) => grant.key === key).map(fenceOf);
  const own = ofKey(certain).slice(0, 1);
  const named = new Set([...own, ...certain.map(fenceOf), ...inherited, ...(own.length > 0 ? [] : ofKey(possible))]);
  return [...own, ...named].slice(0, FENCES_MAX);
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
