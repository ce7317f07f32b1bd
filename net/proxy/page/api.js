// The reads of the HTTP API that the page makes. All are stale, so they work at any node, and without a quorum.

/**
 * @typedef {{
 *   node: number, address: string, votes: boolean, leads: boolean, trouble?: string,
 *   restart?: "safe" | "unsafe" | "unknown", restart_why?: string,
 * }} Member
 * @typedef {{ reason: string, severity: string, shard?: number, node?: number, seen_by?: number, for_ms: number, text: string, hint?: string }} HealthProblem
 * @typedef {{
 *   name: string, verdict: string, summary: string, trouble?: string, node: number, members: Member[],
 *   sees_cluster: boolean, problems: HealthProblem[],
 *   clock_ms: number, commands: number, sessions: number, held: number, waiters: number, longest_wait_ms: number,
 *   quarantined: number, failed_jobs: number, timed: number, timed_us: number,
 * }} Glance
 * @typedef {{ shard: number, overview?: Glance, unknown?: string }} Shard
 * @typedef {Glance & { shards?: Shard[] }} Overview
 * @typedef {{ session_id: string, owner?: string }} Owned
 * @typedef {Owned & { epoch: string, shared: boolean, held_ms: number, standing: string }} Holder
 * @typedef {{ key: string, class: string, holding: number, holder?: Holder, waiting: number, waited_ms?: number,
 *   matched?: { session_id: string, owner: string, waits: boolean } }} Lock
 * @typedef {{ resource: string, count: number, keys: string[] }} Resource
 * @typedef {{ slot: string, state: string, status?: number, tries: number, epoch: string, owner?: string, ago_ms: number }} Run
 * @typedef {{ by: string, reason: string, ago_ms: number }} Out
 * @typedef {{ key: string, newest: Run, success?: Run, failure?: Run, paused?: Out, waiting: number }} Job
 * @typedef {{ slot: string, state: string, time: string, killed?: string, unkillable?: string }} Slot
 * @typedef {{ key: string, schedule?: { expression: string, zone?: string }, not_monitored?: string, next_due?: string,
 *   missed?: Slot, recent: Slot[] }} Report
 * @typedef {{ key: string, size: number, held: number, waiting: number, drained?: (Out & { place: number })[] }} Pool
 * @typedef {{ action: string, what: string, key?: string, session_id?: string, nodes: number[], by: string,
 *   place?: number, reason: string, ago_ms: number }} Act
 * @typedef {{ cause?: string, by?: string, reason?: string }} Ended
 * @typedef {Owned & Ended & { what: string, epoch: string, ago_ms: number }} Transition
 * @typedef {Owned & Ended & {
 *   key: string, name?: string, address?: string, epoch: string, shared: boolean, from_ms: number, until_ms?: number, ended?: string,
 *   held_ms?: number, run?: { slot: string, state: string, status?: number }, overheld?: boolean,
 *   quarantine?: { cause: string, since_ms?: number }, outage?: { from_ms: number, until_ms: number },
 * }} Tenure
 * @typedef {{ from_ms?: number, until_ms: number, why: string }} Gap
 * @typedef {Owned & { key: string, waited_ms: number, blocks?: boolean }} Wait
 * @typedef {Holder & { key: string, waits: Wait[] }} Blocker
 * @typedef {{ key: string, waiting: number, holders: Blocker[] }} WhyStep
 * @typedef {{ for_ms: number, command?: string, links: (Owned & { key: string, awaits: string, waited_ms: number })[] }} Deadlock
 * @typedef {{ value?: string, value_hex?: string }} Value
 * @typedef {Owned & Value & { key: string, modified: string, lasting: boolean }} Item
 * @typedef {Value & {
 *   class?: string, resource?: string, epoch: string, holding: number, holders: Holder[], waiting: number,
 *   waiters: (Owned & { shared: boolean, waited_ms: number })[], transitions: Transition[],
 * }} Description
 * @typedef {{
 *   session_id: string, lives: boolean, cause?: string, quarantined: boolean,
 *   claims: { key: string, epoch?: string, for_ms: number }[], keys: string[],
 * }} Part
 * @typedef {Omit<Part, "session_id" | "lives"> & {
 *   details?: { ttl_ms: number, incarnation?: string }, owner?: string, nested_waits?: Wait[],
 *   other_parts?: { items: Part[], unknown: { shard: number, why: string }[] },
 * }} Session
 * @typedef {{ kind: string, account: string, used: Record<string, number | undefined>, quotas: Record<string, number | undefined>, refusals: number }} Account
 * @typedef {Page<Account> & { complete: boolean, nodes: number[], largest_users: { limit: string, quota: string, user: Account }[] }} Usage
 */

/**
 * @template T
 * @typedef {{ items: T[], more: boolean }} Page
 */

/**
 * @template T
 * @typedef {{ items: T[], next?: string, crowded: string[] }} Step
 */

/**
 * @typedef {{
 *   "cluster/overview": Overview, "locks/find": Page<Lock>, "locks/describe": Description, "jobs/results": Page<Job>,
 *   "jobs/reports": Page<Report>,
 *   "jobs/runs": Page<Run>, "pools/list": Page<Pool>, "acts/list": Page<Act>, "sessions/describe": Session,
 *   "notes/get": { note?: Value }, "keys/get": { item?: Item }, "keys/list": Page<Item>, "keys/search": Step<Item>,
 *   "locks/search": Step<Lock>, "locks/list": Page<Lock>, "resources/list": Page<Resource>,
 *   "deadlocks/list": Page<Deadlock> & { possible: Deadlock[] }, "usage/list": Usage,
 *   "locks/why": { steps: WhyStep[], deadlock?: Deadlock, possible_deadlock?: Deadlock, more: boolean },
 *   "locks/history": Page<Tenure> & { next?: string, gaps: Gap[], unlisted: number, node: number },
 * }} Answers
 */

const PATIENCE_MS = 4000;
const REMEMBERED_MAX = 200;
const ALWAYS_STALE = new Set(["cluster/overview", "usage/list"]);

/**
 * The answers to reads that are not repeated in every renewal.
 * @type {Map<string, { answer: any, at: number }>}
 */
const remembered = new Map();

/** Why there is no answer. Its `code` is that of the API, `silent`, or `no_route`. */
export class Problem extends Error {
  /**
   * @param {string} code
   * @param {string} detail
   */
  constructor(code, detail) {
    super(detail);
    this.code = code;
  }
}

/** @param {Problem} problem Whether a view is better left out than explained: this caller may not see it. */
export function isAbsent(problem) {
  return problem.code === "not_allowed";
}

/**
 * The shards that have given their word. The only one has no number.
 * @param {Overview} cluster
 * @returns {{ shard?: number, overview: Glance }[]}
 */
export function answering(cluster) {
  return cluster.shards?.flatMap(({ shard, overview }) => (overview ? [{ shard, overview }] : [])) ?? [{ overview: cluster }];
}

/**
 * What keeps a list to those. It would otherwise wait for a dead shard, and fail.
 * @param {Overview} cluster
 */
export function within(cluster) {
  return { shards: cluster.shards && answering(cluster).map(({ shard }) => shard) };
}

/** @param {string} token It stays in this tab, until that is closed. */
export function useToken(token) {
  sessionStorage.setItem("token", token);
  remembered.clear();
}

/**
 * @template {keyof Answers} P
 * @param {P} path
 * @param {object} fields
 * @returns {Promise<Answers[P] | Problem>}
 */
export async function read(path, fields = {}) {
  const token = sessionStorage.getItem("token");
  if (token && !/^[!-~]+$/.test(token)) return new Problem("unauthenticated", "Invalid token. A token contains only printable ASCII characters, without spaces.");
  try {
    const response = await fetch(`v1/${path}`, {
      method: "POST",
      headers: token ? { Authorization: `Bearer ${token}` } : {},
      body: JSON.stringify(ALWAYS_STALE.has(path) ? fields : { ...fields, consistency: "stale" }),
      signal: AbortSignal.timeout(PATIENCE_MS),
    });
    if (response.status === 404) return new Problem("no_route", `${location.host} does not serve /v1/${path}.`);
    const body = await response.json();
    return response.ok ? body : new Problem(body.code, body.detail);
  } catch {
    return new Problem("silent", `${location.host} is not responding.`);
  }
}

/**
 * A read that costs the cluster more than others. Its answer is used again for so long.
 * @template {keyof Answers} P
 * @param {number} everyMs
 * @param {P} path
 * @param {object} fields
 * @returns {Promise<Answers[P] | Problem>}
 */
export async function seldom(everyMs, path, fields) {
  const id = JSON.stringify([path, fields]);
  const known = remembered.get(id);
  if (known && performance.now() - known.at < everyMs) return known.answer;
  const answer = await read(path, fields);
  if (remembered.size >= REMEMBERED_MAX) remembered.clear();
  remembered.set(id, { answer, at: performance.now() });
  return answer;
}
