// The driver of the conformance suite: a command of JSON on each line of stdin, and an answer to each on stdout.

import { EventEmitter, once } from "node:events";
import process from "node:process";
import { createInterface } from "node:readline";
import { isDeepStrictEqual } from "node:util";

import { Client, GivenUpError } from "palisade-client";

const KINDS = ["busy", "conflict", "lost", "unavailable", "not_allowed", "unauthenticated"];

let client;
const held = new Map();
const stops = new Map();
const views = new Map();
const loops = new Map();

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

const operations = {
  client({ ttl_ms, owner, tied, cluster_id }) {
    client = new Client({ ttlMs: ttl_ms, owner, tied, clusterId: cluster_id });
  },
  async lock({ name, key, shared, of, timeout_ms: timeoutMs, max_hold_ms: maxHoldMs }) {
    const options = { resource: `test://${key}`, shared, of, timeoutMs, maxHoldMs, signal: stoppable(name) };
    return granted(name, await client.lock(key, options));
  },
  async elect({ name, key, value, timeout_ms }) {
    return granted(name, await client.elect(key, { value, timeoutMs: timeout_ms, signal: stoppable(name) }));
  },
  async lock_all({ name, keys, timeout_ms }) {
    const resources = new Map(keys.map((key) => [key, `test://${key}`]));
    held.set(name, await client.lockAll(resources, { timeoutMs: timeout_ms, signal: stoppable(name) }));
    return { fences: held.get(name).fences };
  },
  nest({ name, keys }) {
    const signal = stoppable(name);
    const enter = ([key, ...rest]) =>
      key === undefined
        ? once(new EventEmitter(), "never", { signal })
        : client.lock(key, { resource: `test://${key}`, reentrant: true, signal }, () => enter(rest));
    return enter(keys);
  },
  is_locked: async ({ key }) => ({ locked: await client.isLocked(key) }),
  lead({ name, key, value }) {
    const fences = [];
    const campaign = (signal, show) =>
      client.lead(key, { value, signal }, (leader) => {
        fences.push(granted(name, leader).fence);
        show(fences);
        return leader.ended();
      });
    loops.set(name, background(name, campaign));
  },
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
    await loops.get(name);
  },
  valid({ name }) {
    const remaining = held.get(name).remainingMs;
    return { valid: remaining > 0, remaining_ms: Math.floor(remaining) };
  },
  async await_lost({ name }) {
    const { signal } = held.get(name);
    if (!signal.aborted) await once(signal, "abort");
  },
  release: ({ name }) => held.get(name).release(),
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
      for await (const members of client.follow(prefix, { signal })) show(members);
    });
  },
  async members({ name, equal }) {
    await until(name, (members) => isDeepStrictEqual(members, new Map(Object.entries(equal))));
  },
  close: () => client.close(),
};

async function answer(command) {
  try {
    return await operations[command.op](command);
  } catch (error) {
    const kind = error.name === "AbortError" ? "cancelled" : KINDS.includes(error.code) ? error.code : "other";
    return { error: kind, message: error.message };
  }
}

for await (const line of createInterface({ input: process.stdin })) {
  const command = Object.fromEntries(Object.entries(JSON.parse(line)).filter(([, value]) => value !== null));
  answer(command).then((result) => process.stdout.write(`${JSON.stringify({ id: command.id, ...result })}\n`));
}
// Waits and watches would keep the program alive. What it holds is left to the client.
for (const stop of stops.values()) stop.abort();
