package palisade.spring;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertNotEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.nio.file.Path;
import java.time.Duration;
import java.util.Arrays;
import java.util.ConcurrentModificationException;
import java.util.List;
import java.util.UUID;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import java.util.concurrent.locks.Lock;
import java.util.stream.IntStream;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.function.Executable;
import org.springframework.dao.CannotAcquireLockException;
import org.springframework.integration.jdbc.lock.JdbcLockRegistry;
import org.springframework.integration.support.locks.RenewableLockRegistry;
import palisade.LostException;
import reactor.core.publisher.Mono;

final class RegistryTest extends NodeTest {
    private static final Duration TICK = Duration.ofMillis(1);

    private final PalisadeLockRegistry first = registry();
    private final PalisadeLockRegistry second = registry();

    @Test
    void aHeldLockSurvivesAnyNumberOfOtherKeysAndAnExpiryOfUnusedLocks() throws Exception {
        first.obtain("held").lock();
        String fence = first.obtain("held").fence();
        IntStream.range(0, 110_000).forEach(first::obtain);
        first.expireUnusedOlderThan(0);
        assertFalse(isFree(first.obtain("held")));
        assertEquals(fence, first.executeLocked("held", () -> first.obtain("held").fence()));
        assertFalse(isFree(second.obtain("held")));
        assertEquals(first.obtain("held"), first.obtain("held"));
        first.obtain("held").unlock();
        assertNotEquals(fence, second.executeLocked("held", HOUR, () -> second.obtain("held").fence()));
    }

    @Test
    void unrelatedKeysNeverBlockEachOtherEvenBeyondTheLimitOfOneClient() throws Exception {
        var allHeld = new CountDownLatch(50);
        var workers = IntStream.range(0, 50).mapToObj(worker -> aside(() -> {
            var locks = IntStream.range(0, 102).mapToObj(order -> first.obtain(worker + "/" + order)).toList();
            try {
                for (var lock : locks) {
                    assertTrue(lock.tryLock(1, TimeUnit.MINUTES));
                }
            } finally {
                allHeld.countDown();
            }
            allHeld.await();
            locks.forEach(Lock::unlock);
            return null;
        })).toList();
        for (var worker : workers) {
            worker.get();
        }
        assertEquals(0, first.table.size());
        for (int worker = 0; worker < 50; worker++) {
            assertFalse(client.isLocked(lockKey(worker + "/101")));
        }
    }

    @Test
    void onlyTheLocksOfAThreadThatHasEndedAreReleased() throws Exception {
        first.obtain("alive").lock();
        aside(() -> {
            List.of("lost", "a", "a", "b").forEach(name -> first.obtain(name).lock());
            cluster.revoke(lockKey("lost"));
            return null;
        }).get();
        first.executeLocked("b", () -> { });
        second.executeLocked("a", () -> { });
        assertFalse(isFree(second.obtain("alive")));
        first.obtain("alive").unlock();
        until(() -> first.table.size() == 0);
        assertEquals(3, warningsWith("its thread has ended"));
    }

    @Test
    void aFailedAttemptLeavesNothingBehind() throws Exception {
        second.obtain("a").lock();
        var lock = first.obtain("a");
        assertFalse(lock.tryLock());
        assertFalse(lock.tryLock(Long.MIN_VALUE, TimeUnit.DAYS));
        assertThrows(TimeoutException.class, () -> first.executeLocked("a", Duration.ofMillis(10), () -> { }));
        assertThrows(IllegalMonitorStateException.class, lock::unlock);
        assertThrows(IllegalMonitorStateException.class, lock::fence);
        until(() -> client.describe(lockKey("a")).waiting() == 0);
        var waiter = aside(() -> lock.tryLock(Long.MAX_VALUE, TimeUnit.DAYS));
        until(() -> client.describe(lockKey("a")).waiting() == 1);
        waiter.cancel(true);
        until(() -> first.table.size() == 0);
        second.obtain("a").unlock();
    }

    @Test
    void anInterruptedThreadLocksAndUnlocks() throws Exception {
        var lock = first.obtain("a");
        Thread.currentThread().interrupt();
        lock.lock();
        lock.unlock();
        assertThrows(InterruptedException.class, lock::lockInterruptibly);
        assertTrue(isFree(second.obtain("a")));
    }

    @Test
    void aLostLockIsReportedAndStillExcludesThisProcess() throws Exception {
        var lock = first.obtain("a");
        lock.lock();
        lock.lock();
        first.renewLock("a");
        cluster.revoke(lockKey("a"));
        assertFalse(isFree(lock));
        assertThrows(LostException.class, lock::fence);
        assertThrows(IllegalStateException.class, () -> first.renewLock("a"));
        assertThrows(CannotAcquireLockException.class, lock::lock);
        lock.unlock();
        assertThrows(ConcurrentModificationException.class, lock::unlock);
        assertEquals(0, first.table.size());
        first.executeLocked("a", () -> lock.grant().check());
    }

    @Test
    void everyNameHasItsOwnLock() throws Exception {
        var keys = new Keys(prefix, "lock/");
        var names = List.<Object>of("", " ", "a#1", "{a}@1/1", "Aa", "BB", "\n", "\0", "\u202e", "\ud800", "\ud801",
                "?", "\ud83d\ude00", "\u00e9".repeat(230), "\u00e9".repeat(300), 7L, UUID.randomUUID(), Path.of("/a b"),
                keys.of("\n").substring(keys.prefix.length()));
        assertEquals(names.size(), names.stream().map(keys::of).distinct().count());
        for (var name : names) {
            assertFalse(first.executeLocked(name, () -> isFree(second.obtain(name.toString()))));
        }
        for (var name : Arrays.asList(null, new Object(), new byte[1])) {
            assertThrows(IllegalArgumentException.class, () -> first.obtain(name));
        }
        assertThrows(IllegalArgumentException.class, () -> new PalisadeLockRegistry(client, "\n"));
        var otherApplication = new PalisadeLockRegistry(client, prefix + "other/");
        assertTrue(first.executeLocked("a", () -> isFree(otherApplication.obtain("a"))));
    }

    @Test
    void aLockHasTheTypeAndMethodsOfThisVersionsJdbcLock() throws Exception {
        var type = JdbcLockRegistry.class.getMethod("obtain", Object.class).getReturnType();
        var lock = first.obtain("a");
        assertInstanceOf(type, lock);
        if (type != Lock.class) {
            type.getMethod("lock", Duration.class).invoke(lock, HOUR);
            assertEquals(true, type.getMethod("tryLock", Duration.class, Duration.class).invoke(lock, HOUR, HOUR));
            RenewableLockRegistry.class.getMethod("renewLock", Object.class, Duration.class).invoke(first, "a", HOUR);
            lock.unlock();
            lock.unlock();
        }
    }

    @Test
    void everyMethodWithATtlFreesTheLockOfALiveThread() throws Throwable {
        var lock = first.obtain("a");
        for (var take : List.<Executable>of(() -> lock.lock(TICK), () -> lock.tryLock(HOUR, TICK), () -> {
            lock.lock();
            first.renewLock("a", TICK);
        })) {
            take.execute();
            second.executeLocked("a", () -> assertThrows(LostException.class, lock::fence));
            assertThrows(IllegalStateException.class, () -> first.renewLock("a", HOUR));
            first.executeLocked("a", lock::fence);
            assertThrows(ConcurrentModificationException.class, lock::unlock);
            assertThrows(IllegalMonitorStateException.class, lock::unlock);
        }
        assertEquals(3, warningsWith("has expired"));
        assertThrows(IllegalArgumentException.class, () -> lock.lock(Duration.ZERO));
    }

    @Test
    void neitherTheEndOfItsThreadNorAReentryShortensALock() throws Exception {
        var ended = new Thread(() -> first.obtain("ended").lock(HOUR));
        ended.start();
        ended.join();
        first.obtain("endless").lock();
        first.obtain("long").lock(Duration.ofSeconds(Long.MAX_VALUE));
        List.of("endless", "long").forEach(name -> first.obtain(name).lock(TICK));
        aside(first.obtain("orphan")::tryLock).get();
        second.executeLocked("orphan", () -> { });
        for (String name : List.of("ended", "endless", "long")) {
            assertFalse(isFree(second.obtain(name)));
        }
        List.of("endless", "endless", "long", "long").forEach(name -> first.obtain(name).unlock());
    }

    @Test
    void aClientThatIsAddedInAnOutageWaitsLikeTheFirst() throws Exception {
        var relay = closing(new Relay());
        var registry = registry(relay.builder());
        registry.executeLocked("before", () -> { });
        relay.isDown = true;
        var waiters = IntStream.range(0, 510).mapToObj(order -> aside(() -> registry.executeLocked(order, () -> true)))
                .toList();
        until(() -> registry.table.size() == waiters.size());
        var lock = registry.obtain("a");
        assertThrows(CannotAcquireLockException.class, lock::tryLock);
        assertTrue(assertThrows(CannotAcquireLockException.class, lock::tryLock).getMessage().contains("within 1 s"));
        relay.isDown = false;
        for (var waiter : waiters) {
            assertTrue(waiter.get());
        }
    }

    @Test
    void aUuidInUpperCaseKeepsItsKeyAndCausesOneWarning() throws Exception {
        first.obtain(UUID.randomUUID().toString());
        assertEquals(0, warningsWith("UUID"));
        String name = "0F8FAD5B-D9CB-469F-A165-70867728950E";
        first.obtain(name);
        assertTrue(first.executeLocked(name, () -> client.isLocked(lockKey(name))));
        assertEquals(1, warningsWith("UUID"));
    }

    @Test
    void executeLockedKeepsTheLockForAFutureAndRefusesALazyResult() throws Exception {
        var registry = registry();
        var work = new CompletableFuture<String>();
        var result = registry.executeLocked("a", () -> work);
        assertFalse(registry.obtain("a").tryLock());
        work.complete("done");
        assertEquals("done", result.get());
        assertThrows(IllegalArgumentException.class, () -> registry.executeLocked("a", HOUR, () -> Mono.just("lazy")));
        assertTrue(isFree(registry.obtain("a")));
    }
}
