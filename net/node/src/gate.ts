// The takeover at a gate: one request, which never carries the client's token.

import { once } from "node:events";
import http from "node:http";
import https from "node:https";

import type { Credentials } from "./credentials.js";
import { parse } from "./json.js";
import { tlsOptions } from "./trust.js";
import type { TakeOverDetails } from "./types.js";
import { abortable, after, ignore, Trigger } from "./waiting.js";

const TIMEOUT_MS = 60_000;
const BYTES_MAX = 64 << 10;
const OUTAGES = [502, 503, 504];
/** An older gate forwards the request, so any other error can be the service's response to OPTIONS. */
const REFUSALS = new Set<unknown>(
  "superseded other_cluster bad_cluster bad_fence bad_signature bad_path unsigned unverified wrong_key".split(" "),
);

export function gateUrl(given: string | URL): URL {
  const url = URL.parse(String(given));
  if (url && /^https?:$/.test(url.protocol)) return url;
  // The message must not repeat the password of a database's URL.
  throw new TypeError(
    "the URL in `fenceAt` must begin with http:// or https://; hint: for a database, pass its pool or connection",
  );
}

export async function takeOverAtGate(
  url: URL,
  authorities: Credentials["authorities"],
  fence: string,
  cluster: string,
  { signature, signal }: TakeOverDetails,
): Promise<void> {
  const isTls = url.protocol === "https:";
  const trust = isTls && tlsOptions(url.hostname.replace(/^\[|\]$/g, ""), authorities?.read());
  const signed = signature && { "palisade-signature": signature };
  const headers = { "palisade-fence": fence, "palisade-cluster": cluster, ...signed };
  // The global agent can use a proxy from the environment, or a connection that has gone stale.
  const options = { method: "OPTIONS", headers, ...trust, agent: false };
  const request = (isTls ? https : http).request(url, options).on("error", ignore).end();
  const late = new Trigger();
  const cancel = after(TIMEOUT_MS, () => late.abort(failure(url, `gave no response in ${TIMEOUT_MS / 1000} s`, true)));
  try {
    checkResponse(url, ...(await abortable(responseTo(request), [signal, late])));
  } finally {
    cancel();
    request.destroy();
  }
}

async function responseTo(request: http.ClientRequest): Promise<[number, string]> {
  const [response] = (await once(request, "response")) as [http.IncomingMessage];
  let body = Buffer.alloc(0);
  for await (const chunk of response) {
    body = Buffer.concat([body, chunk as Buffer]);
    if (body.length >= BYTES_MAX) break;
  }
  return [response.statusCode!, body.toString("utf8", 0, BYTES_MAX)];
}

function checkResponse(url: URL, status: number, body: string): void {
  if (body.startsWith("this gate requires TLS")) throw failure(url, "requires TLS; hint: use https://", false);
  const { error, message = error } = parse(body) ?? {};
  const [isOutage, isRedirect] = [OUTAGES.includes(status), status >= 300 && status < 400];
  if (!isOutage && !isRedirect && !(status >= 400 && REFUSALS.has(error))) return;
  const detail = typeof message === "string" ? `: ${message}` : "";
  throw failure(url, `responded with status ${status}${detail}`, isOutage || error === "superseded");
}

function failure(url: URL, what: string, mayRetry: boolean): Error {
  return Object.assign(new Error(`the gate at ${url.origin} ${what}`), { mayRetry });
}
