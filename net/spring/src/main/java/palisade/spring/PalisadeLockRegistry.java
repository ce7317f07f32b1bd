package palisade.spring;

import java.time.Duration;
import java.util.Objects;
import java.util.concurrent.TimeoutException;
import org.springframework.integration.support.locks.ExpirableLockRegistry;
import org.springframework.integration.support.locks.RenewableLockRegistry;
import org.springframework.integration.util.CheckedCallable;
import org.springframework.integration.util.CheckedRunnable;
import palisade.Client;
import palisade.LostException;

/**
 * A lock registry for Spring Integration 6.5 and 7. The locks are fenced, and the client renews them until they are
 * unlocked. The registry keeps state only for the locks that a thread holds or waits for.
 */
public final class PalisadeLockRegistry implements ExpirableLockRegistry, RenewableLockRegistry, AutoCloseable {
    final LockTable table;
    private final Keys keys;
    private final TransactionWarning transactions = new TransactionWarning(
            "take the lock outside the @Transactional method");

    /**
     * Creates a registry with one client, which can hold or wait for 1,000 keys in each shard.
     *
     * @param prefix the start of all keys, such as {@code "spring/"}. Registries with the same prefix share their locks
     */
    public PalisadeLockRegistry(Client client, String prefix) {
        this(client, prefix, null);
    }

    /**
     * Creates a registry that adds clients when it has too many keys for one client.
     *
     * @param prefix the start of all keys, such as {@code "spring/"}. Registries with the same prefix share their locks
     * @param overflow builds further clients, which must use the same cluster as {@code client}. May be null
     */
    public PalisadeLockRegistry(Client client, String prefix, Client.Builder overflow) {
        table = new LockTable(Objects.requireNonNull(client, "client"), overflow);
        keys = new Keys(prefix, "lock/");
    }

    /**
     * Returns the lock whose name is {@code lockKey.toString()}, without acquiring the lock.
     *
     * @throws IllegalArgumentException if the key is null, or its class does not override {@code toString}
     */
    @Override
    public PalisadeLock obtain(Object lockKey) {
        return DistributedLocks.adapt(new RegistryLock(keys.of(lockKey), table, transactions));
    }

    // Integration 7 sees this class implement raw interfaces, which erases the types of inherited methods.

    @Override
    public <E extends Throwable> void executeLocked(Object lockKey, CheckedRunnable<E> work)
            throws E, InterruptedException {
        ExpirableLockRegistry.super.executeLocked(lockKey, work);
    }

    @Override
    public <T, E extends Throwable> T executeLocked(Object lockKey, CheckedCallable<T, E> work)
            throws E, InterruptedException {
        return ExpirableLockRegistry.super.executeLocked(lockKey, work);
    }

    @Override
    public <E extends Throwable> void executeLocked(Object lockKey, Duration wait, CheckedRunnable<E> work)
            throws E, InterruptedException, TimeoutException {
        ExpirableLockRegistry.super.executeLocked(lockKey, wait, work);
    }

    @Override
    public <T, E extends Throwable> T executeLocked(Object lockKey, Duration wait, CheckedCallable<T, E> work)
            throws E, InterruptedException, TimeoutException {
        return ExpirableLockRegistry.super.executeLocked(lockKey, wait, work);
    }

    /** Does nothing, because the registry keeps no unused locks. */
    @Override
    public void expireUnusedOlderThan(long age) { }

    /**
     * Only checks this thread's lock, because the client renews the lock automatically.
     *
     * @throws IllegalStateException if the lock was lost
     * @throws IllegalMonitorStateException if this thread does not hold the lock
     */
    @Override
    public void renewLock(Object lockKey) {
        try {
            obtain(lockKey).grant().check();
        } catch (LostException e) {
            throw new IllegalStateException(e.getMessage(), e);
        }
    }

    /** Does the same as {@link #renewLock(Object)}, and ignores the TTL. Spring Integration 7 declares this method. */
    public void renewLock(Object lockKey, Duration ttl) {
        renewLock(lockKey);
    }

    /** Closes the clients that the registry has added, as {@link Client#close} describes. Your client stays open. */
    @Override
    public void close() {
        table.close().join();
    }
}
