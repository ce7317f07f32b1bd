// Spans and histograms, with OpenTelemetry's own SDK and its instrumentation of `node:http`.

import assert from "node:assert/strict";
import { AsyncLocalStorage } from "node:async_hooks";
import { createRequire } from "node:module";
import process from "node:process";
import { test } from "node:test";

import { context, metrics, SpanStatusCode, trace } from "@opentelemetry/api";
import { AsyncLocalStorageContextManager } from "@opentelemetry/context-async-hooks";
import { HttpInstrumentation } from "@opentelemetry/instrumentation-http";
import { MeterProvider, MetricReader } from "@opentelemetry/sdk-metrics";
import { AlwaysOffSampler, TracerProvider } from "@opentelemetry/sdk-trace";
import { attach } from "palisade-client/testing";

import { ADVISORY, clientOf, CLUSTER, fresh, granted, mock, queued, recorder, silent } from "./support.mjs";
import { suspend, SUSPENDS, times, until, untilWaiting } from "./support.mjs";

context.setGlobalContextManager(new AsyncLocalStorageContextManager().enable());

const nothing = () => {};

/** Installs providers for one test. `spans` lists the spans that have ended. */
function observe(t, sampler) {
  const spans = [];
  const processor = { onStart: nothing, onEnd: (span) => spans.push(span), forceFlush: nothing, shutdown: nothing };
  const reader = Object.assign(new MetricReader(), { onShutdown: nothing, onForceFlush: nothing });
  trace.setGlobalTracerProvider(new TracerProvider({ spanProcessors: [processor], sampler }));
  metrics.setGlobalMeterProvider(new MeterProvider({ readers: [reader] }));
  t.after(() => [trace, metrics].forEach((api) => api.disable()));
  const of = (stage) => spans.filter(({ name }) => name === `palisade.${stage}`);
  const values = (stage, name) => of(stage).map(({ attributes }) => attributes[`palisade.${name}`]);
  const histograms = async () => (await reader.collect()).resourceMetrics.scopeMetrics[0].metrics;
  return { spans, of, values, histograms };
}

const inRequest = (work) => trace.getTracer("test").startActiveSpan("request", work);

test("a wait and a hold are children of the caller's span, in a client that is older than the SDK", async (t) => {
  const client = clientOf(t, (await mock(t)).url);
  await client.lock("before", ADVISORY, nothing);
  const { spans } = observe(t);
  await inRequest(async (request) => {
    const options = { ...ADVISORY, holder: client.holder() };
    await client.lock("zürich", options, () => client.lock("zürich", options, () => {
      assert.equal(trace.getActiveSpan(), request);
    }));
    assert.ok(spans.every(({ parentSpanContext }) => parentSpanContext.spanId === request.spanContext().spanId));
  });
  const common = { "palisade.key": "zürich", "palisade.kind": "lock" };
  const grant = { "palisade.fence": "zürich@1/1", "palisade.epoch": 1 };
  assert.deepEqual(spans.map((span) => [span.instrumentationScope.name, span.name, span.attributes]), [
    ["palisade", "palisade.wait", { ...common, "palisade.outcome": "granted" }],
    ["palisade", "palisade.hold", { ...common, "palisade.outcome": "released", ...grant }],
  ]);
});

test("each outcome is named, and only locks and jobs are covered", CLUSTER, async (t) => {
  const [{ of, values }, client, key] = [observe(t), clientOf(t, { logger: recorder() }), fresh()];
  await using fixture = attach(process.env.PALISADE_URL);
  await client.elect(fresh(), {}, nothing);
  await client.register(fresh(), "", {}, nothing);
  const leave = new AbortController();
  await assert.rejects(client.share(fresh(), { of: 1, ...ADVISORY, signal: leave.signal }, () => leave.abort()));
  const lock = await client.lock(key, ADVISORY);
  for (const options of [{ timeoutMs: 0 }, { timeoutMs: 20 }, { signal: AbortSignal.abort() }]) {
    await assert.rejects(client.lock(key, { ...ADVISORY, ...options }));
  }
  await assert.rejects(client.lock("", ADVISORY));
  await fixture.revoke(key);
  await assert.rejects(lock.release());
  const job = fresh();
  for (const ran of [true, false]) assert.equal((await client.once(job, { slot: "v1" }, nothing)).ran, ran);
  await client.lockAll([fresh(), fresh()], ADVISORY, nothing);

  assert.equal(values("wait", "outcome").join(), "granted,busy,busy,canceled,error,granted,done,granted,granted");
  assert.deepEqual(values("wait", "holder.epoch").slice(0, 3), [undefined, Number(lock.epoch), Number(lock.epoch)]);
  assert.equal(values("hold", "outcome").join(), "lost,released,released,released");
  assert.equal(values("hold", "kind").join(), "lock,job,lock,lock");
  const failed = [...of("wait"), ...of("hold")].filter(({ status }) => status.code === SpanStatusCode.ERROR);
  assert.deepEqual(failed.map(({ attributes }) => attributes["palisade.outcome"]), ["error", "lost"]);
});

test("every waiter names the first holder that it has met, also in the client's own queue", CLUSTER, async (t) => {
  const [{ values, spans }, ours] = [observe(t), clientOf(t, { owner: "ours" })];
  for (const [owner, holder] of Object.entries({ ours, theirs: clientOf(t, { owner: "theirs" }) })) {
    const key = fresh();
    const lock = await holder.lock(key, ADVISORY);
    spans.length = 0;
    // The first callers come before the cluster has named the holder, and the others afterwards.
    const calls = times(5, () => ours.lock(key, ADVISORY, nothing));
    await untilWaiting(ours, key, 2);
    calls.push(...times(2, () => ours.lock(key, ADVISORY, nothing)));
    await Promise.all([lock.release(), ...calls]);
    assert.deepEqual(values("wait", "holder.fence"), times(7, () => values("hold", "fence")[0]));
    assert.deepEqual(values("wait", "holder.owner"), times(7, () => owner));
  }
});

test("a shared holder and a pool's holder have no fence to name", CLUSTER, async (t) => {
  const [{ values }, client] = [observe(t), clientOf(t)];
  for (const [held, asked] of [[{ shared: true }, {}], [{ of: 1 }, { of: 1 }]]) {
    const key = fresh();
    const lock = await client.lock(key, { ...ADVISORY, ...held });
    const waiter = client.lock(key, { ...ADVISORY, ...asked }, nothing);
    await untilWaiting(client, key, 1);
    await Promise.all([lock.release(), waiter]);
    const named = ["key", "holder.epoch", "holder.fence"].map((name) => values("wait", name).at(-1));
    assert.deepEqual(named, [key, Number(lock.epoch), undefined]);
  }
});

test("a caller whose predecessors have left does not name itself", async (t) => {
  const [{ values }, client, stop] = [observe(t), clientOf(t, (await mock(t)).url), new AbortController()];
  await client.lock("other", ADVISORY);
  const calls = times(2, () => client.lock("k", { ...ADVISORY, signal: stop.signal }).catch(nothing));
  const last = client.lock("k", ADVISORY);
  stop.abort();
  await Promise.all([...calls, last]);
  assert.deepEqual(values("wait", "holder.epoch"), times(4, silent));
});

test("histograms need no sampled span, and only a sampled span changes the request", async (t) => {
  for (const sampler of [undefined, new AlwaysOffSampler()]) {
    await t.test(sampler ? "not sampled" : "sampled", async (t) => {
      const [{ histograms }, proxy] = [observe(t, sampler), await mock(t)];
      await clientOf(t, proxy.url).lock("k", ADVISORY, nothing);
      assert.equal(proxy.bodies("locks/acquire")[0].wait_ms, sampler ? 1000 : 1);
      const seen = (await histograms()).map(({ descriptor: { name, unit }, dataPoints: [{ attributes, value }] }) =>
        [name, unit, ...Object.values(attributes), value.count, value.buckets.boundaries.at(-1)].join(),
      );
      assert.deepEqual(seen, [
        "palisade.wait.duration,s,lock,granted,1,1800",
        "palisade.hold.duration,s,lock,released,1,1800",
      ]);
    });
  }
});

test("a hold whose lease runs out is lost, and is measured in seconds", SUSPENDS, async (t) => {
  const [{ values, histograms }, proxy] = [observe(t), await mock(t)];
  const lock = await clientOf(t, { url: proxy.url, logger: recorder() }).lock("k", ADVISORY);
  suspend(1000);
  await assert.rejects(lock.release(), { reason: "deadline_passed" });
  assert.deepEqual(values("hold", "outcome"), ["lost"]);
  assert.equal(Math.round((await histograms())[1].dataPoints[0].value.sum / 1000), 1);
});

test("a job that does not start ends its wait", async (t) => {
  const ends = {
    busy: () => ({ status: 409, code: "held" }),
    error: ({ ticket }) => ({ state: "given_up", ticket }),
    canceled: () => stop.abort(),
  };
  const [{ values }, stop] = [observe(t), new AbortController()];
  const client = clientOf(t, (await mock(t, { "jobs/once": (body) => ends[body.key](body) })).url);
  for (const key in ends) await assert.rejects(client.once(key, { slot: "s", signal: stop.signal }, assert.fail));
  assert.deepEqual([values("wait", "outcome"), values("hold", "outcome")], [Object.keys(ends), []]);
});

test("a provider that throws breaks no lock", async (t) => {
  const client = clientOf(t, (await mock(t)).url);
  const [tracer, meter] = [{ startSpan: assert.fail }, { createHistogram: assert.fail }];
  const span = (isRecording) => ({ isRecording, setAttributes: assert.fail, end: assert.fail });
  const tracers = [tracer, ...[assert.fail, () => true].map((it) => ({ startSpan: () => span(it) }))];
  for (const getTracer of [assert.fail, ...tracers.map((it) => () => it)]) {
    trace.setGlobalTracerProvider({ getTracer });
    metrics.setGlobalMeterProvider({ getMeter: () => meter });
    assert.equal(await client.lock("k", ADVISORY, ({ fence }) => fence), "k@1/1");
    for (const api of [trace, metrics]) api.disable();
  }
});

test("the client's requests make no spans, and its background has no caller's context", async (t) => {
  const [{ spans }, storage, contexts] = [observe(t), new AsyncLocalStorage(), new Set()];
  const instrumentation = new HttpInstrumentation({ disableIncomingRequestInstrumentation: true });
  t.after(() => ((http.request = request), instrumentation.disable()));
  instrumentation.setTracerProvider(trace.getTracerProvider());
  const http = createRequire(import.meta.url)("node:http");
  const { request } = http;
  http.request = (...given) => (contexts.add(storage.getStore()), request(...given));
  const note = () => contexts.add(storage.getStore());
  const acquire = (body) => (body.key === "busy" ? queued(body) : granted(body));
  let renewals = 0;
  const renew = () => (++renewals === 1 ? { status: 503, code: "unavailable" } : { lost_tickets: [1] });
  const proxy = await mock(t, { "locks/acquire": acquire, wait: silent, "sessions/renew": renew });
  const logger = { debug: note, info: note, warn: note, error: note };
  const client = clientOf(t, { url: proxy.url, ttlMs: 6000, logger });
  await storage.run("request", () => inRequest(async () => {
    const lock = await client.lock("k", ADVISORY);
    lock.signal.addEventListener("abort", note);
    await client.register("r", "");
    client.lock("busy", ADVISORY).catch(nothing);
    await lock.ended();
    assert.equal(storage.getStore(), "request");
  }));
  assert.deepEqual([...contexts], [undefined]);
  assert.deepEqual(spans.filter(({ name }) => !name.startsWith("palisade.")), []);
  // The instrumentation is at work.
  const headers = { "palisade-request": "0" };
  http.request(`${proxy.url}/v1/other`, { headers }, (response) => response.resume()).end();
  await until(() => spans.some(({ name }) => name === "GET"));
});
