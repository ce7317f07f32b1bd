// Shared by the tests of the parsers.

import { Buffer } from "node:buffer";

import { ResponseParser } from "../dist/response.js";

/** Whole numbers below a bound, by xorshift. */
export function seeded(seed) {
  seed = Math.imul(seed, 0x9e3779b1);
  return (bound) => {
    seed ^= seed << 13;
    seed ^= seed >>> 17;
    seed ^= seed << 5;
    return (seed >>> 0) % bound;
  };
}

/** What the parser makes of these bytes and a close. Each piece overwrites the last, as on a connection. */
export function readResponse(message, pieceBytes = () => Infinity) {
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

export const OK = "HTTP/1.1 200 OK\r\n";
export const CHUNKED = `${OK}Transfer-Encoding: Chunked\r\n\r\n`;
export const WELL_FORMED = [
  [`${OK}X:  a \r\nx:b\r\nContent-Length: 9\r\n\r\nä€𝄞`, [200, "a, b", "ä€𝄞", true]],
  [`${CHUNKED}2;n=v\r\nä\r\n00B\r\n€\r\n0\r\n€\r\n0\r\nX: t\r\n\r\n`, [200, undefined, "ä€\r\n0\r\n€", true]],
  [`HTTP/1.1 103 Early\r\nX: 1\r\n\r\nHTTP/1.1 503\nContent-Length: 0\n\n`, [503, undefined, "", true]],
  [`HTTP/1.1 204 No Content\r\n\r\n`, [204, undefined, "", true]],
  [`${OK}Connection: Close\r\nContent-Length: 1\r\n\r\na`, [200, undefined, "a", false]],
  [`HTTP/1.0 200 OK\r\nContent-Length: 1\r\n\r\na`, [200, undefined, "a", false]],
  [`${OK}Content-Length: 1\r\n\r\nand more`, [200, undefined, "a", false]],
  [`${OK}\r\nup to the close €`, [200, undefined, "up to the close €", false]],
];
