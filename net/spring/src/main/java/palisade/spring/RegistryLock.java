package palisade.spring;

import java.time.Duration;
import java.util.ConcurrentModificationException;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.Condition;
import org.springframework.dao.CannotAcquireLockException;
import palisade.Grant;
import palisade.LockOptions;
import palisade.LostException;
import palisade.PalisadeException;

/** Takes a key's local lock and then the cluster's lock. All state is in the table. */
record RegistryLock(String key, LockTable table, TransactionWarning transactions) implements PalisadeLock {
    private static final LockOptions OPTIONS = LockOptions.resourceOf(key -> key).reentrant().confined();

    @Override
    public void lock() {
        acquireUninterruptibly(null);
    }

    @Override
    public void lockInterruptibly() throws InterruptedException {
        acquire(null);
    }

    @Override
    public boolean tryLock() {
        return acquireUninterruptibly(0L);
    }

    @Override
    public boolean tryLock(long time, TimeUnit unit) throws InterruptedException {
        return acquire(Math.max(unit.toNanos(time), 0));
    }

    private boolean acquireUninterruptibly(Long nanos) {
        boolean wasInterrupted = false;
        try {
            while (true) {
                try {
                    return acquire(nanos);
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
    private boolean acquire(Long nanos) throws InterruptedException {
        long began = System.nanoTime();
        var entry = table.enter(key);
        boolean hasLocal = false;
        boolean hasBoth = false;
        try {
            hasLocal = entry.holder == Thread.currentThread()
                    || entry.local.tryAcquire(nanos == null ? Long.MAX_VALUE : nanos, TimeUnit.NANOSECONDS);
            if (!hasLocal) {
                return false;
            }
            var hold = nanos == null ? entry.client.lock(key, OPTIONS) : entry.client.tryLock(key,
                    OPTIONS.timeout(Duration.ofNanos(Math.max(nanos - (System.nanoTime() - began), 0)))).orElse(null);
            if (hold != null) {
                entry.holds.push(hold);
                entry.holder = Thread.currentThread();
                hasBoth = true;
            }
            return hasBoth;
        } catch (PalisadeException | IllegalStateException e) {
            throw new CannotAcquireLockException("cannot lock `" + key + "`: " + e.getMessage(), e);
        } finally {
            if (!hasBoth) {
                table.leave(entry, hasLocal);
            }
        }
    }

    @Override
    public void unlock() {
        var entry = table.heldByThisThread(key);
        boolean isLast = entry.holds.size() == 1;
        try {
            Threads.despiteInterrupt(() -> {
                entry.holds.pop().close();
                return null;
            });
        } catch (LostException e) {
            if (isLast) {
                throw new ConcurrentModificationException(e.getMessage(), e);
            }
        } finally {
            table.leave(entry, true);
        }
        if (isLast) {
            transactions.onRelease(key);
        }
    }

    @Override
    public Grant grant() {
        return table.heldByThisThread(key).holds.element();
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
