// The driver of the conformance suite: a command of JSON on each line of stdin, and an answer to each on stdout.

import { EventEmitter, once } from "node:events";
import process from "node:process";
import { isDeepStrictEqual } from "node:util";

// The driver also runs on released libraries, which lack some names.
import * as palisade from "palisade-client";

const { Client, GivenUpError } = palisade;
const FAILURE = new Error("the application fails");
const READS = { item: "get", list: "list", leader: "leader", describe: "describe", note: "note", runs: "runs" };
const KINDS = ["busy", "conflict", "lost", "unavailable", "not_allowed", "unauthenticated"];

let client;
const held = new Map();
const stops = new Map();
const views = new Map();
const loops = new Map();
const candidates = new Set();
const callers = new Map();
/** Promises that the work or the loss callback of a name was told to stop. */
const told = new Map();
const finishers = new Map();

function fail() {
  throw FAILURE;
}

// Node reports the error of a signal's listener as uncaught.
process.on("uncaughtException", (error) => {
  if (error !== FAILURE) throw error;
});

function callerOf(name) {
  if (name !== undefined && !callers.has(name)) callers.set(name, client.holder());
  return callers.get(name);
}

/** Returns a function that listens to the signal of a lock for `told`. */
function teller(name, then) {
  const { promise, resolve: tell } = Promise.withResolvers();
  told.set(name, promise);
  return ({ signal }) => (signal.aborted ? tell() : signal.addEventListener("abort", () => (tell(), then?.())));
}

/** With the names of the HTTP API. */
function recordOf(value) {
  if (Array.isArray(value)) return value.map(recordOf);
  if (typeof value !== "object") return typeof value === "bigint" ? String(value) : (value ?? null);
  const fields = Object.entries(value).filter(([name]) => name !== "bytes");
  return Object.fromEntries(fields.map(([name, it]) => [name.replace(/[A-Z]/g, "_$&").toLowerCase(), recordOf(it)]));
}

function stoppable(name) {
  stops.set(name, new AbortController());
  return stops.get(name).signal;
}

function granted(name, lock) {
  held.set(name, lock);
  return { fence: lock.fence, epoch: String(lock.epoch), note: lock.note?.value ?? null, place: lock.place ?? null };
}

/** Runs a task in the background. `until` waits for the states that it shows, and gets its error. */
function background(name, task) {
  const view = new EventEmitter().setMaxListeners(0);
  views.set(name, view);
  const show = (fields) => Object.assign(view, fields).emit("change");
  return task(stoppable(name), (state) => show({ state })).catch((error) => show({ error }));
}

async function until(name, isReached) {
  const view = views.get(name);
  while (!("state" in view && isReached(view.state))) {
    if (view.error) throw view.error;
    await once(view, "change");
  }
  return view.state;
}

/** Begins a call that runs work under a lock. */
function begin(name, manner, future, call) {
  const [fences, listen] = [[], teller(name)];
  const steered = async (lock) => {
    const { key } = lock;
    const how = await new Promise((resolve) => finishers.set(name, resolve));
    if (how === "fail") fail();
    if (how === "read") await client.get(key);
    if (how === "write") await client.set(key, "written");
    if (how === "close") await client.close();
    if (how === "stop") throw (manner !== "blind" && lock.signal.reason) || FAILURE;
    if (how === "cancel") stops.get(name).abort();
  };
  const task = (signal, show) => {
    const work = (lock) => {
      fences.push(granted(name, lock).fence);
      if (manner !== "blind") listen(lock);
      show(fences);
      if (manner !== "return") return ["steered", "blind"].includes(manner) ? steered(lock) : lock.ended();
    };
    return call(signal, future ? work : async (lock) => work(lock));
  };
  loops.set(name, background(name, task));
}

const operations = {
  client({ ttl_ms, owner, tied, cluster_id, close_grace_ms: closeGraceMs }) {
    const grace = closeGraceMs === undefined ? {} : { closeGraceMs };
    client = new Client({ ttlMs: ttl_ms, owner, tied, clusterId: cluster_id, ...grace });
  },
  async lock({ name, key, shared, of, timeout_ms: timeoutMs, max_hold_ms: maxHoldMs, ...others }) {
    const { caller, reentrant, on_lost, quarantine } = others;
    const options = { resource: `test://${key}`, shared, of, timeoutMs, maxHoldMs, signal: stoppable(name) };
    if (quarantine) options.quarantine = true;
    const holder = reentrant === false ? undefined : callerOf(caller);
    const lock = await client.lock(key, holder ? { ...options, holder } : options);
    if (on_lost) teller(name, { fail, block: () => new Promise(() => {}) }[on_lost])(lock);
    return granted(name, lock);
  },
  async elect({ name, key, value, timeout_ms: timeoutMs, max_hold_ms: maxHoldMs }) {
    return granted(name, await client.elect(key, { value, timeoutMs, maxHoldMs, signal: stoppable(name) }));
  },
  async lock_all({ name, keys, resource, timeout_ms: timeoutMs, max_hold_ms: maxHoldMs, caller }) {
    const resources = new Map(keys.map((key) => [key, resource ?? `test://${key}`]));
    const options = { timeoutMs, maxHoldMs, holder: callerOf(caller), signal: stoppable(name) };
    held.set(name, await client.lockAll(resources, options));
    return { fences: held.get(name).fences };
  },
  nest({ name, keys, of, detach }) {
    const signal = stoppable(name);
    const stay = () => once(new EventEmitter(), "never", { signal });
    const beside = (keys) => {
      enter(keys).catch(() => {});
      return stay();
    };
    const enter = ([key, ...rest], next = enter) =>
      key === undefined ? stay() : client.lock(key, { resource: `test://${key}`, of, signal }, () => next(rest));
    return enter(keys, detach ? beside : enter);
  },
  is_locked: async ({ key }) => ({ locked: await client.isLocked(key) }),
  lead({ name, key, value, work: manner, max_hold_ms: maxHoldMs, on_leader, future }) {
    const options = { value, maxHoldMs, onLeader: on_leader && fail };
    candidates.add(name);
    begin(name, manner, future, (signal, work) => client.lead(key, { ...options, signal }, work));
  },
  wrap({ name, key, future, quarantine }) {
    const options = { resource: `test://${key}`, ...(quarantine && { quarantine }) };
    begin(name, "steered", future, (signal, work) => client.locked(key, { ...options, signal }, work)());
  },
  job({ name, key, slot, max_hold_ms: maxHoldMs, future, blind }) {
    const manner = blind ? "blind" : "steered";
    begin(name, manner, future, (signal, work) => client.once(key, { slot, maxHoldMs, signal }, work));
  },
  told: ({ name }) => told.get(name),
  finish: ({ name, how }) => finishers.get(name)?.(how),
  async ended({ name }) {
    await loops.get(name);
    if (views.get(name).error) throw views.get(name).error;
  },
  fence: ({ name }) => ({ fence: held.get(name).fence }),
  grant({ name }) {
    const lock = held.get(name);
    return { result: recordOf({ ...lock, fence: lock.fence, note: lock.note }) };
  },
  async contend({ key, callers: length, calls, timeout_ms: timeoutMs }) {
    const counts = { granted: 0, busy: 0, unavailable: 0 };
    const call = () => client.lock(key, { resource: `test://${key}`, timeoutMs }, () => "granted");
    const caller = async () => {
      for (let n = 0; n < calls; n++) counts[await call().catch(({ code }) => code)]++;
    };
    await Promise.all(Array.from({ length }, caller));
    return counts;
  },
  read: async ({ what, key }) => ({ result: recordOf(await client[READS[what]](key)) }),
  watch({ name, prefix, cursor }) {
    background(name, async (signal, show) => {
      const events = [];
      let isListed = cursor !== undefined;
      for await (const event of client.watch({ prefix, cursor, signal })) {
        if ("key" in event) events.push(recordOf(event));
        if ((isListed ||= event.type === "listed")) show(events);
      }
    });
  },
  events: async ({ name, count }) => ({ events: await until(name, ({ length }) => length >= count) }),
  led: async ({ name, times }) => ({ fence: (await until(name, ({ length }) => length >= times)).at(-1) }),
  observe({ name, key }) {
    background(name, async (signal, show) => {
      for await (const leader of client.observe(key, { signal })) show(leader?.value);
    });
  },
  observed: async ({ name, value }) => void (await until(name, (last) => last === value)),
  async write({ set, delete: gone, if_revision: ifRevision, if_held, if_fence }) {
    const ifHeld = if_held === undefined ? if_fence : held.get(if_held);
    const guard = (if_held ?? if_fence) === undefined ? {} : { ifHeld };
    return { revision: String(await client.write({ set, delete: gone, ifRevision, ...guard })) };
  },
  async item({ key }) {
    const { value = null, modified = 0, lasting = false } = (await client.get(key)) ?? {};
    return { value, modified: String(modified), lasting };
  },
  async increment({ key, times }) {
    let value;
    for (let n = 0; n < times; n++) value = await client.update(key, (old = "0") => String(Number(old) + 1));
    return { value };
  },
  async cancel({ name }) {
    stops.get(name).abort();
    if (candidates.has(name)) await loops.get(name);
  },
  valid({ name }) {
    const remaining = held.get(name).remainingMs;
    return { valid: remaining > 0, remaining_ms: Math.floor(Math.min(remaining, Number.MAX_SAFE_INTEGER)) };
  },
  async await_lost({ name }) {
    const { signal } = held.get(name);
    if (!signal.aborted) await once(signal, "abort");
  },
  release: ({ name }) => held.get(name).release(),
  stall: ({ ms }) => void Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms),
  set_note: ({ name, value }) => held.get(name).setNote(value),
  proclaim: ({ name, value }) => held.get(name).proclaim(value),
  leader: async ({ key }) => ({ value: (await client.leader(key))?.value ?? null }),
  get: async ({ key }) => ({ value: (await client.get(key))?.value ?? null }),
  async put({ name, key, value }) {
    const earlier = held.get(name);
    if (earlier?.valid && earlier.key === key) await earlier.set(value);
    else held.set(name, await client.register(key, value));
  },
  async once({ key, slot, schedule, zone, tries, retry_after_ms: retryAfterMs, fail, stop }) {
    const shutdown = new AbortController();
    const options = { slot, schedule, zone, tries, retryAfterMs, signal: shutdown.signal };
    const failure = new Error("the body fails");
    try {
      const { ran } = await client.once(key, options, () => {
        if (stop) shutdown.abort();
        if (fail || stop) throw failure;
      });
      return { ran };
    } catch (error) {
      if (error !== failure && !(error instanceof GivenUpError)) throw error;
      return { ran: error === failure };
    }
  },
  follow({ name, prefix }) {
    background(name, async (signal, show) => {
      const all = [];
      for await (const members of client.follow(prefix, { signal })) {
        all.push(Object.fromEntries(members));
        show(all);
      }
    });
  },
  async members({ name, equal }) {
    await until(name, (all) => isDeepStrictEqual(all.at(-1), equal));
  },
  views: ({ name }) => ({ views: views.get(name).state ?? [] }),
  close: () => client.close(),
};

async function answer(command) {
  try {
    return await operations[command.op](command);
  } catch (error) {
    const kind = error.name === "AbortError" ? "cancelled" : KINDS.includes(error.code) ? error.code : "other";
    return { error: kind, message: error.message, unknown: palisade.mayHaveBeenApplied?.(error) || undefined };
  }
}

/** `node:readline` would also end a line at U+2028, which a JSON string may contain. */
async function* linesOf(stream) {
  let rest = "";
  for await (const chunk of stream.setEncoding("utf8")) {
    const lines = (rest + chunk).split("\n");
    rest = lines.pop();
    yield* lines;
  }
}

for await (const line of linesOf(process.stdin)) {
  const command = Object.fromEntries(Object.entries(JSON.parse(line)).filter(([, value]) => value !== null));
  answer(command).then((result) => process.stdout.write(`${JSON.stringify({ id: command.id, ...result })}\n`));
}
// Waits and watches would keep the program alive. What it holds is left to the client.
for (const stop of stops.values()) stop.abort();
for (const finish of finishers.values()) finish("return");
