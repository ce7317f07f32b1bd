package palisade.spring;

import java.util.concurrent.locks.LockSupport;
import java.util.concurrent.locks.ReentrantLock;
import java.util.function.Supplier;

/**
 * A re-entrant mutex for short sections, which never depends on a virtual thread without a carrier.
 *
 * <p>A monitor or a plain lock wakes one waiter. If that waiter is a virtual thread and all carriers are busy, the
 * other waiters stay queued although the lock is free. Here, each waiter polls instead.
 *
 * <p>A section must not wait for anything, or a virtual thread could lose its carrier while it holds the mutex. That
 * rules out other mutexes, the client, loggers and the JDK's executors.
 */
final class Mutex {
    private static final int SPINS = 100;
    private static final long PAUSE_STEP_NANOS = 50_000;
    private static final long PAUSE_MAX_NANOS = 2_000_000;

    private final ReentrantLock lock = new ReentrantLock();

    <T> T get(Supplier<T> section) {
        for (long attempts = 1; !lock.tryLock(); attempts++) {
            if (attempts <= SPINS) {
                Thread.onSpinWait();
            } else {
                LockSupport.parkNanos(this, Math.min((attempts - SPINS) * PAUSE_STEP_NANOS, PAUSE_MAX_NANOS));
            }
        }
        try {
            return section.get();
        } finally {
            lock.unlock();
        }
    }

    void run(Runnable section) {
        get(() -> {
            section.run();
            return null;
        });
    }
}
