package palisade.spring;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.time.Duration;
import java.time.Instant;
import java.time.ZoneOffset;
import java.util.UUID;
import net.javacrumbs.shedlock.core.ClockProvider;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import palisade.Job;

/** ShedLock with the cluster's real clock. Here, {@link #pass} only makes the host's clock wrong. */
final class ClockTest extends NodeTest {
    private static final Duration YEAR = Duration.ofDays(365);

    private final String key = prefix + "job/job";
    private final PalisadeLockProvider first = closing(new PalisadeLockProvider(client, prefix));
    private final PalisadeLockProvider second = closing(new PalisadeLockProvider(closing(cluster.client()), prefix));

    @BeforeEach
    void stopTheHostsClock() {
        pass(Duration.ZERO);
    }

    @Test
    void aFastClockNeitherTakesNorSweepsALock() {
        var lock = first.lock(job()).orElseThrow();
        pass(YEAR);
        second.sweep();
        assertTrue(second.lock(job()).isEmpty());
        lock.extend(HOUR, Duration.ZERO).orElseThrow();
    }

    @Test
    void aSlowClockWritesAFullDeadline() {
        first.lock(job()).orElseThrow().unlock();
        pass(YEAR.negated());
        second.lock(job()).orElseThrow();
        pass(YEAR);
        assertTrue(first.lock(job()).isEmpty());
    }

    @Test
    void anUnlockByAFastClockFreesTheLock() {
        var lock = first.lock(job()).orElseThrow();
        pass(YEAR);
        lock.unlock();
        pass(YEAR.negated());
        second.lock(job()).orElseThrow().unlock();
    }

    @Test
    void aJumpOfTheClockDoesNotShortenTheMinimumHold() {
        var lock = first.lock(job("job", HOUR, HOUR)).orElseThrow();
        pass(YEAR);
        lock.unlock();
        assertTrue(second.lock(job()).isEmpty());
    }

    @Test
    void aLockExpiresWhileTheHostsClockStandsStill() throws Exception {
        first.lock(job("job", Duration.ofMillis(50), Duration.ZERO)).orElseThrow();
        until(() -> second.lock(job()).isPresent());
    }

    @Test
    void theOldestStartOfTheClockCounts() throws Exception {
        first.lock(job()).orElseThrow();
        client.once(Job.of(prefix + "job/palisade-clock", "from-9000000000000"), run -> { });
        assertTrue(second.lock(job()).isEmpty());
    }

    @Test
    void thePreviousVersionsValueIsReadAndWrittenByTheHostsClockAndKeepsItsLength() throws Exception {
        first.lock(job()).orElseThrow().unlock();
        pass(YEAR);
        var deadline = ClockProvider.now().plus(HOUR);
        String old = "%1$tFT%1$tT.%1$tNZ %2$s".formatted(deadline.atZone(ZoneOffset.UTC), UUID.randomUUID());
        client.set(key, old);
        assertTrue(first.lock(job()).isEmpty());
        pass(HOUR);
        first.lock(job()).orElseThrow();
        String value = client.get(key).orElseThrow().value();
        assertEquals(deadline.plus(HOUR), Instant.parse(value.split(" ")[0]));
        assertEquals(old.length(), value.length());
    }
}
