// One request to one proxy.

import http from "node:http";
import https from "node:https";

import { RefusedError } from "./errors.js";
import { decode } from "./json.js";
import { Names } from "./names.js";
import type { Endpoint, Settings } from "./settings.js";
import type { Problem } from "./types.js";
import { after, ignore, onAbort, throwIfAborted, type Signals } from "./waiting.js";

const REPEATED = new Set([408, 429, 502, 503, 504]);
const OTHER_PORT =
  "does not serve Palisade's HTTP API. Is it a node's binary port (7401) or its administration port? " +
  "Name the HTTP port (7701 under `palisade dev`), with https if it has TLS";

/** This proxy gave no answer that counts. Another one may, or this one later. */
export class Miss extends Error {
  constructor(
    message: string,
    /** Waiting will not help: the URL or the certificates are wrong. */
    readonly lasting = false,
    readonly retryAfterMs = 0,
  ) {
    super(message);
  }
}

export function errorOf(problem: Problem): Error {
  if (!REPEATED.has(problem.status)) return new RefusedError(problem);
  return new Miss(problem.detail ?? problem.code, false, problem.retryAfterMs);
}

function missOf(error: NodeJS.ErrnoException): Miss {
  const code = error.code ?? "";
  if (code.startsWith("HPE_") || code === "EPROTO" || code.includes("WRONG_VERSION")) return new Miss(OTHER_PORT, true);
  if (/CERT|UNABLE_TO_VERIFY/.test(code)) {
    return new Miss(`is not trusted (${error.message}). Check the host's name and PALISADE_AUTHORITIES`, true);
  }
  return new Miss(error.message || code);
}

/** Connections that are kept for further requests. */
export class Pool {
  readonly #plain: http.Agent;
  readonly #secure: https.Agent;
  readonly token: Settings["token"];
  readonly names = new Names();

  constructor({ authorities, token }: Settings) {
    const options = { keepAlive: true, maxFreeSockets: 128, lookup: this.names.lookup };
    this.#plain = new http.Agent(options);
    this.#secure = new https.Agent({ ...options, ca: authorities });
    this.token = token;
  }

  post({ tls, address }: Endpoint, path: string): http.ClientRequest {
    const headers = {
      "content-type": "application/json",
      ...(this.token && { authorization: `Bearer ${this.token()}` }),
    };
    const options = { ...address, method: "POST", path, headers, agent: tls ? this.#secure : this.#plain };
    return (tls ? https : http).request(options).on("socket", (socket) => socket.unref());
  }

  close(): void {
    this.#plain.destroy();
    this.#secure.destroy();
  }
}

/** A request and its answer. Whoever makes one closes it. */
export class Exchange {
  readonly #request: http.ClientRequest;
  readonly #response: Promise<http.IncomingMessage>;
  readonly #signals: Signals;
  readonly #forget: () => void;
  readonly #names: Names;
  #chunks?: AsyncIterator<string, undefined>;

  constructor(pool: Pool, endpoint: Endpoint, path: string, body: object, signals: Signals) {
    throwIfAborted(signals);
    const text = JSON.stringify(body);
    this.#request = pool.post(endpoint, path);
    this.#response = new Promise((resolve, reject) => {
      this.#request.on("error", reject).on("response", (response) => resolve(response.on("error", ignore)));
    });
    this.#response.catch(ignore);
    this.#signals = signals;
    this.#names = pool.names;
    this.#forget = onAbort(signals, () => this.close());
    this.#request.end(text);
  }

  /** The whole answer. */
  json(patienceMs: number): Promise<object> {
    return this.#within(patienceMs, async () => whole(await this.#response));
  }

  /** Waits for the head of an answer that stays open, and whose content type must begin so. */
  open(patienceMs: number, type: string): Promise<void> {
    return this.#within(patienceMs, async () => {
      const response = await this.#response;
      if (response.statusCode !== 200 || !(response.headers["content-type"] ?? "").startsWith(type)) {
        await whole(response);
        throw new Miss(OTHER_PORT, true);
      }
      this.#chunks = response.setEncoding("utf8")[Symbol.asyncIterator]() as AsyncIterator<string, undefined>;
    });
  }

  /** What has come of an open answer since the last call. Its end is a miss. */
  read(patienceMs: number): Promise<string> {
    return this.#within(patienceMs, async () => {
      const text = (await this.#chunks?.next())?.value;
      if (text === undefined) throw new Miss("has ended the stream");
      return text;
    });
  }

  /** The connection stays in its pool if the answer was read to its end. */
  close(): void {
    this.#forget();
    this.#request.destroy();
  }

  async #within<T>(patienceMs: number, work: () => Promise<T>): Promise<T> {
    let silence: Miss | undefined;
    const cancel = after(patienceMs, () => {
      const whose = this.#names.isAwaited(this.#request.host) ? " of DNS" : "";
      silence = new Miss(`no answer${whose} in ${Math.round(patienceMs)} ms`);
      this.close();
    });
    try {
      return await work();
    } catch (error) {
      throwIfAborted(this.#signals);
      if (error instanceof Miss || error instanceof RefusedError) throw error;
      throw silence ?? missOf(error as Error);
    } finally {
      cancel();
    }
  }
}

async function whole(response: http.IncomingMessage): Promise<object> {
  let text = "";
  for await (const chunk of response.setEncoding("utf8")) text += chunk as string;
  const [status, body] = [response.statusCode ?? 0, decode(text)];
  if (body && (status === 200 || status === 202)) return body;
  if (body && status >= 400 && "code" in body) throw errorOf({ ...body, status } as Problem);
  throw status >= 500 || REPEATED.has(status) ? new Miss(`status ${status}`) : new Miss(OTHER_PORT, true);
}
