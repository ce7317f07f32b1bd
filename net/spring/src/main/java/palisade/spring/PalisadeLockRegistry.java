package palisade.spring;

import java.time.Duration;
import java.util.Objects;
import java.util.concurrent.TimeoutException;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.regex.Pattern;
import org.apache.commons.logging.LogFactory;
import org.springframework.integration.support.locks.ExpirableLockRegistry;
import org.springframework.integration.support.locks.RenewableLockRegistry;
import org.springframework.integration.util.CheckedCallable;
import org.springframework.integration.util.CheckedRunnable;
import palisade.Client;
import palisade.FenceAt;
import palisade.LostException;

/**
 * A lock registry for Spring Integration 6.5 and 7. The locks are fenced, and the client renews them until they are
 * unlocked or their TTL has passed. The registry keeps no state for a lock that was unlocked.
 */
public final class PalisadeLockRegistry implements ExpirableLockRegistry, RenewableLockRegistry, AutoCloseable {
    private static final Pattern UPPER_CASE_UUID =
            Pattern.compile("(?=.{0,35}[A-F])\\p{XDigit}{8}(-\\p{XDigit}{4}){3}-\\p{XDigit}{12}");

    final LockTable table;
    private final Keys keys;
    private final AtomicBoolean hasWarnedOfCase = new AtomicBoolean();
    private volatile Duration defaultTtl;

    /**
     * Creates a registry with one client, which can hold or wait for 10,000 keys in each shard.
     *
     * @param prefix the start of all keys, such as {@code "spring/"}. Registries with the same prefix share their locks
     */
    public PalisadeLockRegistry(Client client, String prefix) {
        this(client, prefix, null);
    }

    /**
     * Creates a registry like {@link #PalisadeLockRegistry(Client, String)}, which adds clients for further keys.
     *
     * @param overflow builds further clients, which must use the same cluster as {@code client}. May be null
     */
    public PalisadeLockRegistry(Client client, String prefix, Client.Builder overflow) {
        table = new LockTable(Objects.requireNonNull(client, "client"), overflow);
        keys = new Keys(prefix, "lock/");
    }

    /**
     * Sets the TTL for calls that pass none, on the locks that are obtained from now on. With null, which is the
     * default, such a lock does not expire. The lock of a {@link PalisadeLeaderInitiator} never has a TTL.
     */
    public void setDefaultLockTtl(Duration ttl) {
        defaultTtl = RegistryLock.checked(ttl);
    }

    /**
     * Returns the lock whose name is {@code lockKey.toString()}, without acquiring the lock.
     *
     * @throws IllegalArgumentException if the key is null, or its class does not override {@code toString}
     */
    @Override
    public PalisadeLock obtain(Object lockKey) {
        return DistributedLocks.adapt(lockFor(lockKey, defaultTtl, null));
    }

    /**
     * Returns the same lock as {@link #obtain(Object)}, but locking also takes over at the given resources. Locking
     * throws {@code CannotAcquireLockException} if the takeover fails, or would run inside a transaction.
     */
    public PalisadeLock obtain(Object lockKey, FenceAt fenceAt) {
        return DistributedLocks.adapt(lockFor(lockKey, defaultTtl, Objects.requireNonNull(fenceAt, "fenceAt")));
    }

    RegistryLock lockFor(Object name, Duration ttl, FenceAt fenceAt) {
        // Converting the name would let instances of two versions hold the lock under different keys.
        if (name instanceof String text && UPPER_CASE_UUID.matcher(text).matches()
                && !hasWarnedOfCase.getAndSet(true)) {
            LogFactory.getLog(PalisadeLockRegistry.class).warn("unlike on JDBC, `" + text + "` and the same UUID in "
                    + "lower case are different locks; hint: spell each UUID the same way in all callers");
        }
        return new RegistryLock(keys.of(name), table, ttl, fenceAt);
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
        return ExpirableLockRegistry.super.executeLocked(lockKey, untilFinished(lockKey, work));
    }

    @Override
    public <E extends Throwable> void executeLocked(Object lockKey, Duration wait, CheckedRunnable<E> work)
            throws E, InterruptedException, TimeoutException {
        ExpirableLockRegistry.super.executeLocked(lockKey, wait, work);
    }

    @Override
    public <T, E extends Throwable> T executeLocked(Object lockKey, Duration wait, CheckedCallable<T, E> work)
            throws E, InterruptedException, TimeoutException {
        return ExpirableLockRegistry.super.executeLocked(lockKey, wait, untilFinished(lockKey, work));
    }

    private <T, E extends Throwable> CheckedCallable<T, E> untilFinished(Object lockKey, CheckedCallable<T, E> work) {
        var lock = lockFor(lockKey, null, null);
        return () -> lock.keepFor(work.call());
    }

    /** Does nothing, because the registry keeps no unused locks. */
    @Override
    public void expireUnusedOlderThan(long age) { }

    /**
     * Checks this thread's lock, and restarts the lock's TTL if it has one.
     *
     * @throws IllegalStateException if the lock was lost
     * @throws IllegalMonitorStateException if this thread does not hold the lock
     */
    @Override
    public void renewLock(Object lockKey) {
        renewLock(lockKey, null);
    }

    /**
     * Checks this thread's lock as {@link #renewLock(Object)} does, and lets it expire this long from now, even if it
     * had no TTL. Spring Integration 7 declares this method.
     */
    public void renewLock(Object lockKey, Duration ttl) {
        String key = keys.of(lockKey);
        try {
            table.heldByThisThread(key).grant.check();
        } catch (LostException e) {
            throw new IllegalStateException(e.getMessage(), e);
        }
        table.renew(key, RegistryLock.checked(ttl));
    }

    /** Closes the clients that the registry has added, as {@link Client#close} describes. Your client stays open. */
    @Override
    public void close() {
        table.close().join();
    }
}
