// The spans and histograms of waits and holds, through OpenTelemetry's API.

import { context, createContextKey, createNoopMeter, metrics, ProxyTracer, ROOT_CONTEXT } from "@opentelemetry/api";
import { SpanStatusCode, trace, type Histogram, type Meter, type Span, type Tracer } from "@opentelemetry/api";

import type { Answer } from "./answers.js";
import { now } from "./clock.js";
import { BusyError } from "./errors.js";
import type { Met } from "./local-queue.js";
import { detached, type Signals } from "./waiting.js";

const SCOPE = "palisade";
const advice = { explicitBucketBoundaries: [0.001, 0.005, 0.01, 0.05, 0.1, 0.5, 1, 5, 10, 30, 60, 300, 1800] };
/** The SDK records no span in this context. Only the SDK exports the key. */
const SUPPRESSED = ROOT_CONTEXT.setValue(createContextKey("OpenTelemetry SDK Context Key SUPPRESS_TRACING"), true);

/** Every copy of the API keeps its providers under this global. Asking through the API costs a lock 2% more CPU. */
const REGISTRY = Symbol.for("opentelemetry.js.api.1");

type Stage = "wait" | "hold";

const histograms = new WeakMap<Meter, Partial<Record<Stage, Histogram>>>();

/** Sends a request that belongs to no caller, and of which an instrumented `node:http` makes no span. */
export function untraced<T>(send: () => T): T {
  return detached(REGISTRY in globalThis ? () => context.with(SUPPRESSED, send) : send);
}

/** A broken tracer must not break a lock. */
function guarded<T>(work: () => T): T | undefined {
  try {
    return work();
  } catch {
    return undefined;
  }
}

/** One call for a lock or a job: first its wait, and then its hold. */
export class Visit {
  /** Whether anybody reads the wait's span. */
  readonly isRecording: boolean;
  readonly #parent = context.active();
  #stage?: Stage;
  #since = 0;
  #span?: Span;
  #met?: Met;

  /** Nothing while the application has no provider. */
  static begin(kind: "lock" | "job", key: string, isPool = false): Visit | undefined {
    if (!(REGISTRY in globalThis)) return undefined;
    return guarded(() => {
      const [tracer, meter] = [trace.getTracer(SCOPE), metrics.getMeter(SCOPE)];
      if (tracer instanceof ProxyTracer && meter === createNoopMeter()) return undefined;
      return new Visit(tracer, meter, kind, key, isPool);
    });
  }

  private constructor(
    readonly tracer: Tracer,
    readonly meter: Meter,
    readonly kind: string,
    readonly key: string,
    readonly isPool: boolean,
  ) {
    this.#start("wait");
    this.isRecording = this.#span?.isRecording() ?? false;
  }

  /** Only the first holder counts. */
  meet(met: Met): void {
    if (!this.#met?.holder) this.#met = met;
  }

  granted({ key, epoch, barrier }: Answer): void {
    // A caller that was to hear of the next holder can be that holder.
    if (this.#met?.holder?.epoch === epoch) this.#met = undefined;
    this.end("granted");
    this.#start("hold", { "palisade.fence": `${key}@${epoch}/${barrier}`, "palisade.epoch": Number(epoch) });
  }

  failed(error: unknown, signals: Signals): void {
    if (error instanceof BusyError) this.meet(error);
    const isCanceled = signals.some((signal) => signal?.aborted && signal.reason === error);
    this.end(isCanceled ? "canceled" : error instanceof BusyError ? "busy" : "error");
  }

  end(outcome: "granted" | "busy" | "done" | "canceled" | "error" | "released" | "lost"): void {
    const [stage, span, holder] = [this.#stage, this.#span, this.#met?.holder];
    if (!stage) return;
    this.#stage = this.#span = this.#met = undefined;
    const labels = { "palisade.kind": this.kind, "palisade.outcome": outcome };
    guarded(() => {
      span?.setAttributes(labels);
      if (holder) span?.setAttribute("palisade.holder.epoch", Number(holder.epoch));
      if (holder?.owner) span?.setAttribute("palisade.holder.owner", holder.owner);
      const fence = holder && !holder.shared && !this.isPool && `${this.key}@${holder.epoch}/${holder.epoch}`;
      if (fence) span?.setAttribute("palisade.holder.fence", fence);
      if (outcome === "error" || outcome === "lost") span?.setStatus({ code: SpanStatusCode.ERROR });
      span?.end();
    });
    guarded(() => {
      const known = histograms.getOrInsert(this.meter, {});
      known[stage] ??= this.meter.createHistogram(`palisade.${stage}.duration`, { unit: "s", advice });
      known[stage].record((now() - this.#since) / 1000, labels, this.#parent);
    });
  }

  #start(stage: Stage, more?: object): void {
    const attributes = { "palisade.key": this.key, "palisade.kind": this.kind, ...more };
    [this.#stage, this.#since] = [stage, now()];
    this.#span = guarded(() => this.tracer.startSpan(`palisade.${stage}`, { attributes }, this.#parent));
  }
}
