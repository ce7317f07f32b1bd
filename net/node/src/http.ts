// HTTP/1.1 on kept connections, at a fraction of the CPU of `node:http`. Whatever goes wrong on the way is a `Miss`.

import net from "node:net";
import tls from "node:tls";

import { Miss, unhinted } from "./errors.js";
import { ResponseParser, type Head } from "./response.js";
import type { Endpoint } from "./settings.js";

export const WHICH_PORT = "use the HTTP port (7701 under `palisade dev`)";
const NOT_HTTP =
  `the server does not speak HTTP; hint: ${WHICH_PORT}, not the binary port, with https:// if the port has TLS`;
const NOT_TLS = "the server does not speak TLS; hint: use http://, or check the port";

/** Enough for the plain requests that a proxy without batches needs. */
const IDLE_MAX = 128;
/** A connection is not read while so much of its answer waits for the application. */
const UNREAD_CHARS_MAX = 64 << 10;
const KEEP_ALIVE_MS = 1000;
/** All connections read into this buffer, and parse it before the next read. */
const received = Buffer.allocUnsafe(64 << 10);

function missOf({ code = "", message }: NodeJS.ErrnoException, reused: boolean): Miss {
  if (/^EPROTO$|WRONG_VERSION/.test(code)) return new Miss(NOT_TLS, { wrong: true });
  if (/CERT|UNABLE_TO_VERIFY/.test(code)) {
    const hint = "set PALISADE_AUTHORITIES to the CA file, and use a host name that is in the certificate";
    return new Miss(`the server's certificate is not trusted (${message}); hint: ${hint}`, { wrong: true });
  }
  return new Miss(unhinted(message || code), { stale: reused && (code === "ECONNRESET" || code === "EPIPE") });
}

/** The connections to one address. */
export class Pool {
  #idle: Connection[] = [];
  #isClosed = false;
  readonly #host: string;

  constructor(
    readonly endpoint: Endpoint,
    readonly lookup: net.LookupFunction,
    readonly secureContext?: tls.SecureContext,
  ) {
    this.#host = "socketPath" in endpoint.address ? "localhost" : new URL(endpoint.url).host;
  }

  /** Each of the `headers` ends with CR LF. */
  post(path: string, headers: string, body: string): Exchange {
    const connection = this.#idle.pop() ?? new Connection(this);
    const start = `POST ${this.endpoint.prefix}${path} HTTP/1.1\r\nhost: ${this.#host}\r\n`;
    return connection.send(`${start}${headers}content-length: ${Buffer.byteLength(body)}\r\n\r\n${body}`);
  }

  keep(connection: Connection): void {
    if (this.#isClosed || this.#idle.length >= IDLE_MAX) connection.socket.destroy();
    else this.#idle.push(connection);
  }

  forget(connection: Connection): void {
    this.#idle = this.#idle.filter((other) => other !== connection);
  }

  closeIdle(): void {
    for (const { socket } of this.#idle.splice(0)) socket.destroy();
  }

  /** Closes the idle connections now, and the others when their requests end. */
  close(): void {
    this.#isClosed = true;
    this.closeIdle();
  }
}

function dial({ endpoint, lookup, secureContext }: Pool, onread: net.OnReadOpts): net.Socket {
  const { address } = endpoint;
  if ("socketPath" in address) return net.connect({ path: address.socketPath, onread });
  const options = { ...address, lookup, onread };
  const servername = net.isIP(address.host) ? undefined : address.host;
  const socket = endpoint.tls ? tls.connect({ ...options, servername, secureContext }) : net.connect(options);
  return socket.setNoDelay().setKeepAlive(true, KEEP_ALIVE_MS);
}

/** It carries one exchange at a time. */
class Connection {
  readonly socket: net.Socket;
  #exchange?: Exchange;
  #isReused = false;
  #isPaused = false;

  constructor(readonly pool: Pool) {
    // Some versions of Bun pass a buffer of their own.
    const callback = (length: number, bytes: Uint8Array): boolean =>
      this.#read(bytes === received ? received : Buffer.from(bytes.buffer, bytes.byteOffset, length), length);
    this.socket = dial(pool, { buffer: received, callback }).unref();
    const closed = (): void => this.close(new Miss("the connection closed", { stale: this.#mayBeStale }));
    this.socket.on("error", (error) => this.close(missOf(error, this.#mayBeStale)));
    this.socket.on("close", closed).on("end", () => {
      this.#exchange?.parser.finish();
      closed();
    });
  }

  send(request: string): Exchange {
    this.socket.write(request);
    return (this.#exchange = new Exchange(this));
  }

  resume(): void {
    if (this.#isPaused) this.socket.resume();
    this.#isPaused = false;
  }

  close(why: Miss): void {
    this.#exchange?.end(why);
    this.#exchange = undefined;
    this.pool.forget(this);
    this.socket.destroy();
  }

  get #mayBeStale(): boolean {
    return this.#isReused && !this.#exchange?.parser.head;
  }

  /** Returns whether to go on reading. */
  #read(bytes: Buffer, length: number): boolean {
    const exchange = this.#exchange;
    exchange?.parser.push(bytes, length);
    if (!exchange || exchange.parser.isMalformed) {
      this.close(new Miss(NOT_HTTP, { wrong: true }));
      return false;
    }
    const { isDone, isReusable, text } = exchange.parser;
    if (!isDone) {
      exchange.wake();
      this.#isPaused ||= text.length >= UNREAD_CHARS_MAX;
      return !this.#isPaused;
    }
    // TLS hands on what it has decrypted even after a pause.
    this.resume();
    exchange.end();
    this.#exchange = undefined;
    this.#isReused = true;
    // An answer may come before the request has been written, as status 413 does.
    if (isReusable && this.socket.writableLength === 0) this.pool.keep(this);
    else this.socket.destroy();
    return true;
  }
}

/** One request and its answer. No timer ends it. It has one reader. */
export class Exchange {
  readonly parser = new ResponseParser();
  /** Until the answer has ended. */
  #connection?: Connection;
  #miss?: Miss;
  #wake?: () => void;

  constructor(connection: Connection) {
    this.#connection = connection;
  }

  async head(): Promise<Head> {
    while (!this.parser.head) await this.#more();
    return this.parser.head;
  }

  /** The next piece of the body, or nothing at its end. */
  async read(): Promise<string | undefined> {
    while (this.parser.text === "" && !this.parser.isDone) await this.#more();
    return this.#take() || undefined;
  }

  /** The body up to its end, or up to the first piece that has `last`. Nothing if it is longer than `charsMax`. */
  async text(charsMax: number, last?: string): Promise<string | undefined> {
    for (let text = ""; ; await this.#more()) {
      const piece = this.#take();
      text += piece;
      if (text.length > charsMax) return undefined;
      if (this.parser.isDone || (last !== undefined && piece.includes(last))) return text;
    }
  }

  close(): void {
    this.#connection?.close(new Miss("the attempt was canceled"));
  }

  /** For its connection: more has arrived. */
  wake(): void {
    this.#wake?.();
    this.#wake = undefined;
  }

  /** For its connection: no more will arrive. */
  end(miss?: Miss): void {
    this.#connection = undefined;
    this.#miss = miss;
    this.wake();
  }

  #take(): string {
    const { text } = this.parser;
    this.parser.text = "";
    this.#connection?.resume();
    return text;
  }

  #more(): Promise<void> {
    return this.#miss ? Promise.reject(this.#miss) : new Promise((resolve) => (this.#wake = resolve));
  }
}
