import os from "node:os";

let origin: number | undefined;
let slept = 0;

/** Milliseconds that never go back, and go on while the machine sleeps. */
export function now(): number {
  if (process.platform !== "linux") return performance.now();
  // On Linux the monotonic clock stands still in a suspend. The uptime does not, but is coarse.
  const uptime = os.uptime() * 1000;
  const awake = performance.now();
  origin ??= uptime - awake;
  slept = Math.max(slept, uptime - awake - origin);
  return awake + slept;
}
