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
 *   failed_jobs: number, timed: number, timed_us: number,
 * }} Glance
 * @typedef {{ shard: number, overview?: Glance, unknown?: string }} Shard
 * @typedef {Glance & { shards?: Shard[] }} Overview
 * @typedef {{ session_id: string, owner?: string }} Owned
 * @typedef {Owned & { epoch: string, shared: boolean, held_ms: number, standing: string, incarnation?: string }} Holder
 * @typedef {{ key: string, epoch: string, holding: number, holder?: Holder, waiting: number, waited_ms?: number,
 *   matched?: { session_id: string, owner: string, waits: boolean } }} Lock
 * @typedef {{ resource: string, count: number, keys: string[] }} Resource
 * @typedef {{ slot: string, state: string, status?: number, tries: number, epoch: string, owner?: string, ago_ms: number }} Run
 * @typedef {{ by: string, reason: string, ago_ms: number }} Out
 * @typedef {{ slot: string, state: string, time: string, killed?: string, unkillable?: string }} Slot
 * @typedef {{
 *   key: string, newest?: Run, success?: Run, failure?: Run, paused?: Out, waiting?: number, missed?: Slot, recent?: Slot[],
 *   schedule?: { expression: string, zone?: string }, not_monitored?: string, next_due?: string,
 * }} Job
 * @typedef {{ key: string, size: number, held: number, waiting: number, drained?: (Out & { place: number })[] }} Pool
 * @typedef {Owned & { held: number, share: number, max_places: number, joined_ms: number }} PoolMember
 * @typedef {{ action: string, what: string, key?: string, session_id?: string, nodes: number[], by: string,
 *   place?: number, reason: string, ago_ms: number }} Act
 * @typedef {{ cause?: string, by?: string, reason?: string }} Ended
 * @typedef {Owned & Ended & { what: string, epoch: string, ago_ms: number }} Transition
 * @typedef {Owned & Ended & {
 *   key: string, name?: string, address?: string, epoch: string, shared: boolean, from_ms: number, until_ms?: number, ended?: string,
 *   held_ms?: number, run?: { slot: string, state: string, status?: number }, overheld?: boolean,
 *   quarantine?: { cause: string, since_ms?: number }, outage?: { from_ms: number, until_ms: number },
 * }} Tenure
 * @typedef {{ change: string, revision: string, time_ms: number, owner?: string, name?: string, address?: string }} KeyChange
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
 *   role: string, note?: Value, job?: Job, slots: Run[], pool?: Pool, places: Lock[], members: PoolMember[], place_of?: Pool,
 * }} KeyView
 * @typedef {{
 *   session_id: string, lives: boolean, cause?: string, quarantined: boolean,
 *   claims: { key: string, epoch?: string, for_ms: number }[], keys: string[], nested_waits?: Wait[],
 * }} Part
 * @typedef {{ shard: number, code: string, why: string }} Unread
 * @typedef {Omit<Part, "session_id" | "lives"> & {
 *   details?: { ttl_ms: number, incarnation?: string }, owner?: string, other_parts?: { items: Part[], unknown: Unread[] },
 * }} Session
 * @typedef {{ kind: string, account: string, used: Record<string, number | undefined>, quotas: Record<string, number | undefined>, refusals: number }} Account
 * @typedef {Page<Account> & { complete: boolean, nodes: number[], missing: number[], largest_users: { limit: string, quota: string, user: Account }[] }} Usage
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
 *   "locks/find": Page<Lock>, "locks/view": KeyView, "locks/search": Step<Lock>, "keys/search": Step<Item>,
 *   "jobs/results": Page<Job>, "jobs/reports": Page<Job>, "jobs/runs": Page<Run>, "pools/list": Page<Pool>,
 *   "acts/list": Page<Act>, "sessions/describe": Session, "keys/get": { item?: Item }, "resources/list": Page<Resource>,
 *   "deadlocks/list": Page<Deadlock> & { possible: Deadlock[] }, "usage/list": Usage,
 *   "locks/why": { steps: WhyStep[], deadlock?: Deadlock, possible_deadlock?: Deadlock, more: boolean },
 *   "locks/history": Page<Tenure> & { changes?: KeyChange[], next?: string, gaps: Gap[], unlisted: number, node: number },
 * }} Answers
 */

/** A node that hangs must show in the banner within 5 s. */
const OVERVIEW_PATIENCE_MS = 3000;
const BATCH_PATIENCE_MS = 20_000;

/** The newest overview. No view is made before there is one. */
export let /** @type {Overview} */ cluster;
/** What was refused for lack of rights. It is not asked for again, because refusals are charged to the caller. */
export let refusals = /** @type {Map<string, any>} */ (new Map());

const /** @type {object[]} */ unsent = [];
let /** @type {Promise<any[]>} */ answers;
let reads = new AbortController();

/** Why there is no answer. Its `code` is that of the API, or `silent`. */
export class Problem extends Error {
  /** @param {{ code: string, detail: string }} body */
  constructor({ code, detail }) {
    super(detail);
    this.isRefusal = ["unauthenticated", "not_allowed", "foreign_origin"].includes(code);
    this.code = code;
  }
}

export function forgetRefusals() {
  refusals = new Map();
}

/** Ends the reads that are under way. The signal tells when the same happens to the next ones. */
export function abandonReads() {
  reads.abort();
  reads = new AbortController();
  return reads.signal;
}

/**
 * The shards that have given their overview. The only one has no number.
 * @returns {{ shard?: number, overview: Glance }[]}
 */
export function answering() {
  return cluster.shards?.flatMap(({ shard, overview }) => (overview ? [{ shard, overview }] : [])) ?? [{ overview: cluster }];
}

/**
 * @param {string} path
 * @param {object} body
 * @param {AbortSignal} signal
 */
async function post(path, body, signal) {
  const token = sessionStorage.getItem("token");
  if (token && !/^[!-~]+$/.test(token)) return new Problem({ code: "unauthenticated", detail: "Invalid token. A token contains only printable ASCII characters, without spaces." });
  try {
    const response = await fetch(path, { method: "POST", headers: token ? { Authorization: `Bearer ${token}` } : {}, body: JSON.stringify(body), signal });
    return response.ok ? await response.json() : new Problem(await response.json());
  } catch {
    return new Problem({ code: "silent", detail: `${location.host} is not responding.` });
  }
}

/**
 * @param {string} id
 * @param {() => Promise<any>} ask
 */
async function unlessRefused(id, ask) {
  // A refusal that arrives after the token has changed goes to the map that was forgotten.
  const known = refusals;
  const answer = known.get(id) ?? (await ask());
  if (answer instanceof Problem && answer.isRefusal) known.set(id, answer);
  return answer;
}

/** @returns {Promise<Problem | undefined>} Why `cluster` could not be brought up to date. */
export async function readOverview() {
  const answer = await unlessRefused("overview", () => post("v1/cluster/overview", {}, AbortSignal.timeout(OVERVIEW_PATIENCE_MS)));
  if (answer instanceof Problem) return answer;
  cluster = answer;
}

async function sendBatch() {
  const signal = AbortSignal.any([reads.signal, AbortSignal.timeout(BATCH_PATIENCE_MS)]);
  const batch = await post("v1/batch", { calls: unsent.splice(0) }, signal);
  if (batch instanceof Problem) throw batch;
  return batch.answers;
}

/**
 * The reads that a view starts before it awaits any of them go in one request. If that request fails, they all throw.
 * @template {keyof Answers} P
 * @param {P} path
 * @param {object} fields
 * @returns {Promise<Answers[P] | Problem>}
 */
export function read(path, fields) {
  const call = { path: `/v1/${path}`, body: path === "usage/list" ? fields : { ...fields, consistency: "stale" } };
  return unlessRefused(JSON.stringify(call), async () => {
    const at = unsent.push(call) - 1;
    if (at === 0) answers = Promise.resolve().then(sendBatch);
    const { status, body } = (await answers)[at];
    return status === 200 ? body : new Problem(body);
  });
}

/**
 * Reads a list from the shards that answer. It would otherwise wait for a dead shard, and fail.
 * @type {typeof read}
 */
export const list = (path, fields) => read(path, { ...fields, shards: cluster.shards && answering().map(({ shard }) => shard) });
