// Rates and levels of the last two minutes, from the overviews that this page has seen.

import { answering, cluster } from "./api.js";
import { element, tag } from "./dom.js";
import { count, span } from "./parts.js";

/** @import { Glance } from "./api.js" */
/** @typedef {{ at: number, rate: number, latency?: number, held: number, waiters: number, sessions: number }} Sample */

const WINDOW_MS = 120_000;
const SHORTEST_MS = 20_000;
const [WIDTH, HEIGHT] = [240, 40];

/** @type {Sample[]} */
let samples = [];
/**
 * The last word of each shard, and its rate until then.
 * @type {Map<number | undefined, Glance & { rate?: number }>}
 */
const before = new Map();

export function record() {
  let [isNews, rate, timed, timedUs] = [false, 0, 0, 0];
  for (const { shard, overview: now } of answering()) {
    const then = before.get(shard);
    // The counters of two nodes cannot be compared, nor those of two starts of one.
    if (then?.node === now.node && now.clock_ms > then.clock_ms && now.timed >= then.timed) {
      const commands = Math.max(now.commands - then.commands, 0);
      before.set(shard, { ...now, rate: (commands * 1000) / (now.clock_ms - then.clock_ms) });
      [isNews, timed, timedUs] = [true, timed + now.timed - then.timed, timedUs + now.timed_us - then.timed_us];
    } else if (then?.clock_ms !== now.clock_ms) {
      before.set(shard, now);
    }
    rate += before.get(shard)?.rate ?? 0;
  }
  if (!isNews) return;
  const { held, waiters, sessions } = cluster;
  samples = samples.filter(({ at }) => at > Date.now() - WINDOW_MS);
  samples.push({ at: Date.now(), rate, latency: timed > 0 ? timedUs / timed / 1000 : undefined, held, waiters, sessions });
}

/** @param {(sample: Sample) => number | undefined} of */
function chart(of) {
  const end = samples.at(-1)?.at ?? 0;
  const length = Math.max(end - (samples[0]?.at ?? 0), SHORTEST_MS);
  const known = samples.filter((sample) => of(sample) !== undefined);
  const top = Math.max(...known.map((sample) => of(sample) ?? 0), Number.MIN_VALUE);
  const xs = known.map(({ at }) => (WIDTH * (1 - (end - at) / length)).toFixed(1));
  const line = known.map((it, n) => `${xs[n]},${(HEIGHT - 1 - ((of(it) ?? 0) / top) * (HEIGHT - 4)).toFixed(1)}`);
  const paths = line.length > 1 && [
    element("path.area", { d: `M${xs[0]},${HEIGHT}L${line.join("L")}V${HEIGHT}Z` }),
    element("path.line", { d: `M${line.join("L")}` }),
  ];
  const box = { viewBox: `0 0 ${WIDTH} ${HEIGHT}`, preserveAspectRatio: "none", "aria-hidden": "true" };
  return element("svg.chart", box, paths);
}

export function charts() {
  const rate = samples.at(-1)?.rate;
  const latency = samples.findLast((sample) => sample.latency !== undefined)?.latency;
  const longest = cluster.waiters > 0 ? `, longest ${span(cluster.longest_wait_ms)}` : "";
  /** @type {[string, string, (sample: Sample) => number | undefined][]} */
  const all = [
    ["Commands per second", rate === undefined ? "–" : count(Math.round(rate)), (it) => it.rate],
    ["Mean command latency", latency === undefined ? "–" : `${latency.toFixed(1)} ms`, (it) => it.latency],
    // A session counts once in each shard that it uses.
    [cluster.shards ? "Session parts" : "Sessions", count(cluster.sessions), (it) => it.sessions],
    ["Held", count(cluster.held), (it) => it.held],
    [`Waiting${longest}`, count(cluster.waiters), (it) => it.waiters],
  ];
  return tag("div.tiles", all.map(([name, value, of]) => tag("div", tag("div.aside", name), tag("b", value), chart(of))));
}
