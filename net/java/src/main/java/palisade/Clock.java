package palisade;

import java.time.Duration;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.atomic.AtomicReference;

/**
 * Nanoseconds that continue while the machine sleeps. Java has no such clock, so this is the monotonic clock plus all
 * steps that the wall clock has made forwards. A correction of the wall clock can end a lease early, but never late.
 */
final class Clock {
    static final long MILLISECOND = 1_000_000;
    static final long SECOND = 1000 * MILLISECOND;
    static final long MINUTE = 60 * SECOND;
    static final long NEVER = Long.MAX_VALUE;
    /** Timers stall while the machine sleeps, so whoever waits for a lease reads the clock this often. */
    static final long GLANCE = 250 * MILLISECOND;

    private static final long NOISE = 10 * MILLISECOND;
    private static final Duration LONGEST = Duration.ofDays(36_500);
    private static final long STARTED = System.nanoTime();
    private static final Clock SYSTEM = new Clock();

    private final AtomicReference<Step> latest = new AtomicReference<>();

    /** When a step was seen, the wall clock minus the monotonic clock since then, and the sum of the forward steps. */
    private record Step(long seenAt, long skew, long sum) { }

    /** The present time, which is positive. */
    static long now() {
        while (true) {
            long before = System.nanoTime();
            long wall = System.currentTimeMillis() * MILLISECOND;
            long after = System.nanoTime();
            // A pause of the thread between the readings would look like a step.
            if (after - before < MILLISECOND) {
                return SYSTEM.read(after - STARTED + 1, wall);
            }
        }
    }

    long read(long monotonic, long wall) {
        long skew = wall - monotonic;
        while (true) {
            var step = latest.get();
            // A reading from before the latest step would look like a step back.
            if (step != null && (Math.abs(skew - step.skew) <= NOISE || monotonic < step.seenAt + MILLISECOND)) {
                return monotonic + step.sum;
            }
            long sum = step == null ? 0 : step.sum + Math.max(skew - step.skew, 0);
            latest.compareAndSet(step, new Step(monotonic, skew, sum));
        }
    }

    /** Whether this time has come. Most deadlines are {@link #NEVER}, which needs no reading of the clock. */
    static boolean hasReached(long time) {
        return time != NEVER && now() >= time;
    }

    /** The end of a span that begins now. A null span never ends. */
    static long after(Duration span) {
        return span == null || span.compareTo(LONGEST) > 0 ? NEVER : now() + span.toNanos();
    }

    /** The length of a span, limited so that sums of times cannot overflow. */
    static long nanos(Duration span) {
        return (span.compareTo(LONGEST) > 0 ? LONGEST : span).toNanos();
    }

    /** The pause after so many earlier rounds of failures: at most a second, with jitter. */
    static long backoff(int round) {
        long most = Math.min((25 * MILLISECOND) << Math.min(round, 6), SECOND);
        return most / 2 + ThreadLocalRandom.current().nextLong(most / 2);
    }

    static Duration notNegative(Duration span, String what) {
        if (span.isNegative()) {
            throw new IllegalArgumentException(what + " must be at least 0, not " + span);
        }
        return span;
    }
}
