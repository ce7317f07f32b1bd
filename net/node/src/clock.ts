// The real time. Test frameworks replace the global clock and timers, so the client keeps those of Node's own modules.

import os from "node:os";
import { performance } from "node:perf_hooks";
import timers from "node:timers";

/** The uptime is a file. It is read this often, and whenever the wall clock has moved by `STEP_MS` on its own. */
const UPTIME_EVERY_MS = 1000;
const STEP_MS = 10;
const IS_LINUX = process.platform === "linux";

export const { setTimeout, clearTimeout, setInterval, setImmediate, clearImmediate } = timers;
/** Sinon and the mocks of `node:test` replace even these, if they are installed before the client is loaded. */
export const timersAreFake = "clock" in setTimeout || setTimeout.name.startsWith("bound ");

const monotonic = performance.now.bind(performance);
let [readAt, wallLead, slept] = [-Infinity, 0, 0];
let uptimeLead: number | undefined;

/** Threads share the monotonic clock. A thread that passes another thread's result also counts the same suspends. */
export function calibration(given?: number): number | undefined {
  return (uptimeLead ??= given);
}

/** Milliseconds that never go back, and go on while the machine sleeps. */
export function now(): number {
  const awake = monotonic();
  if (!IS_LINUX) return awake;
  // On Linux the monotonic clock stops in a suspend. The wall clock hints at one, and the uptime measures it.
  const lead = Date.now() - awake;
  if (awake - readAt > UPTIME_EVERY_MS || Math.abs(lead - wallLead) > STEP_MS) {
    [readAt, wallLead] = [awake, lead];
    const ahead = os.uptime() * 1000 - monotonic();
    uptimeLead ??= ahead;
    slept = Math.max(slept, ahead - uptimeLead);
  }
  return awake + slept;
}
