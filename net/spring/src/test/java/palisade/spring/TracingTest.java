package palisade.spring;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.opentelemetry.api.OpenTelemetry;
import io.opentelemetry.api.common.AttributeKey;
import io.opentelemetry.sdk.OpenTelemetrySdk;
import io.opentelemetry.sdk.testing.exporter.InMemorySpanExporter;
import io.opentelemetry.sdk.trace.SdkTracerProvider;
import io.opentelemetry.sdk.trace.export.SimpleSpanProcessor;
import java.time.Duration;
import java.util.Collections;
import java.util.List;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.FutureTask;
import java.util.concurrent.locks.LockSupport;
import java.util.stream.Stream;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.springframework.context.annotation.AnnotationConfigApplicationContext;

/** The adapter reports to the application's OpenTelemetry bean. */
final class TracingTest extends NodeTest {
    private final InMemorySpanExporter spans = InMemorySpanExporter.create();
    private final AnnotationConfigApplicationContext application = application(properties());

    @BeforeEach
    void start() {
        application.registerBean(OpenTelemetry.class, () -> OpenTelemetrySdk.builder().setTracerProvider(
                SdkTracerProvider.builder().addSpanProcessor(SimpleSpanProcessor.create(spans)).build()).build());
        application.refresh();
    }

    private List<String> values(String span, String key, String attribute) {
        return spans.getFinishedSpanItems().stream().filter(it -> it.getName().equals("palisade." + span)
                        && key.equals(it.getAttributes().get(AttributeKey.stringKey("palisade.key"))))
                .map(it -> it.getAttributes().get(AttributeKey.stringKey("palisade." + attribute))).toList();
    }

    @Test
    void callersThatQueueInTheRegistryNameTheirHolder() throws Exception {
        var locks = application.getBean(PalisadeLockRegistry.class);
        for (var holder : List.of(locks.obtain("a"), registry().obtain("a"))) {
            holder.lock();
            String fence = holder.grant().key() + "@" + holder.grant().epoch() + "/" + holder.grant().barrier();
            spans.reset();
            var threads = new CopyOnWriteArrayList<Thread>();
            var waiters = Stream.generate(() -> aside(() -> {
                threads.add(Thread.currentThread());
                return locks.executeLocked("a", () -> true);
            })).limit(4).toList();
            until(() -> client.describe(lockKey("a")).waiting()
                    + threads.stream().map(LockSupport::getBlocker).filter(LocalLock.class::isInstance).count() == 4);
            assertFalse(isFree(locks.obtain("a")));
            holder.unlock();
            for (var waiter : waiters) {
                assertTrue(waiter.get());
            }
            assertEquals(List.of("busy", "granted", "granted", "granted", "granted"),
                    values("wait", lockKey("a"), "outcome"));
            assertEquals(Collections.nCopies(4, fence), values("wait", lockKey("a"), "holder.fence").subList(1, 5));
        }
    }

    @Test
    void aScheduledJobHasAWaitAndAHold() {
        var provider = application.getBean(PalisadeLockProvider.class);
        var lock = provider.lock(job()).orElseThrow();
        assertTrue(provider.lock(job()).isEmpty());
        lock.extend(HOUR, Duration.ZERO).orElseThrow().unlock();
        assertEquals(List.of("granted", "busy"), values("wait", prefix + "job/job", "outcome"));
        assertEquals(List.of("released"), values("hold", prefix + "job/job", "outcome"));
    }

    @Test
    void anElectionHasNoSpans() throws Exception {
        var initiator = new PalisadeLeaderInitiator(application.getBean(PalisadeLockRegistry.class));
        initiator.start();
        until(initiator.getContext()::isLeader);
        initiator.stop();
        assertEquals(List.of(), spans.getFinishedSpanItems());
    }

    @Test
    void theAdaptersThreadsInheritNothingFromARequest() throws Exception {
        var request = new InheritableThreadLocal<String>();
        request.set("a request");
        var inherited = new FutureTask<>(request::get);
        Threads.daemon("test", inherited).start();
        assertNull(inherited.get());
    }
}
