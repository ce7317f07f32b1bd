package palisade;

import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.atomic.AtomicReference;
import java.util.concurrent.locks.LockSupport;
import java.util.concurrent.locks.ReentrantLock;

/**
 * A re-entrant mutex that never depends on a virtual thread without a carrier.
 *
 * <p>A plain lock or monitor can wake a virtual thread that cannot run, and all other threads then stay queued behind
 * that thread. The two kinds of thread therefore queue separately. Code under the mutex must not wait for a monitor,
 * because that wait costs a virtual thread its carrier.
 */
final class Mutex {
    /** The holder is about to finish or has lost its CPU. In both cases, a yield costs less than a sleep. */
    private static final int YIELDS_MAX = 4;

    private final ReentrantLock lock = new ReentrantLock();
    private final Gate platformGate = new Gate();
    private final Gate virtualGate = new Gate();
    /** The sleepers to unpark when the mutex is free. Before that, they would only have to queue. */
    private Sleeper firstWoken;
    private Sleeper lastWoken;
    /** What the holder runs as soon as it has given up the mutex, or null. */
    private List<Runnable> deferred;

    /** Queues threads of one kind at its monitor. */
    private final class Gate {
        private final AtomicReference<Thread> first = new AtomicReference<>();

        synchronized void acquire() {
            var thread = Thread.currentThread();
            boolean wasInterrupted = false;
            for (first.set(thread); !lock.tryLock(); first.set(thread)) {
                LockSupport.park(this);
                wasInterrupted |= Thread.interrupted();
            }
            first.set(null);
            if (wasInterrupted) {
                thread.interrupt();
            }
        }

        void wake() {
            LockSupport.unpark(first.getAndSet(null));
        }
    }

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
            boolean isVirtual = Thread.currentThread().isVirtual();
            // A virtual thread that yields may not get a carrier again.
            if (tries == YIELDS_MAX || isVirtual) {
                (isVirtual ? virtualGate : platformGate).acquire();
                return;
            }
            Thread.yield();
        }
    }

    /** The work must not throw. */
    void defer(Runnable work) {
        deferred = deferred != null ? deferred : new ArrayList<>();
        deferred.add(work);
    }

    void unlock() {
        if (lock.getHoldCount() > 1) {
            lock.unlock();
            return;
        }
        var work = deferred;
        deferred = null;
        var woken = firstWoken;
        firstWoken = null;
        lastWoken = null;
        lock.unlock();
        platformGate.wake();
        virtualGate.wake();
        for (; woken != null; woken = woken.next) {
            LockSupport.unpark(woken.thread);
        }
        if (work != null) {
            work.forEach(Runnable::run);
        }
    }
}
