// Gathers calls into batches. Each call keeps its own attempts, so a batch only carries one attempt of each.

import { BATCH, errorOf } from "./answers.js";
import { ANSWER_MS, Attempt, Attempts, silenceOf, type Repeat } from "./attempts.js";
import { now, setImmediate } from "./clock.js";
import { isTooLarge, Miss } from "./errors.js";
import type { Proxies } from "./proxies.js";
import { Queue } from "./queue.js";
import type { Problem } from "./types.js";
import { afterSilence, detached, ignore } from "./waiting.js";

const IN_FLIGHT_MAX = 2;
/** Half of what a proxy accepts. A crowd then fills both places, so client and servers work at the same time. */
const CALLS_MAX = 128;
const BYTES_MAX = 128 << 10;
/** How long batches stay smaller after one was too large. */
const REDUCED_MS = 60_000;
/** What a batch adds to the path and the body of a call. */
const FRAMING_BYTES = '{"calls":[{"path":"","body":}]}'.length;

type Call = Attempts<unknown>;

// This is a class because V8 moves object literals that often survive a garbage collection to the old generation.
// There they would keep the rest of their calls alive, which costs a fifth of a busy client's CPU.
/** A call as it is sent. */
class Rider {
  constructor(
    readonly path: string,
    readonly body: object,
    readonly text: string,
    readonly call: Call,
    readonly attempt: Attempt,
  ) {}
}

interface Answered {
  status: number;
  body: object;
}

/** A batch, or the plain request of a lone call. It is closed when all its calls have closed their attempts. */
class Flight extends Attempt {
  readonly riders: Rider[] = [];
  bytes = 0;
  #patienceMs = Infinity;
  #cancelTimer = ignore;
  /** Frees its place. */
  onLanded = ignore;

  /** If it is unanswered so long after it was sent, it stays open, but its calls start their next attempts. */
  limitPatience(ms: number): void {
    if (ms >= this.#patienceMs) return;
    this.#patienceMs = ms;
    this.#cancelTimer();
    this.#cancelTimer = afterSilence(Math.ceil(this.sentAt + ms - now()), () => {
      this.land();
      const miss = silenceOf(this);
      for (const { call, attempt } of this.riders) call.silent(attempt, miss);
    });
  }

  land(): void {
    this.#cancelTimer();
    this.onLanded();
  }

  override close(): void {
    super.close();
    this.land();
  }
}

export class Batches {
  /** Whether to send one call at a time. */
  isSerial = false;
  readonly #releases = new Queue<Call>();
  readonly #others = new Queue<Call>();
  /** The requests that are neither answered nor overdue. */
  readonly #flights = new Queue<Flight>();
  #isDue = false;
  /** What a load balancer is taken to accept, since it has refused a batch as too large. */
  #reduced?: { bytes: number; until: number };

  constructor(
    readonly proxies: Proxies,
    readonly callsMax = CALLS_MAX,
  ) {}

  /** As `Proxies.call`. The call must not wait at the proxy. */
  call<T>(path: string, body: () => object, repeat: Repeat): Promise<T> {
    const { routes, cluster } = this.proxies;
    return new Attempts(routes, cluster, path, repeat, this.#dispatch, body).result as Promise<T>;
  }

  readonly #dispatch = (call: Call): (() => void) => {
    const queue = call.repeat.lane === "releases" ? this.#releases : this.#others;
    const link = queue.push(call);
    if (this.#hasPlace) this.#flushSoon();
    else this.#hurry(call.patienceMs());
    return () => queue.remove(link);
  };

  get #hasPlace(): boolean {
    return this.#flights.size < (this.isSerial ? 1 : IN_FLIGHT_MAX);
  }

  /** A call with little time must not spend it behind requests to a silent proxy. */
  #hurry(patienceMs: number): void {
    if (patienceMs < ANSWER_MS) for (const flight of this.#flights) flight.limitPatience(Math.round(patienceMs));
  }

  /** At the end of this turn of the event loop. */
  #flushSoon(): void {
    if (this.#isDue || this.#releases.size + this.#others.size === 0) return;
    this.#isDue = true;
    detached(() => setImmediate(this.#flush));
  }

  readonly #flush = (): void => {
    this.#isDue = false;
    while (this.#hasPlace && this.#releases.size + this.#others.size > 0) {
      const flight = this.#board();
      if (flight) void this.#fly(flight);
    }
  };

  /** Takes the first call, and those after it that fit and are due on the same route. */
  #board(): Flight | undefined {
    const bytesMax = this.#reduced && now() < this.#reduced.until ? this.#reduced.bytes : BYTES_MAX;
    let seats = this.isSerial ? 1 : this.callsMax;
    let flight: Flight | undefined;
    for (const queue of [this.#releases, this.#others]) {
      for (let link = queue.first, next; link && seats > 0; link = next, seats--) {
        next = link.next;
        const call = link.value;
        const route = call.nextRoute();
        if (route && flight && route !== flight.route) continue;
        const body = call.body!();
        const text = route && encode(call, body);
        if (!route || !text) {
          queue.remove(link);
          continue;
        }
        const bytes = Buffer.byteLength(text) + call.path.length + FRAMING_BYTES;
        if (flight && flight.bytes + bytes > bytesMax) return flight;
        queue.remove(link);
        flight ??= new Flight(route, "calls", false);
        flight.bytes += bytes;
        flight.riders.push(new Rider(call.path, body, text, call, call.begin(route, flight)));
      }
    }
    return flight;
  }

  async #fly(flight: Flight): Promise<void> {
    const { riders } = flight;
    let patienceMs = Infinity;
    for (const { call } of riders) patienceMs = Math.min(patienceMs, call.patienceMs());
    const link = this.#flights.push(flight);
    flight.onLanded = () => {
      this.#flights.remove(link);
      this.#flushSoon();
    };
    flight.limitPatience(patienceMs);
    try {
      const { path, body, text, call, attempt } = riders[0]!;
      // A call that has a job is always alone.
      flight.job = call.repeat.job;
      if (riders.length > 1) await this.#sendBatch(flight);
      else call.succeeded(attempt, await this.proxies.send(flight, path, body, text));
    } catch (error) {
      const isUnfit = riders.length > 1 && this.#shrinksAt(error, flight);
      for (const { call, attempt } of riders) {
        // A batch whose answer is too long has been carried out.
        if (error instanceof Miss && error.facts.status === 200) call.repeat.onDoubt?.();
        if (isUnfit) call.withdraw(attempt);
        else call.failed(attempt, error);
      }
    }
    flight.land();
  }

  async #sendBatch(flight: Flight): Promise<void> {
    const { riders, route } = flight;
    let calls = "";
    for (const { path, text } of riders) calls += `${calls && ","}{"path":"${path}","body":${text}}`;
    const text = `{"calls":[${calls}]}`;
    const { answers } = await this.proxies.send<{ answers: Answered[] }>(flight, BATCH, { calls: riders }, text);
    riders.forEach(({ call, attempt }, index) => {
      const { status, body } = answers[index]!;
      const error = status < 400 ? undefined : errorOf(body as Problem);
      if (!(error instanceof Miss)) this.proxies.routes.answered(route, attempt.lane, attempt.isRetry);
      if (error) call.failed(attempt, error);
      else call.succeeded(attempt, body);
    });
  }

  /** Whether the batch or its answer was too large. */
  #shrinksAt(error: unknown, { bytes }: Flight): boolean {
    if (!isTooLarge(error)) return false;
    this.#reduced = { bytes: bytes / 2, until: now() + REDUCED_MS };
    return true;
  }
}

/** An argument that JSON cannot express ends only its own call. */
function encode(call: Call, body: object): string | undefined {
  try {
    return JSON.stringify(body);
  } catch (error) {
    return void call.giveUp(error);
  }
}
