package palisade.spring;

import java.util.ConcurrentModificationException;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.Condition;
import java.util.concurrent.locks.Lock;
import org.springframework.dao.CannotAcquireLockException;
import palisade.Grant;
import palisade.LostException;
import palisade.PalisadeException;

/** Takes a key's local lock and then the cluster's lock. All state is in the table. */
record RegistryLock(String key, LockTable table, TransactionWarning transactions) implements PalisadeLock {
    private interface Attempt<E extends Exception> {
        boolean on(Lock lock) throws E;
    }

    @Override
    public void lock() {
        acquire(lock -> {
            lock.lock();
            return true;
        });
    }

    @Override
    public void lockInterruptibly() throws InterruptedException {
        acquire(lock -> {
            lock.lockInterruptibly();
            return true;
        });
    }

    @Override
    public boolean tryLock() {
        return acquire(Lock::tryLock);
    }

    @Override
    public boolean tryLock(long time, TimeUnit unit) throws InterruptedException {
        long began = System.nanoTime();
        long wait = Math.max(unit.toNanos(time), 0);
        return acquire(lock -> lock.tryLock(wait - (System.nanoTime() - began), TimeUnit.NANOSECONDS));
    }

    private <E extends Exception> boolean acquire(Attempt<E> attempt) throws E {
        var entry = table.enter(key);
        boolean hasLocal = false;
        boolean hasBoth = false;
        try {
            hasLocal = attempt.on(entry.local);
            hasBoth = hasLocal && attempt.on(entry.remote);
            return hasBoth;
        } catch (PalisadeException | IllegalStateException e) {
            throw new CannotAcquireLockException("cannot lock `" + key + "`: " + e.getMessage(), e);
        } finally {
            if (!hasBoth) {
                if (hasLocal) {
                    entry.local.unlock();
                }
                table.leave(key);
            }
        }
    }

    @Override
    public void unlock() {
        var entry = table.heldByThisThread(key);
        boolean isLast = entry.local.getHoldCount() == 1;
        try {
            Threads.despiteInterrupt(() -> {
                entry.remote.unlock();
                return null;
            });
        } catch (LostException e) {
            if (isLast) {
                throw new ConcurrentModificationException(e.getMessage(), e);
            }
        } finally {
            entry.local.unlock();
            table.leave(key);
        }
        if (isLast) {
            transactions.onRelease(key);
        }
    }

    @Override
    public Grant grant() {
        return table.heldByThisThread(key).remote.grant();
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
