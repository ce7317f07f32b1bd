package palisade.spring;

import java.util.ConcurrentModificationException;
import java.util.concurrent.CompletableFuture;
import org.apache.commons.logging.Log;
import org.apache.commons.logging.LogFactory;
import org.springframework.dao.CannotAcquireLockException;
import org.springframework.integration.leader.Candidate;
import org.springframework.integration.leader.Context;
import org.springframework.integration.leader.event.LeaderEventPublisher;
import org.springframework.integration.util.CheckedRunnable;
import palisade.Grant;

/** The thread that takes a role's lock and runs the candidate's callbacks, from an initiator's start to its stop. */
final class Campaign {
    private static final Log LOG = LogFactory.getLog(PalisadeLeaderInitiator.class);
    /** A standby polls, because the queue would grant the lock to a dead standby until its session expires. */
    private static final long POLL_MILLIS = 200;
    /** The pause after a term or a failure. It spans several polls, so that a yield lets another instance lead. */
    private static final long REST_MILLIS = 1000;

    private final Object source;
    private final RegistryLock lock;
    private final Candidate candidate;
    private final LeaderEventPublisher events;
    private final Mutex mutex = new Mutex();
    private final Thread thread = Threads.daemon("leader", this::run);
    private final CompletableFuture<Void> ended = new CompletableFuture<>();
    /** A revoked leader keeps the lock until this has completed. */
    private volatile CompletableFuture<Void> drained = CompletableFuture.completedFuture(null);
    private volatile boolean isStopped;
    /** Null unless the thread has the lock. */
    private volatile Term term;
    /** Whether the latest attempt to lock has ended without a failure. */
    private boolean mayLock;

    final class Term implements Context {
        final Grant grant = lock.grant();
        private final CompletableFuture<Void> lost = new CompletableFuture<>();
        private final CompletableFuture<Void> revoked = new CompletableFuture<>();
        private volatile boolean isOver;
        private boolean wasInterrupted;

        @Override
        public boolean isLeader() {
            return !isOver && grant.isValid();
        }

        @Override
        public void yield() {
            if (Thread.currentThread() == thread) {
                isOver = true;
            } else {
                interrupt();
            }
        }

        /** Ends the term. Interrupts at most once, so that nothing cuts the revocation short. */
        private void interrupt() {
            mutex.run(() -> {
                isOver = true;
                if (!wasInterrupted) {
                    wasInterrupted = true;
                    thread.interrupt();
                }
            });
        }

        @Override
        public String getRole() {
            return candidate.getRole();
        }

        @Override
        public String toString() {
            return "Context[role=" + getRole() + ", id=" + candidate.getId() + ", fence=" + grant.fence() + "]";
        }
    }

    Campaign(Object source, RegistryLock lock, Candidate candidate, LeaderEventPublisher events) {
        this.source = source;
        this.lock = lock;
        this.candidate = candidate;
        this.events = events;
    }

    void start() {
        // As with Spring's initiator, this may be the only thread that keeps a standby's JVM running.
        thread.setDaemon(false);
        thread.start();
    }

    /**
     * The result completes after the revocation and the release. It is already complete for a callback and after a
     * loss, because a callback may be waiting for the shutdown that is meant to end the leader's work.
     */
    CompletableFuture<Void> stop() {
        var current = mutex.get(() -> {
            isStopped = true;
            var serving = term;
            if (serving != null) {
                serving.interrupt();
            } else {
                thread.interrupt();
            }
            return serving;
        });
        boolean mustWait = Thread.currentThread() != thread && (current == null || current.grant.isValid());
        var end = current == null || drained.isDone() ? ended : current.revoked;
        return mustWait ? end : CompletableFuture.completedFuture(null);
    }

    /** Stops, but a leader keeps the lock until {@link #release}. Until then, a stop ends with the revocation. */
    CompletableFuture<Void> revoke() {
        drained = new CompletableFuture<>();
        return stop();
    }

    /** Does not wait for a revocation that is still running, which has had its time or may be the caller. */
    void release() {
        var current = term;
        drained.complete(null);
        if (current != null && current.revoked.isDone()) {
            Threads.awaitAtShutdown(ended);
        }
    }

    boolean isStopped() {
        return isStopped;
    }

    Term term() {
        return term;
    }

    private void run() {
        var failures = new FailureLog(PalisadeLeaderInitiator.class);
        long pause = 0;
        try {
            while (!isStopped) {
                try {
                    Thread.sleep(pause);
                    pause = REST_MILLIS;
                    if (tryToWin()) {
                        serve();
                    } else {
                        pause = POLL_MILLIS;
                    }
                    failures.reset();
                } catch (InterruptedException e) {
                    LOG.debug("the campaign for `" + candidate.getRole() + "` was interrupted");
                } catch (RuntimeException e) {
                    failures.warn(lock.key(), e instanceof CannotAcquireLockException ? e.getCause() : e,
                            "cannot campaign for `" + candidate.getRole() + "`, retrying: " + e.getMessage());
                }
            }
        } finally {
            isStopped = true;
            ended.complete(null);
        }
    }

    /** A standby that only read would not learn that it may not lock until it is needed as the leader. */
    private boolean tryToWin() throws InterruptedException {
        if (lock.isKnownBusy() && mayLock) {
            return false;
        }
        mayLock = false;
        boolean hasWon = lock.acquireQuietly(0L, null, false);
        mayLock = true;
        return hasWon;
    }

    /** Serves one term, and releases the lock. */
    private void serve() {
        try {
            var current = new Term();
            mutex.run(() -> term = isStopped ? null : current);
            if (term == null) {
                return;
            }
            current.grant.onLost(loss -> {
                current.interrupt();
                current.lost.complete(null);
            });
            call("onGranted", () -> lead(current));
            current.interrupt();
            Thread.interrupted();
            call("onRevoked", () -> candidate.onRevoked(current));
            call("a listener", () -> events.publishOnRevoked(source, current, current.getRole()));
            current.revoked.complete(null);
            CompletableFuture.anyOf(drained, current.lost).join();
        } finally {
            try {
                lock.unlock();
            } catch (ConcurrentModificationException e) {
                LOG.info("the leadership has ended: " + e.getMessage());
            } finally {
                term = null;
            }
        }
    }

    private void lead(Term current) throws InterruptedException {
        candidate.onGranted(current);
        if (current.isLeader()) {
            call("a listener", () -> events.publishOnGranted(source, current, current.getRole()));
        }
        // A callback may have consumed the interrupt.
        while (current.isLeader()) {
            Thread.sleep(Long.MAX_VALUE);
        }
    }

    /** An interrupt is the normal end of a term. */
    private void call(String name, CheckedRunnable<InterruptedException> callback) {
        try {
            callback.run();
        } catch (InterruptedException e) {
            LOG.debug(name + " was interrupted");
        } catch (Throwable e) {
            LOG.warn(name + " failed for the role `" + candidate.getRole() + "`", e);
        }
    }
}
