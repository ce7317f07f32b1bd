import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { test } from "node:test";

import { ResponseParser } from "../dist/response.js";

/** Whole numbers below a bound, by xorshift. */
function seeded(seed) {
  return (bound) => {
    seed ^= seed << 13;
    seed ^= seed >>> 17;
    seed ^= seed << 5;
    return (seed >>> 0) % bound;
  };
}

/** What the parser makes of these bytes and a close. Each piece overwrites the last, as on a connection. */
function parse(message, pieceBytes = () => Infinity) {
  const [parser, bytes] = [new ResponseParser(), Buffer.from(message)];
  const buffer = Buffer.alloc(bytes.length);
  for (let at = 0, length; at < bytes.length; at += length) {
    length = bytes.copy(buffer, 0, at, Math.min(at + pieceBytes(), bytes.length));
    parser.push(buffer, length);
  }
  parser.finish();
  if (!parser.isDone) return parser.isMalformed ? "malformed" : "cut";
  return [parser.head.status, parser.head.headers.get("x"), parser.text, parser.isReusable];
}

const OK = "HTTP/1.1 200 OK\r\n";
const CHUNKED = `${OK}Transfer-Encoding: Chunked\r\n\r\n`;
const WELL_FORMED = [
  [`${OK}X:  a \r\nx:b\r\nContent-Length: 9\r\n\r\nä€𝄞`, [200, "a, b", "ä€𝄞", true]],
  [`${CHUNKED}2;n=v\r\nä\r\n00B\r\n€\r\n0\r\n€\r\n0\r\nX: t\r\n\r\n`, [200, undefined, "ä€\r\n0\r\n€", true]],
  [`HTTP/1.1 103 Early\r\nX: 1\r\n\r\nHTTP/1.1 503\nContent-Length: 0\n\n`, [503, undefined, "", true]],
  [`HTTP/1.1 204 No Content\r\n\r\n`, [204, undefined, "", true]],
  [`${OK}Connection: Close\r\nContent-Length: 1\r\n\r\na`, [200, undefined, "a", false]],
  [`HTTP/1.0 200 OK\r\nContent-Length: 1\r\n\r\na`, [200, undefined, "a", false]],
  [`${OK}Content-Length: 1\r\n\r\nand more`, [200, undefined, "a", false]],
  [`${OK}\r\nup to the close €`, [200, undefined, "up to the close €", false]],
];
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

test("damaged responses throw nothing, and their splitting changes nothing", () => {
  const random = seeded(2);
  for (let round = 0; round < 3000; round++) {
    const bytes = [...Buffer.from(WELL_FORMED[random(WELL_FORMED.length)][0])];
    for (let edits = 1 + random(3); edits > 0; edits--) {
      const byte = random(2) ? random(256) : "\r\n:; 019f".charCodeAt(random(9));
      bytes.splice(random(bytes.length), random(2), ...(random(3) ? [byte] : []));
    }
    assert.deepEqual(
      parse(bytes, () => 1 + random(9)),
      parse(bytes),
      `round ${round}`,
    );
  }
});
