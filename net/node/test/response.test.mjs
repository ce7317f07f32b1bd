import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { test } from "node:test";

import { CHUNKED, OK, readResponse as parse, seeded, WELL_FORMED } from "./parsers.mjs";

const MALFORMED = [
  "\x10",
  "HTTP/2 200\r\n\r\n",
  "HTTP/1.1 2000 OK\r\n\r\n",
  "HTTP/1.1 101 Switching Protocols\r\n\r\n",
  `${OK}no colon\r\n\r\n`,
  `${OK}X : a\r\n\r\n`,
  `${OK}X: a\rb\r\n\r\n`,
  `${OK}X: a\r\n folded: b\r\n\r\n`,
  `${OK}Content-Length: -1\r\n\r\n`,
  `${OK}Content-Length: 1\r\nContent-Length: 2\r\n\r\nab`,
  `${OK}Content-Length: 1\r\nTransfer-Encoding: chunked\r\n\r\n`,
  `${OK}Transfer-Encoding: gzip\r\n\r\n`,
  `${CHUNKED}0x1\r\n`,
  `${CHUNKED}${"f".repeat(16)}\r\n`,
  `${CHUNKED}1\r\nab\r\n`,
  // These would never end.
  `${OK}X: ${"a".repeat(17_000)}`,
  OK + "X: a\r\n".repeat(3000),
  "HTTP/1.1 100 Continue\r\n\r\n".repeat(1000),
  `${CHUNKED}1;${"a".repeat(17_000)}`,
  `${CHUNKED}0\r\n${"X: a\r\n".repeat(3000)}`,
];

test("a response is read the same however it is split", () => {
  const random = seeded(1);
  for (const [message, expected] of [...WELL_FORMED, ...MALFORMED.map((message) => [message, "malformed"])]) {
    for (const pieceBytes of [undefined, () => 1, () => 1 + random(5), () => 1 + random(40)]) {
      assert.deepEqual(parse(message, pieceBytes), expected, message.slice(0, 100));
    }
  }
});

test("a response that is cut short is not complete", () => {
  for (const [message] of WELL_FORMED.slice(0, 6)) {
    const bytes = Buffer.from(message);
    for (let length = 0; length < bytes.length; length++) assert.equal(parse(bytes.subarray(0, length)), "cut");
  }
});

test("a stream may have any number of chunks", () => {
  assert.equal(parse(`${CHUNKED}${"1\r\na\r\n".repeat(10_000)}0\r\n\r\n`)[2].length, 10_000);
});
