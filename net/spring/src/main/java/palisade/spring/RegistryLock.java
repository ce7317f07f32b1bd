package palisade.spring;

import java.time.Duration;
import java.util.ConcurrentModificationException;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.Condition;
import org.springframework.dao.CannotAcquireLockException;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.util.Assert;
import palisade.FenceAt;
import palisade.Grant;
import palisade.Lock;
import palisade.LockOptions;
import palisade.LostException;
import palisade.PalisadeException;
import palisade.RefusedException;
import palisade.Trace;
import palisade.UnavailableException;

/**
 * Takes a key's local lock and then the cluster's lock. All state is in the table.
 *
 * @param defaultTtl the TTL for calls that pass none, or null if their locks do not expire
 * @param fenceAt where a grant takes over, or null
 */
record RegistryLock(String key, LockTable table, Duration defaultTtl, FenceAt fenceAt) implements PalisadeLock {
    private static final LockOptions OPTIONS = LockOptions.resourceOf(key -> key).reentrant().confined();
    private static final long RETRY_NANOS = TimeUnit.MILLISECONDS.toNanos(500);

    /**
     * A transaction may have read before the takeover, which not every resource can detect. This check is a part of the
     * takeover, so a re-entry that needs no takeover skips the check too.
     */
    private record OutsideTransaction(FenceAt before) implements FenceAt.Takeover {
        @Override
        public void run(String fence, String cluster) {
            Assert.state(!TransactionSynchronizationManager.isActualTransactionActive(),
                    "a transaction is already open; hint: take the lock outside the @Transactional method");
        }
    }

    private LockOptions options() {
        return fenceAt == null ? OPTIONS : OPTIONS.fenceAt(new OutsideTransaction(fenceAt)).fenceAt(fenceAt);
    }

    static Duration checked(Duration ttl) {
        Assert.isTrue(ttl == null || ttl.compareTo(Duration.ZERO) > 0,
                () -> "the TTL of a lock must be greater than 0, not " + ttl);
        return ttl;
    }

    @Override
    public void lock() {
        acquireUninterruptibly(null, defaultTtl);
    }

    @Override
    public void lock(Duration ttl) {
        acquireUninterruptibly(null, checked(ttl));
    }

    @Override
    public void lockInterruptibly() throws InterruptedException {
        acquire(null, defaultTtl);
    }

    @Override
    public boolean tryLock() {
        return acquireUninterruptibly(0L, defaultTtl);
    }

    @Override
    public boolean tryLock(long time, TimeUnit unit) throws InterruptedException {
        return acquire(Math.max(unit.toNanos(time), 0), defaultTtl);
    }

    @Override
    public boolean tryLock(Duration waitTime, Duration ttl) throws InterruptedException {
        return acquire(Math.max(TimeUnit.NANOSECONDS.convert(waitTime), 0), checked(ttl));
    }

    private boolean acquireUninterruptibly(Long nanos, Duration ttl) {
        boolean wasInterrupted = false;
        try {
            while (true) {
                try {
                    return acquire(nanos, ttl);
                } catch (InterruptedException e) {
                    wasInterrupted = true;
                }
            }
        } finally {
            if (wasInterrupted) {
                Thread.currentThread().interrupt();
            }
        }
    }

    /** Waits without a limit for null. */
    private boolean acquire(Long nanos, Duration ttl) throws InterruptedException {
        try {
            return acquireQuietly(nanos, ttl, true);
        } catch (CannotAcquireLockException e) {
            table.failures.warn(key, e.getCause(), e.getMessage());
            throw e;
        }
    }

    /** Leaves it to the caller to log a failure. */
    boolean acquireQuietly(Long nanos, Duration ttl, boolean isTraced) throws InterruptedException {
        if (Thread.interrupted()) {
            throw new InterruptedException();
        }
        try {
            return reenter(ttl) || acquireBoth(nanos, ttl, isTraced);
        } catch (PalisadeException | IllegalStateException e) {
            table.probe.recordFailure(e);
            throw new CannotAcquireLockException("cannot lock `" + key + "`: " + e.getMessage(), e);
        }
    }

    private boolean reenter(Duration ttl) throws InterruptedException {
        var hold = fenceAt == null ? null : table.current(key);
        if (hold != null) {
            // The outer call may not have taken over at these resources. The client's own re-entry does that.
            hold.entry.client.tryLock(key, options()).ifPresent(Lock::close);
        }
        return table.reenter(key, ttl);
    }

    private boolean acquireBoth(Long nanos, Duration ttl, boolean isTraced) throws InterruptedException {
        long began = System.nanoTime();
        var entry = table.enter(key);
        var trace = isTraced ? Trace.ofLock(entry.client, key) : Trace.NONE;
        boolean hasLocal = false;
        Lock grant = null;
        try {
            trace.queueBehind(entry.first);
            hasLocal = entry.local.tryAcquire(nanos == null ? Long.MAX_VALUE : nanos);
            if (hasLocal) {
                entry.first = trace;
                grant = askCluster(entry, options().traced(trace), nanos, began);
            }
            return grant != null;
        } catch (Throwable failure) {
            trace.fail(failure);
            throw failure;
        } finally {
            if (grant != null) {
                table.hold(entry, grant, ttl);
            } else {
                table.leave(entry, hasLocal);
                trace.endWait(Trace.Outcome.BUSY);
            }
        }
    }

    /** Returns null if the key is busy. */
    private Lock askCluster(LockTable.Entry entry, LockOptions options, Long nanos, long began)
            throws InterruptedException {
        while (true) {
            long left = left(nanos, began);
            if (left == 0) {
                table.probe.failInKnownOutage(key);
            }
            try {
                return nanos == null ? entry.client.lock(key, options)
                        : entry.client.tryLock(key, options.timeout(Duration.ofNanos(left))).orElse(null);
            } catch (UnavailableException e) {
                if (left(nanos, began) <= RETRY_NANOS || !table.hasGivenUpEarly(entry)) {
                    throw e;
                }
                TimeUnit.NANOSECONDS.sleep(RETRY_NANOS);
            }
        }
    }

    private static long left(Long nanos, long began) {
        return nanos == null ? Long.MAX_VALUE : Math.max(nanos - (System.nanoTime() - began), 0);
    }

    /** Only reads, whereas even a failed attempt to lock is written to the cluster's log. */
    boolean isKnownBusy() throws InterruptedException {
        try {
            return table.client.isLocked(key);
        } catch (RefusedException e) {
            // The application may be allowed to lock, but not to read.
            return false;
        }
    }

    /**
     * Takes the result of work that this thread has run under the lock. The client's re-entry keeps the grant until a
     * future has completed, and refuses a lazy result.
     */
    <T> T keepFor(T result) {
        var hold = result == null ? null : table.current(key);
        if (hold == null || !hold.grant.isValid()) {
            return result; // The unlock reports a loss.
        }
        return Threads.despiteInterrupt(() -> {
            try {
                return hold.entry.client.withLock(key, OPTIONS.timeout(Duration.ZERO), lock -> result);
            } catch (InterruptedException e) {
                Thread.currentThread().interrupt();
                return result;
            }
        });
    }

    @Override
    public void unlock() {
        var hold = table.exit(key);
        if (hold == null) {
            return;
        }
        try {
            if (Transactions.defer(key, () -> release(hold))) {
                // A loss that is already known can still roll the transaction back.
                hold.grant.check();
            } else {
                release(hold);
            }
        } catch (LostException e) {
            throw new ConcurrentModificationException(e.getMessage(), e);
        }
    }

    private void release(LockTable.Hold hold) {
        if (!table.finish(hold)) {
            return;
        }
        try {
            Threads.despiteInterrupt(() -> {
                hold.grant.close();
                return null;
            });
        } finally {
            table.leave(hold.entry, true);
        }
    }

    @Override
    public Grant grant() {
        return table.heldByThisThread(key).grant;
    }

    @Override
    public Condition newCondition() {
        throw new UnsupportedOperationException("a Palisade lock has no conditions");
    }

    @Override
    public String toString() {
        return "PalisadeLock[key=" + key + "]";
    }
}
