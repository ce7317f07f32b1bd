package palisade.spring;

import java.util.LinkedHashSet;
import java.util.Set;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.LockSupport;

/**
 * Gives one key to this process's threads in the order of their arrival. Any thread can release the lock.
 *
 * <p>A virtual thread cannot take its turn while all carriers are busy. Platform threads then overtake it after a grace
 * period, and the virtual thread keeps its position.
 */
final class LocalLock {
    private static final long GRACE_NANOS = TimeUnit.SECONDS.toNanos(1);

    private final Mutex mutex = new Mutex();
    private final Set<Thread> waiters = new LinkedHashSet<>();
    /** A subset of the waiters. */
    private final Set<Thread> platformWaiters = new LinkedHashSet<>();
    private boolean isHeld;
    /** When the first waiter was woken for its turn. Null if that waiter has run since. */
    private Long calledAt;

    boolean tryAcquire(long nanos) throws InterruptedException {
        long began = System.nanoTime();
        var thread = Thread.currentThread();
        if (nanos == 0) {
            return mutex.get(() -> take(thread)) == 0;
        }
        try {
            while (!Thread.interrupted()) {
                long pause = mutex.get(() -> takeOrQueue(thread));
                long left = nanos - (System.nanoTime() - began);
                if (pause == 0 || left <= 0) {
                    return pause == 0;
                }
                LockSupport.parkNanos(this, Math.min(pause, left));
            }
            throw new InterruptedException();
        } finally {
            mutex.run(() -> dequeue(thread));
        }
    }

    void release() {
        mutex.run(() -> {
            isHeld = false;
            callNext();
        });
    }

    /** Returns 0 if the thread has taken the lock, and otherwise how long the thread may sleep unless it is woken. */
    private long take(Thread thread) {
        long pause = Long.MAX_VALUE;
        if (isNext(waiters, thread)) {
            calledAt = null;
            pause = isHeld ? pause : 0;
        } else if (!isHeld && !thread.isVirtual() && isNext(platformWaiters, thread)) {
            pause = Math.max(calledAt + GRACE_NANOS - System.nanoTime(), 0);
        }
        isHeld |= pause == 0;
        return pause;
    }

    private long takeOrQueue(Thread thread) {
        long pause = take(thread);
        if (pause > 0 && waiters.add(thread) && !thread.isVirtual()) {
            platformWaiters.add(thread);
        }
        return pause;
    }

    private void dequeue(Thread thread) {
        if (isNext(waiters, thread)) {
            calledAt = null;
        }
        waiters.remove(thread);
        platformWaiters.remove(thread);
        callNext();
    }

    private void callNext() {
        if (!isHeld && !waiters.isEmpty()) {
            calledAt = calledAt == null ? System.nanoTime() : calledAt;
            LockSupport.unpark(first(waiters));
            LockSupport.unpark(first(platformWaiters));
        }
    }

    private static boolean isNext(Set<Thread> queue, Thread thread) {
        return queue.isEmpty() || first(queue) == thread;
    }

    private static Thread first(Set<Thread> queue) {
        return queue.isEmpty() ? null : queue.iterator().next();
    }
}
