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
    /** The holder is about to finish or has lost its CPU. In both cases, a yield costs less than a sleep. */
    private static final int YIELDS_MAX = 4;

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

        /** Ends a sleep ahead of all others. It may be called without the mutex, but only once. */
        void wakeFirst() {
            if (lock.isHeldByCurrentThread()) {
                next = firstWoken;
                firstWoken = this;
                lastWoken = next == null ? this : lastWoken;
            } else {
                LockSupport.unpark(thread);
            }
        }

        /** Gives up the mutex, and the carrier too, until this time. It may return early. */
        void sleep(long until) {
            int holds = lock.getHoldCount();
            try {
                while (lock.isHeldByCurrentThread()) {
                    unlock();
                }
                if (!isWoken && until == Clock.NEVER) {
                    LockSupport.park(this); // A timeout would cost a timer, in the kernel or in the JDK.
                } else if (!isWoken) {
                    LockSupport.parkNanos(this, until - Clock.now());
                }
            } finally {
                while (lock.getHoldCount() < holds) {
                    lock();
                }
            }
        }
    }

    void lock() {
        for (int tries = 0; !lock.tryLock(); tries++) {
            if (tries < YIELDS_MAX && !isVirtualThread()) {
                Thread.yield();
                continue;
            }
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

    /** A virtual thread that yields may not get a carrier again. Java 17 lacks {@code Thread.isVirtual}. */
    private static boolean isVirtualThread() {
        return Thread.currentThread().getClass().getName().equals("java.lang.VirtualThread");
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
