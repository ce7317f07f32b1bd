package palisade.spring;

import java.time.Duration;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.Lock;
import palisade.Grant;

/**
 * A re-entrant lock from a {@link PalisadeLockRegistry}. All objects for one name stand for the same lock.
 *
 * <p>After an {@code unlock} inside a transaction that may write, the lock stays held until the transaction has ended.
 *
 * <p>The exceptions are those of the JDBC registry. Locking throws {@code CannotAcquireLockException} if the cluster is
 * unavailable or rejects the request, or if the thread re-enters a lock that it has lost. The last {@code unlock} of a
 * lost lock throws {@link java.util.ConcurrentModificationException}.
 */
public interface PalisadeLock extends Lock {
    /**
     * {@return this thread's grant, which tells whether the lock is still valid}
     *
     * @throws IllegalMonitorStateException if this thread does not hold the lock
     */
    Grant grant();

    /**
     * {@return the fencing token to send with every write to the protected resource}
     *
     * @throws palisade.LostException if the lock was lost
     * @throws IllegalMonitorStateException if this thread does not hold the lock
     */
    default String fence() {
        return grant().checkedFence();
    }

    /**
     * {@return the ID of the cluster that gave this thread's grant}
     *
     * @throws IllegalMonitorStateException if this thread does not hold the lock
     */
    default String cluster() {
        return grant().cluster();
    }

    /**
     * Acquires the lock, which the registry releases this long after the grant unless it is unlocked or renewed first.
     * A re-entry can extend that time, but never shortens it.
     *
     * @throws IllegalArgumentException if the TTL is zero or negative
     */
    void lock(Duration ttl);

    /** Waits as {@link #tryLock(long, TimeUnit)} does, for a lock with a {@linkplain #lock(Duration) TTL}. */
    boolean tryLock(Duration waitTime, Duration ttl) throws InterruptedException;
}
