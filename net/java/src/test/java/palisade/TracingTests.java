package palisade;

import static palisade.Suite.check;
import static palisade.Suite.client;
import static palisade.Suite.equal;
import static palisade.Suite.fails;
import static palisade.Suite.has;
import static palisade.Suite.lose;
import static palisade.Suite.until;

import io.opentelemetry.api.GlobalOpenTelemetry;
import io.opentelemetry.api.OpenTelemetry;
import io.opentelemetry.api.common.Attributes;
import io.opentelemetry.api.trace.Span;
import io.opentelemetry.sdk.OpenTelemetrySdk;
import io.opentelemetry.sdk.metrics.SdkMeterProvider;
import io.opentelemetry.sdk.testing.exporter.InMemoryMetricReader;
import io.opentelemetry.sdk.testing.exporter.InMemorySpanExporter;
import io.opentelemetry.sdk.trace.SdkTracerProvider;
import io.opentelemetry.sdk.trace.data.SpanData;
import io.opentelemetry.sdk.trace.data.StatusData;
import io.opentelemetry.sdk.trace.export.SimpleSpanProcessor;
import io.opentelemetry.sdk.trace.samplers.Sampler;
import java.lang.reflect.Proxy;
import java.time.Duration;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.stream.Stream;
import palisade.Suite.Aside;

/** The spans and histograms, as OpenTelemetry's real SDK exports them. */
final class TracingTests {
    private static final LockOptions ADVISORY = LockOptions.advisory();
    private static final String WAIT = "palisade.wait";
    private static final String HOLD = "palisade.hold";

    private final String key = Suite.prefix() + "zürich";
    private final InMemorySpanExporter spans = InMemorySpanExporter.create();
    /** Of the latest SDK. */
    private InMemoryMetricReader metrics;
    private final OpenTelemetry sdk = sdk(Sampler.alwaysOn());

    private OpenTelemetry sdk(Sampler sampler) {
        metrics = InMemoryMetricReader.create();
        return OpenTelemetrySdk.builder().setTracerProvider(SdkTracerProvider.builder().setSampler(sampler)
                        .addSpanProcessor(SimpleSpanProcessor.create(spans)).build())
                .setMeterProvider(SdkMeterProvider.builder().registerMetricReader(metrics).build()).build();
    }

    private static Client traced(OpenTelemetry instance) {
        Suite.need("PALISADE_URL");
        return Client.builder().owner("traced").telemetry(Telemetry.of(instance)).build();
    }

    private List<SpanData> named(String name) {
        return spans.getFinishedSpanItems().stream().filter(span -> span.getName().equals(name)).toList();
    }

    /** One attribute of each span with this name. */
    private List<String> values(String name, String attribute) {
        return named(name).stream().map(span -> span.getAttributes().asMap().entrySet().stream()
                .filter(entry -> entry.getKey().getKey().equals("palisade." + attribute))
                .map(entry -> entry.getValue().toString()).findAny().orElse("")).toList();
    }

    private static String fenceOf(Grant grant) {
        return grant.key() + "@" + grant.epoch() + "/" + grant.barrier();
    }

    @SuppressWarnings("try")
    void aWaitAndAHoldAreChildrenOfTheCallersSpan() throws Exception {
        var request = sdk.getTracer("test").spanBuilder("request").startSpan();
        try (var client = traced(sdk); var scope = request.makeCurrent()) {
            var lock = client.withLock(key, ADVISORY, outer -> {
                client.lock(key, ADVISORY.reentrant()).close();
                equal(Span.current(), request);
                return outer;
            });
            client.campaign(key + "/election", "me").close();
            equal(spans.getFinishedSpanItems().stream().map(span -> span.getName() + " " + span.getParentSpanId()
                    + " " + span.getInstrumentationScopeInfo().getName()).toList(), Stream.of(WAIT, HOLD)
                    .map(name -> name + " " + request.getSpanContext().getSpanId() + " palisade").toList());
            equal(named(WAIT).getFirst().getAttributes().asMap(), Attributes.builder().put("palisade.key", key)
                    .put("palisade.kind", "lock").put("palisade.outcome", "granted").build().asMap());
            equal(named(HOLD).getFirst().getAttributes().asMap(), Attributes.builder().put("palisade.key", key)
                    .put("palisade.kind", "lock").put("palisade.outcome", "released")
                    .put("palisade.epoch", lock.epoch()).put("palisade.fence", fenceOf(lock)).build().asMap());
        }
    }

    void everyWaiterNamesTheFirstHolderThatItMet() throws Exception {
        try (var client = traced(sdk); var other = client()) {
            for (var holder : List.of(other, client)) {
                var lock = holder.lock(key, ADVISORY);
                spans.reset();
                var waiters = Stream.generate(() -> new Aside<>(() -> client.withLock(key, ADVISORY, held -> 0)))
                        .limit(6).toList();
                until(() -> waiters.stream().allMatch(waiter -> Stream.of(waiter.thread.getStackTrace())
                        .anyMatch(at -> at.getMethodName().matches("await(Turn|Grant)"))));
                check(client.tryLock(key, ADVISORY).isEmpty(), "the key is held");
                lock.close();
                for (var waiter : waiters) {
                    waiter.get();
                }
                equal(values(WAIT, "holder.fence"), Collections.nCopies(7, fenceOf(lock)));
                equal(values(WAIT, "holder.epoch"), Collections.nCopies(7, "" + lock.epoch()));
                equal(values(WAIT, "holder.owner"), Collections.nCopies(7, holder.sessions.owner));
            }
        }
    }

    void aSharedHolderOrAPoolHasNoFenceToName() throws Exception {
        try (var client = traced(sdk); var reader = client.lock(key, ADVISORY.shared());
                var place = client.lock(key + "/pool", ADVISORY.poolOf(1))) {
            check(client.tryLock(key, ADVISORY).isEmpty(), "the key is held");
            check(client.tryLock(place.key(), ADVISORY.poolOf(1)).isEmpty(), "the pool is full");
            equal(values(WAIT, "holder.fence"), Collections.nCopies(4, ""));
            equal(values(WAIT, "holder.epoch"), List.of("", "", "" + reader.epoch(), "" + place.epoch()));
        }
        has(values(HOLD, "fence"), key + "/pool#0@");
    }

    void eachEndOfAWaitOrAHoldHasItsOutcome() throws Exception {
        try (var client = traced(sdk); var other = client()) {
            client.lockAll(List.of(key + 1, key + 2), ADVISORY).close();
            var job = Job.of(key + "/job", "v1");
            check(client.once(job, run -> { }) && !client.once(job, run -> { }), "the job runs once");
            fails(RefusedException.class, () -> client.lock(key + "/job", ADVISORY));
            var lock = client.lock(key, ADVISORY);
            fails(BusyException.class, () -> client.lock(key, ADVISORY.timeout(Duration.ofMillis(1))));
            until(() -> other.describe(key).waiting() == 0);
            var waiter = new Aside<>(() -> client.lock(key, ADVISORY));
            until(() -> other.describe(key).waiting() == 1);
            waiter.thread.interrupt();
            waiter.fails(InterruptedException.class);
            lose(lock);
            until(() -> named(HOLD).size() == 4);
            fails(LostException.class, lock::close);
        }
        equal(String.join(" ", values(WAIT, "outcome")), "granted granted granted done error granted busy canceled");
        equal(String.join(" ", values(HOLD, "outcome")), "released released released lost");
        equal(String.join(" ", values(HOLD, "kind")), "lock lock job lock");
        equal(spans.getFinishedSpanItems().stream().filter(span -> span.getStatus().equals(StatusData.error()))
                .toList(), List.of(named(WAIT).get(4), named(HOLD).get(3)));
    }

    void workThatEndsAfterTheSignalOfACloseHasLostItsHold() throws Exception {
        Suite.need("PALISADE_URL");
        var client = Client.builder().closeGrace(Duration.ZERO).telemetry(Telemetry.of(sdk)).build();
        fails(LostException.class, () -> client.withLock(key, ADVISORY, lock -> {
            client.close();
            return null;
        }));
        equal(values(HOLD, "outcome"), List.of("lost"));
    }

    void theHistogramsCountUnsampledCallsAndHaveNoKeys() throws Exception {
        try (var client = traced(sdk(Sampler.alwaysOff()))) {
            client.lock(key, ADVISORY).close();
        }
        equal(spans.getFinishedSpanItems(), List.of());
        for (var expected : Map.of(WAIT, "granted", HOLD, "released").entrySet()) {
            var metric = metrics.collectAllMetrics().stream()
                    .filter(it -> it.getName().equals(expected.getKey() + ".duration")).findAny().orElseThrow();
            var point = metric.getHistogramData().getPoints().iterator().next();
            equal(metric.getUnit() + " " + point.getCount() + " " + point.getBoundaries().getLast(), "s 1 1800.0");
            equal(point.getAttributes(), Attributes.builder().put("palisade.kind", "lock")
                    .put("palisade.outcome", expected.getValue()).build());
        }
    }

    void onlyARecordedWaitShortensTheFirstRequest() throws Exception {
        for (var sampler : Map.of(Sampler.alwaysOn(), 1L, Sampler.alwaysOff(), 1000L).entrySet()) {
            try (var proxy = new FakeProxy().script(Request.ACQUIRE, FakeProxy.GRANTED);
                    var client = proxy.builder().telemetry(Telemetry.of(sdk(sampler.getKey()))).build()) {
                client.lock("k", ADVISORY).close();
                equal(proxy.sent(Request.ACQUIRE, "wait_ms"), List.of(sampler.getValue()));
            }
        }
    }

    void aGlobalInstanceThatIsSetLaterIsUsed() throws Exception {
        try (var client = client()) {
            client.lock(key, ADVISORY).close();
            GlobalOpenTelemetry.set(sdk);
            client.lock(key, ADVISORY).close();
            equal(values(HOLD, "outcome"), List.of("released"));
        } finally {
            GlobalOpenTelemetry.resetForTest();
        }
    }

    void aTracerThatThrowsBreaksNoLock() throws Exception {
        var broken = (OpenTelemetry) Proxy.newProxyInstance(getClass().getClassLoader(),
                new Class<?>[] {OpenTelemetry.class}, (proxy, method, arguments) -> {
                    throw new AssertionError("broken");
                });
        try (var client = traced(broken)) {
            equal(client.withLock(key, ADVISORY, lock -> client.isLocked(key)), true);
            check(!client.isLocked(key), "the lock was not released");
        }
    }

    void aTracerNeverRunsUnderTheClientsLock() throws Exception {
        var client = new CompletableFuture<Client>();
        var calls = new CopyOnWriteArrayList<Boolean>();
        var probing = (OpenTelemetry) Proxy.newProxyInstance(getClass().getClassLoader(),
                new Class<?>[] {OpenTelemetry.class}, (proxy, method, arguments) -> {
                    calls.add(new Aside<>(() -> client.get().isLocked(key)).get());
                    return method.invoke(sdk, arguments);
                });
        try (var probed = traced(probing)) {
            client.complete(probed);
            probed.lockAll(List.of(key, key + 2), ADVISORY).close();
            check(named(HOLD).size() == 2 && calls.size() >= 4, "the tracer has not run");
        }
    }
}
