package palisade;

import java.util.concurrent.locks.LockSupport;
import java.util.concurrent.locks.ReentrantLock;

/**
 * A re-entrant mutex that never depends on a virtual thread without a carrier.
 *
 * <p>Before Java 24, virtual threads that wait inside {@code synchronized} can occupy all carriers. A plain
 * ReentrantLock would then wake a thread that cannot run, and all other threads would stay queued behind that thread.
 */
final class Mutex {
    private final ReentrantLock lock = new ReentrantLock();
    /** The sleepers to unpark when the mutex is free. Before that, they would only have to queue. */
    private Sleeper firstWoken;
    private Sleeper lastWoken;

    /** One sleep of the current thread. Running it, under the mutex, ends the sleep. */
    final class Sleeper implements Runnable {
        private final Thread thread = Thread.currentThread();
        private volatile boolean isWoken;
        private Sleeper next;

        @Override
        public void run() {
            if (isWoken) {
                return;
            } else if (lastWoken == null) {
                firstWoken = this;
            } else {
                lastWoken.next = this;
            }
            lastWoken = this;
            isWoken = true;
        }

        /** Gives up the mutex, and the carrier too. It may return early. */
        void sleep(long nanos) {
            int holds = lock.getHoldCount();
            try {
                while (lock.isHeldByCurrentThread()) {
                    unlock();
                }
                if (!isWoken) {
                    LockSupport.parkNanos(this, nanos);
                }
            } finally {
                while (lock.getHoldCount() < holds) {
                    lock();
                }
            }
        }
    }

    void lock() {
        while (!lock.tryLock()) {
            // The monitor keeps a virtual thread on its carrier while the thread is in the queue.
            synchronized (this) {
                try {
                    lock.lock();
                    return;
                } catch (OutOfMemoryError noRoomInQueue) {
                    LockSupport.parkNanos(Clock.MILLISECOND);
                }
            }
        }
    }

    void unlock() {
        Sleeper woken = null;
        if (lock.getHoldCount() == 1) {
            woken = firstWoken;
            firstWoken = null;
            lastWoken = null;
        }
        lock.unlock();
        for (; woken != null; woken = woken.next) {
            LockSupport.unpark(woken.thread);
        }
    }
}
