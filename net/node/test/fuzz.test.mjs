// What holds for any input of the parser of events. With FUZZ_SECONDS, the test tries fresh seeds for that long.

import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { randomInt } from "node:crypto";
import { performance } from "node:perf_hooks";
import { env } from "node:process";
import { test } from "node:test";

import { EventParser } from "../dist/events.js";

const STREAM = ": hello\n\nevent: row\ndata: a\ndata:  b\n\nid: 7\ndata:{}\n\n";
const WORDS = ["\r", "\n", "\r\n", ":", ";", " ", "0", "1", "f", "\0", "€", "data", "id", "event"];

/** Whole numbers below a bound, by xorshift. */
function seeded(seed) {
  seed = Math.imul(seed, 0x9e3779b1);
  return (bound) => {
    seed ^= seed << 13;
    seed ^= seed >>> 17;
    seed ^= seed << 5;
    return (seed >>> 0) % bound;
  };
}

function mutate(random, inputs) {
  const pick = (choices) => Buffer.from(choices[random(choices.length)]);
  const bytes = [...pick(inputs)];
  for (let edits = 1 + random(4); edits > 0; edits--) {
    const [other, from] = [pick(inputs), random(60)];
    const added = pick([[], [random(256)], pick(WORDS), other.subarray(from, from + random(30))]);
    bytes.splice(random(bytes.length + 1), random(3), ...added);
  }
  return Buffer.from(bytes);
}

function fuzz(name, inputs, check) {
  test(name, (t) => {
    const end = performance.now() + 1000 * env.FUZZ_SECONDS;
    const first = env.FUZZ_SECONDS ? randomInt(1, 2 ** 30) : 1;
    let runs = 0;
    for (; env.FUZZ_SECONDS ? performance.now() < end : runs < 3000; runs++) {
      const random = seeded(first + runs);
      const bytes = mutate(random, inputs);
      try {
        check(bytes, random);
      } catch (error) {
        t.diagnostic(`seed ${first + runs}, input ${bytes.toString("hex")}`);
        throw error;
      }
    }
    t.diagnostic(`execs: ${runs}`);
  });
}

/** A simple parser of a whole stream. */
function eventsOf(text) {
  const blocks = `\n${text.replace(/\r\n?/g, "\n")}`.split(/\n(?=\n)/).slice(0, -1);
  return blocks.flatMap((block) => {
    const fields = block.split("\n").map((line) => line.split(":"));
    const valueOf = (field) => field.slice(1).join(":").replace(/^ /, "");
    const all = (wanted) => fields.filter(([name]) => name === wanted).map(valueOf);
    const data = all("data");
    return data.length > 0 ? [{ type: all("event").at(-1) ?? "", data: data.join("\n"), id: all("id").at(-1) }] : [];
  });
}

fuzz(
  "any text gives the events of a simple parser however it is split",
  ["\n", "\r\n", "\r"].map((end) => STREAM.replaceAll("\n", end)),
  (bytes, random) => {
    const [text, parser, events] = [bytes.toString(), new EventParser(), []];
    for (let at = 0; at < text.length; ) events.push(...parser.push(text.slice(at, (at += random(9)))));
    assert.deepEqual(events, eventsOf(text));
    assert.deepEqual(new EventParser().push(text), events);
  },
);
