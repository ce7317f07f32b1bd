package palisade.spring;

import java.nio.ByteBuffer;
import java.security.SecureRandom;
import java.time.Duration;
import java.time.Instant;
import java.util.Base64;
import java.util.Comparator;
import java.util.Objects;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentSkipListSet;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicLong;
import java.util.function.UnaryOperator;
import net.javacrumbs.shedlock.core.AbstractSimpleLock;
import net.javacrumbs.shedlock.core.ClockProvider;
import net.javacrumbs.shedlock.core.ExtensibleLockProvider;
import net.javacrumbs.shedlock.core.LockConfiguration;
import net.javacrumbs.shedlock.core.SimpleLock;
import net.javacrumbs.shedlock.support.LockException;
import org.apache.commons.logging.Log;
import org.apache.commons.logging.LogFactory;
import palisade.Client;
import palisade.PalisadeException;
import palisade.Trace;
import palisade.UnavailableException;

/**
 * A ShedLock provider. A lock is a lasting key with a deadline, so it outlives its process and any outage, like a row
 * in a database. The deadlines use the cluster's clock, and count from the moment of locking.
 *
 * <p>Locking throws {@link LockException} if the cluster is unavailable. Extending first retries until the lock's
 * deadline. A failed unlock is logged, and retried in the background. An unlock inside a transaction that may write
 * takes effect when the transaction has ended.
 */
public final class PalisadeLockProvider implements ExtensibleLockProvider, AutoCloseable {
    private static final Log LOG = LogFactory.getLog(PalisadeLockProvider.class);
    /** If locking takes longer than this, other instances' attempts at the same run are probably delayed too. */
    private static final Duration STALL = Duration.ofMillis(250);
    private static final long RETRY_MILLIS = 500;
    private static final Duration SWEEP_INTERVAL = Duration.ofMinutes(1);

    private final Client client;
    private final JobStore store;
    private final Probe probe;
    private final Keys keys;
    /** The keys that an unlock leaves in the cluster for the next run. */
    private final Set<String> kept = new ConcurrentSkipListSet<>();
    private final FailureLog failures = new FailureLog(PalisadeLockProvider.class);
    /** The locks that may still need a release. A skip list has no monitors, which {@link Mutex} warns of. */
    private final Set<Holder> holders = new ConcurrentSkipListSet<>(Comparator.comparing(holder -> holder.token));
    /** The two halves of a token. A random UUID for each lock would enter the monitors of the JDK's generator. */
    private final long instance = new SecureRandom().nextLong();
    private final AtomicLong tokens = new AtomicLong(new SecureRandom().nextLong());
    private final AtomicBoolean isSweeping = new AtomicBoolean();
    private final Timer releases = new Timer("shedlock");
    /** Is separate, so that a long sweep does not delay a release. */
    private final Timer sweeps = new Timer("shedlock");

    /**
     * Creates a provider, without contacting the cluster.
     *
     * @param prefix the start of all keys, such as {@code "spring/"}. Providers with the same prefix share their locks
     */
    public PalisadeLockProvider(Client client, String prefix) {
        this(client, prefix, new ClusterClock(client, new Keys(prefix, "job/").of("palisade-clock")));
    }

    PalisadeLockProvider(Client client, String prefix, JobStore.Clock clock) {
        this.client = Objects.requireNonNull(client, "client");
        store = new JobStore(client, clock);
        probe = new Probe(client);
        keys = new Keys(prefix, "job/");
    }

    @Override
    public Optional<SimpleLock> lock(LockConfiguration configuration) {
        if (!isSweeping.getAndSet(true)) {
            sweeps.after(Duration.ZERO, this::sweepRegularly);
        }
        var holder = new Holder(keys.of(configuration.getName()));
        if (kept.size() < JobStore.KEPT_MAX) {
            kept.add(holder.key);
        }
        try {
            var lock = holder.call("lock", () -> {
                var asked = ClockProvider.now();
                probe.failInKnownOutage(holder.key);
                return holder.take(configuration, true, asked);
            });
            holder.trace.endWait(lock.isPresent() ? Trace.Outcome.GRANTED : Trace.Outcome.BUSY);
            return lock;
        } catch (LockException e) {
            holder.trace.fail(e);
            probe.recordFailure(e.getCause());
            // The write may have been applied, and would then block a job that nobody runs, even for delayed callers.
            holder.releaseLater(kept.contains(holder.key) ? now -> now.minus(JobStore.RETENTION) : null);
            if (!(e.getCause() instanceof InterruptedException)) {
                failures.warn(holder.key, Objects.requireNonNullElse(e.getCause(), e), e.getMessage());
            }
            throw e;
        }
    }

    private void sweepRegularly() {
        try {
            sweep();
            sweeps.after(SWEEP_INTERVAL, this::sweepRegularly);
        } catch (IllegalStateException closed) {
            LOG.debug("the sweeps have ended: " + closed.getMessage());
        }
    }

    void sweep() {
        holders.stream().filter(Holder::isExpired).forEach(Holder::forget);
        try {
            store.sweep(keys.prefix);
        } catch (InterruptedException e) {
            Thread.currentThread().interrupt();
        } catch (PalisadeException | ExecutionException e) {
            LOG.warn("cannot delete the expired keys in `" + keys.prefix + "`: " + e.getMessage());
        }
    }

    /**
     * Waits at most 10 s for running tasks to unlock. The lock of a task that is still running then stays until its
     * deadline. The client stays open.
     */
    @Override
    public void close() {
        holders.stream().filter(Holder::isExpired).forEach(Holder::forget);
        var ends = holders.stream().map(holder -> holder.ended).toArray(CompletableFuture<?>[]::new);
        if (!Threads.awaitAtShutdown(CompletableFuture.allOf(ends))) {
            LOG.warn("these locks were not released before the shutdown, and stay until lockAtMostFor has passed: "
                    + holders.stream().map(holder -> holder.key).limit(20).toList());
        }
        releases.stop();
        sweeps.stop();
    }

    /** A lock whose release only waits for this thread's transaction counts as unlocked in that transaction. */
    private static Instant heldUntil(JobStore.Row row) {
        for (var release : Transactions.deferred()) {
            if (release instanceof Handle handle && handle.holder.token.equals(row.token())) {
                return handle.endOfMinimum();
            }
        }
        return row.until();
    }

    private interface Operation<T> {
        T run() throws InterruptedException;
    }

    /** One acquisition, with all its extensions. */
    private final class Holder {
        final String key;
        final Trace trace;
        final CompletableFuture<Void> ended = new CompletableFuture<>();
        private final String token = Base64.getUrlEncoder().withoutPadding().encodeToString(
                ByteBuffer.allocate(2 * Long.BYTES).putLong(instance).putLong(tokens.incrementAndGet()).array());
        /** The latest deadline that may have been written, by this host's clock. It only limits retries and waits. */
        private volatile Instant deadline = Instant.MIN;
        /** The key then stays after the unlock, to show delayed callers that the job has run. */
        volatile boolean hasStalled;

        Holder(String key) {
            this.key = key;
            trace = Trace.ofJob(client, key);
        }

        boolean isExpired() {
            return !deadline.isAfter(ClockProvider.now());
        }

        void forget() {
            trace.endHold(true);
            holders.remove(this);
            ended.complete(null);
        }

        <T> T call(String verb, Operation<T> operation) {
            return Threads.despiteInterrupt(() -> {
                try {
                    return operation.run();
                } catch (InterruptedException e) {
                    Thread.currentThread().interrupt();
                    throw new LockException("cannot " + verb + " `" + key + "`: the thread was interrupted", e);
                } catch (PalisadeException | IllegalStateException e) {
                    throw new LockException("cannot " + verb + " `" + key + "`: " + e.getMessage(), e);
                }
            });
        }

        /** Acquires or extends the lock. This host's clock, which showed {@code asked}, only measures delays. */
        Optional<SimpleLock> take(LockConfiguration configuration, boolean isNew, Instant asked)
                throws InterruptedException {
            var most = configuration.getLockAtMostFor();
            var began = asked;
            var start = store.now();
            // Expiry is checked against the time of the call, so a delayed caller does not repeat a run that ended
            // meanwhile. A usual round trip is not subtracted, or a lock would seem held just after its unlock.
            var delay = Duration.between(asked, start.host());
            var called = delay.compareTo(STALL) > 0 ? start.cluster().minus(delay) : start.cluster();
            for (boolean hasWritten = false;; began = ClockProvider.now(), start = store.now()) {
                var row = store.read(key, start);
                boolean isOwn = row.token().equals(token);
                boolean isHeld = heldUntil(row).isAfter(called);
                boolean mayWrite = hasWritten ? isOwn : isNew ? !isHeld : isOwn && isHeld;
                if (!mayWrite) {
                    break;
                }
                deadline = later(deadline, start.host().plus(most));
                holders.add(this);
                if (!store.replace(row, start.cluster().plus(most), token, start)) {
                    // Only a rival creates a key, and may have run the job by now. A deletion can be a sweep's.
                    if (row.revision() == 0) {
                        break;
                    }
                    continue;
                }
                var now = ClockProvider.now();
                hasStalled |= now.isAfter(asked.plus(STALL));
                // A second write gives the task its full time. It can fail and cost the run, so it must be worth it.
                if (hasWritten || now.isBefore(began.plus(most.dividedBy(10)))) {
                    if (!now.isBefore(began.plus(most))) {
                        LOG.warn("`" + key + "` expired before its task could start; hint: raise lockAtMostFor");
                    }
                    return Optional.of(new Handle(this, configuration, start));
                }
                hasWritten = true;
            }
            forget();
            return Optional.empty();
        }

        /** Retries through an outage, because one exception ends a KeepAliveLockProvider's extensions permanently. */
        Optional<SimpleLock> extend(LockConfiguration configuration, Instant heldUntil) throws InterruptedException {
            while (true) {
                try {
                    return take(configuration, false, ClockProvider.now());
                } catch (UnavailableException e) {
                    if (!ClockProvider.now().isBefore(heldUntil) || releases.isStopped()) {
                        throw e;
                    }
                    Thread.sleep(RETRY_MILLIS);
                }
            }
        }

        /**
         * Shortens the lock to a time that depends on the cluster's present time, or deletes the key for null. Never
         * changes a successor's lock.
         */
        void release(UnaryOperator<Instant> freeAt) {
            call("unlock", () -> {
                var now = store.now();
                var row = store.read(key, now);
                while (row.token().equals(token) && !(freeAt == null ? store.delete(row)
                        : store.replace(row, freeAt.apply(now.cluster()), token, now))) {
                    row = store.read(key, now);
                }
                return null;
            });
            forget();
        }

        void releaseLater(UnaryOperator<Instant> freeAt) {
            if (isExpired()) {
                forget();
                return;
            }
            releases.after(Duration.ofMillis(RETRY_MILLIS), () -> {
                try {
                    release(freeAt);
                } catch (LockException e) {
                    releaseLater(freeAt);
                }
            });
        }
    }

    private final class Handle extends AbstractSimpleLock implements Transactions.Release {
        private final Holder holder;
        private final JobStore.Reading start;

        Handle(Holder holder, LockConfiguration configuration, JobStore.Reading start) {
            super(configuration);
            this.holder = holder;
            this.start = start;
        }

        Instant endOfMinimum() {
            var minimum = lockConfiguration.getLockAtLeastFor();
            return minimum.isZero() ? Instant.MIN : start.cluster().plus(minimum);
        }

        @Override
        protected void doUnlock() {
            if (!Transactions.defer(holder.key, this)) {
                release();
            }
        }

        @Override
        public void release() {
            var minimum = lockConfiguration.getLockAtLeastFor();
            UnaryOperator<Instant> freeAt = minimum.isZero() && !holder.hasStalled && !kept.contains(holder.key) ? null
                    : now -> later(now, endOfMinimum());
            holder.trace.endHold(holder.isExpired());
            try {
                holder.release(freeAt);
            } catch (LockException e) {
                LOG.warn(e.getMessage() + "; retrying in the background");
                holder.releaseLater(freeAt);
            }
        }

        @Override
        protected Optional<SimpleLock> doExtend(LockConfiguration configuration) {
            var until = start.host().plus(lockConfiguration.getLockAtMostFor());
            try {
                var extended = holder.call("extend", () -> holder.extend(configuration, until));
                if (extended.isEmpty()) {
                    LOG.warn("cannot extend `" + holder.key + "`: the lock has expired or was deleted, so another "
                            + "instance can start the job");
                }
                return extended;
            } catch (LockException e) {
                // A periodic task would swallow the exception.
                LOG.warn(e.getMessage() + "; another instance can start the job after " + until);
                throw e;
            }
        }
    }

    private static Instant later(Instant first, Instant second) {
        return first.isAfter(second) ? first : second;
    }
}
