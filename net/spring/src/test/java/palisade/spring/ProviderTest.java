package palisade.spring;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.stream.IntStream;
import java.util.stream.Stream;
import net.javacrumbs.shedlock.core.ClockProvider;
import net.javacrumbs.shedlock.support.LockException;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;

/** ShedLock's contract, also under faults. */
final class ProviderTest extends NodeTest {
    private static final Duration MINUTE = Duration.ofMinutes(1);
    private static final Duration TICK = Duration.ofMillis(1);

    private Relay relay;
    private PalisadeLockProvider first;
    private PalisadeLockProvider second;

    @BeforeEach
    void startTwoInstances() throws IOException {
        pass(Duration.ZERO);
        relay = closing(new Relay());
        first = provider(closing(relay.builder().build()));
        second = provider(client);
    }

    private void assertHeldForExactly(Duration time) {
        pass(time.minus(TICK));
        assertTrue(second.lock(job()).isEmpty());
        pass(TICK);
        second.lock(job()).orElseThrow().unlock();
    }

    @Test
    void aLockExcludesEvenItsOwnThreadAndIsFreeImmediatelyAfterTheUnlock() throws Exception {
        var lock = first.lock(job()).orElseThrow();
        assertTrue(first.lock(job()).isEmpty());
        assertTrue(second.lock(job()).isEmpty());
        second.lock(job("other\n".repeat(200), HOUR, Duration.ZERO)).orElseThrow().unlock();
        closing(new PalisadeLockProvider(client, prefix + "other/")).lock(job()).orElseThrow().unlock();
        lock.unlock();
        assertThrows(IllegalStateException.class, lock::unlock);
        second.lock(job()).orElseThrow().unlock();
    }

    @Test
    void aLockExpiresAfterItsMaximum() {
        for (var maximum : List.of(Duration.ofMillis(2), Duration.ofMillis(50), HOUR)) {
            first.lock(job("job", maximum, Duration.ZERO)).orElseThrow();
            assertHeldForExactly(maximum);
        }
    }

    @Test
    void contendersLoseNoUpdate() throws Exception {
        client.set(prefix + "count", "0");
        var workers = Stream.of(first, first, second, second).map(provider -> aside(() -> {
            for (int done = 0; done < 10;) {
                var lock = provider.lock(job());
                if (lock.isPresent()) {
                    int count = Integer.parseInt(client.get(prefix + "count").orElseThrow().value());
                    client.set(prefix + "count", String.valueOf(count + 1));
                    lock.get().unlock();
                    done++;
                }
            }
            return null;
        })).toList();
        for (var worker : workers) {
            worker.get();
        }
        assertEquals("40", client.get(prefix + "count").orElseThrow().value());
    }

    @Test
    void anOverdueUnlockLeavesTheSuccessorsLock() {
        for (var minimum : List.of(Duration.ZERO, MINUTE)) {
            var overdue = first.lock(job("job", MINUTE, minimum)).orElseThrow();
            pass(MINUTE);
            first.lock(job()).orElseThrow();
            overdue.unlock();
            assertHeldForExactly(HOUR);
        }
    }

    @Test
    void theMinimumHoldOutlivesTheUnlockAndTheProcess() {
        try (var own = cluster.client(); var provider = provider(own)) {
            provider.lock(job("job", HOUR, MINUTE)).orElseThrow().unlock();
        }
        assertHeldForExactly(MINUTE);
    }

    @Test
    void anExtensionFromAnyThreadRestartsBothDurationsAndEndsTheOldHandle() throws Exception {
        var lock = first.lock(job()).orElseThrow();
        pass(MINUTE);
        aside(() -> lock.extend(HOUR, Duration.ZERO)).get().orElseThrow();
        assertThrows(IllegalStateException.class, lock::unlock);
        assertThrows(IllegalStateException.class, () -> lock.extend(HOUR, MINUTE));
        assertHeldForExactly(HOUR);

        var next = first.lock(job()).orElseThrow();
        pass(MINUTE);
        next.extend(HOUR, MINUTE).orElseThrow().unlock();
        assertHeldForExactly(MINUTE);
    }

    @Test
    void anExpiredLockCannotBeExtended() {
        var replaced = first.lock(job()).orElseThrow();
        pass(HOUR);
        var expired = first.lock(job()).orElseThrow();
        assertTrue(replaced.extend(HOUR, MINUTE).isEmpty());
        pass(HOUR);
        assertTrue(expired.extend(HOUR, MINUTE).isEmpty());
        assertEquals(2, warningsWith("cannot extend"));
    }

    @Test
    void anInterruptedThreadUnlocksAndStaysInterrupted() {
        Thread.currentThread().interrupt();
        first.lock(job()).orElseThrow().extend(HOUR, Duration.ZERO).orElseThrow().unlock();
        assertTrue(Thread.interrupted());
        assertTrue(second.lock(job()).isPresent());
    }

    @Test
    void aFailedUnlockIsFinishedInTheBackground() throws Exception {
        var lock = first.lock(job()).orElseThrow();
        relay.interruptAt("/keys/get");
        lock.unlock();
        assertTrue(Thread.interrupted());
        until(() -> second.lock(job()).isPresent());
    }

    @Test
    void aShutdownWaitsForARunningTaskAndNeverReleasesItsLock() throws Exception {
        var own = cluster.client();
        var provider = provider(own);
        var brief = provider.lock(job("brief", HOUR, Duration.ZERO)).orElseThrow();
        provider.lock(job()).orElseThrow();
        var shutdown = new Thread(() -> {
            provider.close();
            own.close();
        });
        shutdown.start();
        until(() -> shutdown.getState() == Thread.State.TIMED_WAITING);
        brief.unlock();
        shutdown.interrupt();
        shutdown.join();
        assertEquals(1, warningsWith("not released before the shutdown"));
        assertTrue(second.lock(job("brief", HOUR, Duration.ZERO)).isPresent());
        assertHeldForExactly(HOUR);
    }

    @Test
    void aPauseWhileLockingDoesNotGrantAnExpiredLock() {
        var stale = job();
        pass(HOUR);
        first.lock(stale).orElseThrow();
        assertHeldForExactly(HOUR);

        relay.beforeResponseTo(Relay.WRITE, () -> pass(HOUR));
        first.lock(job()).orElseThrow();
        assertHeldForExactly(HOUR);

        relay.beforeResponseTo(Relay.WRITE, () -> {
            pass(HOUR);
            second.lock(job()).orElseThrow();
        });
        assertTrue(first.lock(job()).isEmpty());
    }

    @Test
    void aMaximumThatIsShorterThanAWriteCausesAWarning() {
        first.lock(job("job", Duration.ZERO, Duration.ZERO)).orElseThrow();
        assertEquals(1, warningsWith("expired before its task could start"));
    }

    @Test
    void aDelayedCallerDoesNotRepeatARunThatEndedMeanwhile() {
        relay.beforeResponseTo("/keys/get", () -> {
            var lock = second.lock(job("job", HOUR, TICK)).orElseThrow();
            pass(Duration.ofSeconds(5));
            lock.unlock();
            second.sweep();
        });
        assertTrue(first.lock(job("job", HOUR, TICK)).isEmpty());
    }

    @Test
    void aStallOfAllInstancesDoesNotRepeatAJobWithoutAMinimum() throws Exception {
        var otherRelay = closing(new Relay());
        var other = provider(closing(otherRelay.builder().build()));
        otherRelay.beforeResponseTo("/keys/get", () -> pass(Duration.ofSeconds(1)));
        relay.beforeResponseTo("/keys/get", () -> other.lock(job()).orElseThrow().unlock());
        assertTrue(first.lock(job()).isEmpty());
        assertTrue(first.lock(job()).isPresent());
    }

    @Test
    void theLoserOfARaceDoesNotRepeatAJobWithoutAMinimum() {
        relay.beforeResponseTo("/keys/get",
                () -> relay.beforeResponseTo(Relay.WRITE, second.lock(job()).orElseThrow()::unlock));
        assertTrue(first.lock(job()).isEmpty());
    }

    @Test
    void aSlowWriteIsNotRepeatedIfMostOfTheTimeRemains() {
        relay.beforeResponseTo(Relay.WRITE, () -> pass(MINUTE));
        first.lock(job()).orElseThrow();
        assertHeldForExactly(HOUR.minus(MINUTE));
    }

    @Test
    void aSweepDoesNotNeedARoundTripForEachKey() throws Exception {
        for (int order = 0; order < 100; order++) {
            client.set(prefix + "job/" + order, "2000-01-01T00:00:00Z token");
        }
        var roundTrips = new AtomicInteger();
        relay.responds = request -> {
            roundTrips.addAndGet(request.contains(Relay.WRITE) ? 1 : 0);
            return true;
        };
        first.sweep();
        assertEquals(List.of(), client.list(prefix));
        assertTrue(roundTrips.get() < 100);
    }

    @Test
    void anUnconfirmedWriteCountsIfItsTokenIsReadBack() {
        relay.responds = request -> !request.contains(Relay.WRITE);
        first.lock(job()).orElseThrow();
        assertHeldForExactly(HOUR);
    }

    @Test
    void aLockThatWasWrittenButNotReturnedIsReleased() throws Exception {
        relay.interruptAt(Relay.WRITE);
        assertThrows(LockException.class, () -> first.lock(job()));
        assertTrue(Thread.interrupted());
        until(() -> second.lock(job()).isPresent());
    }

    @Test
    void aRunningTaskKeepsItsLockThroughAnOutageLongerThanTheTtl() throws Exception {
        var own = closing(relay.builder().ttl(Duration.ofSeconds(2)).build());
        var lock = provider(own).lock(job()).orElseThrow();
        own.register(prefix + "alive", "");
        relay.isDown = true;
        until(() -> client.get(prefix + "alive").isEmpty());
        assertTrue(second.lock(job()).isEmpty());
        relay.isDown = false;
        lock.unlock();
        assertTrue(second.lock(job()).isPresent());
    }

    @Test
    void aNewInstanceDeletesOnlyExpiredLocks() throws Exception {
        client.set(prefix + "job/foreign", "not a lock");
        first.lock(job("order/1", MINUTE, MINUTE)).orElseThrow().unlock();
        first.lock(job("order/2", MINUTE, MINUTE)).orElseThrow();
        first.lock(job("job", Duration.ofDays(41).plus(HOUR), Duration.ZERO)).orElseThrow();
        pass(Duration.ofDays(41));
        assertThrows(LockException.class, () -> second.lock(job("foreign", HOUR, MINUTE)));
        until(() -> client.list(prefix + "job/order/").isEmpty());
        assertEquals(2, client.list(prefix).size());
    }

    @Test
    void aMonthlyJobNeedsNeitherANewKeyNorALongerValue() throws Exception {
        pass(Duration.ofSeconds(1).minusNanos(ClockProvider.now().getNano()));
        first.lock(job()).orElseThrow().unlock();
        pass(Duration.ofDays(31).plus(TICK));
        first.sweep();
        int length = client.get(prefix + "job/job").orElseThrow().value().length();
        first.lock(job()).orElseThrow();
        assertEquals(length, client.get(prefix + "job/job").orElseThrow().value().length());
    }

    @Test
    void aNameForEachOrderDoesNotFillTheCluster() throws Exception {
        var workers = IntStream.range(0, 50).mapToObj(worker -> aside(() -> {
            for (int order = worker; order < JobStore.KEPT_MAX; order += 50) {
                second.lock(job("order/" + order, HOUR, Duration.ZERO)).orElseThrow().unlock();
            }
            return null;
        })).toList();
        for (var worker : workers) {
            worker.get();
        }
        second.lock(job("further", HOUR, Duration.ZERO)).orElseThrow().unlock();
        assertTrue(client.get(prefix + "job/further").isEmpty());
        second.lock(job("newest", HOUR, MINUTE)).orElseThrow().unlock();
        pass(HOUR);
        second.sweep();
        assertEquals(JobStore.KEPT_MAX, client.list(prefix).size());
        assertTrue(client.get(prefix + "job/newest").isPresent());
    }

    @Test
    void anExtensionIsRetriedUntilItsDeadlineAndALockOnlyBrieflyInAKnownOutage() throws Exception {
        var lasting = first.lock(job()).orElseThrow();
        var expired = first.lock(job("brief", MINUTE, Duration.ZERO)).orElseThrow();
        pass(MINUTE);
        relay.isDown = true;
        var extension = aside(() -> lasting.extend(HOUR, Duration.ZERO));
        var skipped = aside(() -> assertThrows(LockException.class, () -> first.lock(job())));
        assertThrows(LockException.class, () -> expired.extend(HOUR, Duration.ZERO));
        assertEquals(1, warningsWith("cannot extend"));
        skipped.get();
        assertTrue(assertThrows(LockException.class, () -> first.lock(job())).getMessage().contains("within 1 s"));
        relay.isDown = false;
        extension.get().orElseThrow();
        assertHeldForExactly(HOUR);
    }
}
