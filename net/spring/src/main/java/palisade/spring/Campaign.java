package palisade.spring;

import java.util.ConcurrentModificationException;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import org.apache.commons.logging.Log;
import org.apache.commons.logging.LogFactory;
import org.springframework.integration.leader.Candidate;
import org.springframework.integration.leader.Context;
import org.springframework.integration.leader.event.LeaderEventPublisher;
import org.springframework.integration.util.CheckedRunnable;
import palisade.Grant;

/** The thread that takes a role's lock and runs the candidate's callbacks, from an initiator's start to its stop. */
final class Campaign {
    private static final Log LOG = LogFactory.getLog(PalisadeLeaderInitiator.class);
    /** A standby joins the queue again after this time, so that monitoring does not report a stuck waiter. */
    private static final long WAIT_SECONDS = 30;
    private static final long RETRY_NANOS = TimeUnit.SECONDS.toNanos(1);
    private static final long YIELD_MILLIS = 50;

    private final Object source;
    private final PalisadeLock lock;
    private final Candidate candidate;
    private final LeaderEventPublisher events;
    private final Thread thread = new Thread(this::run, "palisade-leader");
    private final CompletableFuture<Void> ended = new CompletableFuture<>();
    private volatile boolean isStopped;
    /** Null unless the thread has the lock. */
    private volatile Term term;

    final class Term implements Context {
        final Grant grant = lock.grant();
        private volatile boolean isOver;

        @Override
        public boolean isLeader() {
            return !isOver && grant.isValid();
        }

        /** Interrupts at most once, so that nothing cuts the revocation short. */
        @Override
        public synchronized void yield() {
            if (!isOver) {
                isOver = true;
                thread.interrupt();
            }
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

    Campaign(Object source, PalisadeLock lock, Candidate candidate, LeaderEventPublisher events) {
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
    synchronized CompletableFuture<Void> stop() {
        isStopped = true;
        var current = term;
        if (current != null) {
            current.yield();
        } else {
            thread.interrupt();
        }
        boolean mustWait = Thread.currentThread() != thread && (current == null || current.grant.isValid());
        return mustWait ? ended : CompletableFuture.completedFuture(null);
    }

    boolean isStopped() {
        return isStopped;
    }

    Term term() {
        return term;
    }

    private void run() {
        boolean isFailing = false;
        long notBefore = System.nanoTime();
        try {
            while (!isStopped) {
                try {
                    TimeUnit.NANOSECONDS.sleep(notBefore - System.nanoTime());
                    notBefore = System.nanoTime() + RETRY_NANOS;
                    if (lock.tryLock(WAIT_SECONDS, TimeUnit.SECONDS) && serve()) {
                        notBefore = System.nanoTime() + TimeUnit.MILLISECONDS.toNanos(YIELD_MILLIS);
                    }
                    isFailing = false;
                } catch (InterruptedException e) {
                    LOG.debug("the campaign for `" + candidate.getRole() + "` was interrupted");
                } catch (RuntimeException e) {
                    if (!isFailing) {
                        LOG.warn("cannot campaign for `" + candidate.getRole() + "`, retrying: " + e.getMessage());
                    }
                    isFailing = true;
                }
            }
        } finally {
            isStopped = true;
            ended.complete(null);
        }
    }

    /** Serves one term, and releases the lock. Returns false if the candidate has failed. */
    private boolean serve() {
        try {
            synchronized (this) {
                if (isStopped) {
                    return true;
                }
                term = new Term();
            }
            var current = term;
            current.grant.onLost(loss -> current.yield());
            boolean hasLed = call("onGranted", () -> lead(current));
            current.yield();
            Thread.interrupted();
            call("onRevoked", () -> candidate.onRevoked(current));
            call("a listener", () -> events.publishOnRevoked(source, current, current.getRole()));
            return hasLed;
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

    /** Returns false if the callback has failed. An interrupt is the normal end of a term. */
    private boolean call(String name, CheckedRunnable<InterruptedException> callback) {
        try {
            callback.run();
            return true;
        } catch (InterruptedException e) {
            return true;
        } catch (Throwable e) {
            LOG.warn(name + " failed for the role `" + candidate.getRole() + "`", e);
            return false;
        }
    }
}
