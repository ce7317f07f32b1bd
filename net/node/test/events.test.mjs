import assert from "node:assert/strict";
import { test } from "node:test";

import { EventParser } from "../dist/events.js";

function seeded(seed) {
  const below = (bound) => Math.floor(((seed = (Math.imul(seed, 1664525) + 1013904223) >>> 0) / 2 ** 32) * bound);
  const pick = (choices) => choices[below(choices.length)];
  const some = (most, make) => Array.from({ length: below(most + 1) }, make);
  return { below, pick, some };
}

function parseInPieces(text, { below }) {
  const [parser, events] = [new EventParser(), []];
  for (let at = 0; at < text.length;) events.push(...parser.push(text.slice(at, (at += below(9)))));
  return events;
}

test("events come out as they went in, whatever the ends of lines and the cuts", () => {
  for (let seed = 0; seed < 500; seed++) {
    const random = seeded(seed);
    const { pick, some } = random;
    const word = () => some(6, () => pick(["a", " ", ":", "ü", "\u2028", "data", "😀"])).join("");
    const events = some(5, () => ({
      type: word(),
      data: [word(), ...some(2, word)].join("\n"),
      id: pick([undefined, word()]),
    }));
    const lines = events.flatMap(({ type, data, id }) => [
      ...some(1, () => pick([`:${word()}`, "retry: 5", "other", ""])),
      `event: ${type}`,
      ...(id === undefined ? [] : [`id: ${id}`]),
      ...data.split("\n").map((line) => `data: ${line}`),
      "",
    ]);
    const text = [...lines, "data: unfinished", ""].join(pick(["\n", "\r\n", "\r"]));
    assert.deepEqual(parseInPieces(text, random), events, `seed ${seed}`);
  }
});
