// Parses one HTTP/1.1 response from bytes that arrive in pieces.

import { StringDecoder } from "node:string_decoder";

/** For the head, and for the lines between two chunks or after the last. */
const LINES_BYTES_MAX = 16 << 10;
const VERSION = "HTTP/1.";

export interface Head {
  status: number;
  /** By their names in lower case. The values of a repeated header are joined with commas. */
  headers: Map<string, string>;
}

/** `rest` is a body that ends with its connection. */
type State = "status" | "header" | "sized" | "rest" | "size" | "chunk" | "chunk-end" | "trailer" | "done" | "malformed";

export class ResponseParser {
  /** Once it is complete. */
  head?: Head;
  /** The body so far. The reader takes from it. */
  text = "";
  /** Whether the connection can carry another request after this response. */
  isReusable = true;

  #state: State = "status";
  #status = 0;
  readonly #headers = new Map<string, string>();
  #line = "";
  #linesBytes = 0;
  /** Of the body or the chunk. */
  #bytesLeft = 0;
  #decoder?: StringDecoder;

  get isDone(): boolean {
    return this.#state === "done";
  }

  get isMalformed(): boolean {
    return this.#state === "malformed";
  }

  /** Takes the first `length` bytes, and keeps no reference to them. */
  push(bytes: Buffer, length: number): void {
    let latin: string | undefined;
    for (let at = 0; at < length && !this.isMalformed; ) {
      if (this.#state === "done") {
        this.isReusable = false;
        return;
      }
      const isBody = this.#state === "sized" || this.#state === "chunk" || this.#state === "rest";
      if (isBody) at = this.#readBody(bytes, at, length);
      else at = this.#readLine((latin ??= bytes.toString("latin1", 0, length)), at);
    }
  }

  /** The other side has closed the connection. */
  finish(): void {
    if (this.#state === "rest") this.#complete();
  }

  #readBody(bytes: Buffer, at: number, length: number): number {
    const end = Math.min(at + this.#bytesLeft, length);
    this.#bytesLeft -= end - at;
    const isLast = this.#state === "sized" && this.#bytesLeft === 0;
    // Only a body in several pieces can be split within a character.
    if (!isLast) this.#decoder ??= new StringDecoder();
    this.text += this.#decoder ? this.#decoder.write(bytes.subarray(at, end)) : bytes.toString("utf8", at, end);
    this.#linesBytes = 0;
    if (isLast) this.#complete();
    else if (this.#bytesLeft === 0) this.#state = "chunk-end";
    return end;
  }

  #readLine(piece: string, at: number): number {
    const feed = piece.indexOf("\n", at);
    const end = feed < 0 ? piece.length : feed + 1;
    const line = this.#line + piece.slice(at, feed < 0 ? end : feed);
    this.#line = feed < 0 ? line : "";
    this.#linesBytes += end - at;
    // Another protocol may never send a line feed.
    const isOther = this.#state === "status" && !VERSION.startsWith(line.slice(0, VERSION.length));
    if (isOther || this.#linesBytes > LINES_BYTES_MAX) this.#state = "malformed";
    else if (feed >= 0) this.#state = this.#afterLine(line.endsWith("\r") ? line.slice(0, -1) : line);
    if (this.isDone) this.#complete();
    return end;
  }

  #afterLine(line: string): State {
    switch (this.#state) {
      case "status":
        if (!/^HTTP\/1\.[01] [1-9]\d\d( |$)/.test(line)) return "malformed";
        this.#status = Number(line.slice(9, 12));
        this.isReusable = line[VERSION.length] === "1";
        return "header";
      case "header":
        return line === "" ? this.#afterHead() : this.#afterHeader(line);
      case "size":
        if (!/^[\da-f]{1,12}[ \t]*(;|$)/i.test(line)) return "malformed";
        this.#bytesLeft = parseInt(line, 16);
        return this.#bytesLeft > 0 ? "chunk" : "trailer";
      case "chunk-end":
        return line === "" ? "size" : "malformed";
      default:
        return line === "" ? "done" : "trailer";
    }
  }

  #afterHeader(line: string): State {
    if (!/^[\w!#$%&'*+.^`|~-]+:[\t -~\x80-\xff]*$/.test(line)) return "malformed";
    const colon = line.indexOf(":");
    const name = line.slice(0, colon).toLowerCase();
    const value = line.slice(colon + 1).trim();
    const earlier = this.#headers.get(name);
    this.#headers.set(name, earlier === undefined ? value : `${earlier}, ${value}`);
    return "header";
  }

  #afterHead(): State {
    const status = this.#status;
    const headers = this.#headers;
    if (status < 200) {
      headers.clear();
      return status === 101 ? "malformed" : "status";
    }
    const length = headers.get("content-length");
    const coding = headers.get("transfer-encoding");
    if (coding !== undefined && (length !== undefined || coding.toLowerCase() !== "chunked")) return "malformed";
    if (length !== undefined && !/^\d{1,15}$/.test(length)) return "malformed";
    this.head = { status, headers };
    this.#linesBytes = 0;
    this.#bytesLeft = Number(length ?? Infinity);
    if (/\bclose\b/i.test(headers.get("connection") ?? "")) this.isReusable = false;
    if (status === 204 || status === 304 || this.#bytesLeft === 0) return "done";
    if (coding !== undefined) return "size";
    if (length !== undefined) return "sized";
    this.isReusable = false;
    return "rest";
  }

  #complete(): void {
    this.text += this.#decoder?.end() ?? "";
    this.#state = "done";
  }
}
