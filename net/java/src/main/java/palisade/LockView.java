package palisade;

import java.time.Duration;
import java.util.ArrayDeque;
import java.util.Deque;
import java.util.Map;
import java.util.Objects;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.Condition;

/**
 * A re-entrant {@link java.util.concurrent.locks.Lock} for one key, which {@link Client#lockView} creates. Threads can
 * share a view. A thread can unlock through any of the client's views of the key, so views need no cache.
 *
 * <p>Unlike a lock of the JDK, this lock can be lost. Use {@link #grant} to check the lock and to get its fence. The
 * locking methods throw {@link UnavailableException} in the same cases as {@link Client#lock}. They throw
 * {@link LostException} if this thread has lost the lock, and has not yet unlocked it.
 */
public final class LockView implements java.util.concurrent.locks.Lock {
    private final Client client;
    private final String key;
    private final LockOptions options;

    LockView(Client client, String key, LockOptions options) {
        this.client = client;
        this.key = Objects.requireNonNull(key, "key");
        this.options = options.reentrant().confined().withoutTimeout();
    }

    /** Waits for the lock. After an interrupt, the thread joins the queue again and keeps its interrupt status. */
    @Override
    public void lock() {
        push(Hub.uninterruptibly(() -> client.lock(key, options)));
    }

    @Override
    public void lockInterruptibly() throws InterruptedException {
        push(client.lock(key, options));
    }

    @Override
    public boolean tryLock() {
        return Hub.uninterruptibly(() -> tryLock(0, TimeUnit.SECONDS));
    }

    @Override
    public boolean tryLock(long time, TimeUnit unit) throws InterruptedException {
        var lock = client.tryLock(key, options.timeout(Duration.ofNanos(Math.max(unit.toNanos(time), 0))));
        lock.ifPresent(this::push);
        return lock.isPresent();
    }

    private Map.Entry<Thread, String> holder() {
        return Map.entry(Thread.currentThread(), key);
    }

    private void push(Lock lock) {
        client.viewLevels.computeIfAbsent(holder(), unused -> new ArrayDeque<>()).push(lock);
    }

    private Deque<Lock> ofThisThread() {
        var own = client.viewLevels.get(holder());
        if (own == null) {
            throw new IllegalMonitorStateException("this thread does not hold " + Failure.quoted(key)
                    + " through a view");
        }
        return own;
    }

    /**
     * Ends this thread's innermost hold, as {@link Lock#close} does.
     *
     * @throws LostException if the lock was already lost, so your work may have overlapped with another holder's
     * @throws IllegalMonitorStateException if this thread has not locked a view of the key
     */
    @Override
    public void unlock() {
        var own = ofThisThread();
        var lock = own.pop();
        if (own.isEmpty()) {
            client.viewLevels.remove(holder());
        }
        lock.close();
    }

    /**
     * {@return this thread's grant, which has the fencing token}
     *
     * @throws IllegalMonitorStateException if this thread has not locked a view of the key
     */
    public Grant grant() {
        return ofThisThread().element();
    }

    /** Throws {@link UnsupportedOperationException}. */
    @Override
    public Condition newCondition() {
        throw new UnsupportedOperationException("a Palisade lock has no conditions; hint: watch a key instead");
    }

    @Override
    public String toString() {
        return "LockView[key=" + key + "]";
    }
}
