package palisade;

import java.lang.System.Logger.Level;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Objects;
import java.util.Optional;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.TimeUnit;
import java.util.function.Consumer;

/** A candidate that campaigns repeatedly in an election until it is closed. {@link Client#lead} creates a candidate. */
public final class Candidate implements AutoCloseable {
    /** After this many terms in a row whose work has returned immediately, the candidate warns once. */
    private static final int BRIEF_TERMS_MAX = 3;
    /** How long the work has to end after the candidate has stopped. */
    private static final long WORK_TIME = 10 * Clock.SECOND;

    private final Client client;
    private final Hub hub;
    private final String key;
    /** Null for no limit. */
    private final Duration maxHold;
    private final FenceAt fenceAt;
    private final Signal stopped;
    private final List<Thread> threads = new ArrayList<>();
    private Throwable failure;
    /** The latest term, or null. */
    private Term term;
    /** Whether the latest term has reached its work. */
    private boolean hasTakenOver;
    private int briefTerms;
    /** Until when every call of close waits. */
    private long closeBy = Clock.NEVER;

    private interface Round {
        void run() throws Throwable;
    }

    Candidate(Client client, String key, String value, Duration maxHold, FenceAt fenceAt,
            Work<Leadership, Exception> onElected, Consumer<? super LostException> onLost,
            Consumer<Optional<Leader>> onLeader) {
        client.proxies.isolation.check();
        this.client = client;
        this.key = Objects.requireNonNull(key);
        this.maxHold = MaxHold.checked(maxHold);
        this.fenceAt = Objects.requireNonNull(fenceAt, "fenceAt");
        Objects.requireNonNull(value);
        hub = client.hub;
        stopped = hub.get(hub.stopping::child);
        threads.add(hub.threads.create("candidate", () -> repeat(() -> serve(value, onElected, onLost))));
        if (onLeader != null) {
            threads.add(hub.threads.create("observer", () -> repeat(() -> observe(onLeader))));
        }
        threads.forEach(Thread::start);
    }

    private void repeat(Round round) {
        var limit = new Limit(client.proxies, stopped);
        try {
            while (!hub.get(stopped::isSet)) {
                round.run();
                hub.perform(() -> limit.awaitUntil(Clock.now() + Clock.backoff(1)));
            }
        } catch (Throwable e) {
            hub.run(() -> {
                if (!stopped.isSet()) {
                    failure = e;
                    hub.log(Level.ERROR, "the candidate for " + Failure.quoted(key) + " stopped: " + e);
                    stop(WORK_TIME);
                }
            });
        }
    }

    private void warn(String outage) {
        hub.log(Level.WARNING, "cannot campaign for " + Failure.quoted(key) + ", retrying: " + outage);
    }

    private Leadership campaign(String value) throws InterruptedException {
        var proxies = client.proxies;
        Runnable warn = () -> warn(proxies.unavailable());
        if (proxies.isInOutage && proxies.isReached) {
            warn.run();
        }
        proxies.outageListeners.add(warn);
        try {
            return client.campaign(key, value, true, new Limit(proxies, stopped), maxHold);
        } finally {
            proxies.outageListeners.remove(warn);
        }
    }

    private void waitOut(Throwable outage) throws InterruptedException {
        warn(outage.getMessage());
        hub.perform(() -> new Limit(client.proxies, stopped).awaitUntil(Clock.now() + 5 * Clock.SECOND));
    }

    /** Serves one term. */
    private void serve(String value, Work<Leadership, Exception> onElected, Consumer<? super LostException> onLost)
            throws Throwable {
        long began = Clock.now();
        try {
            hub.perform(() -> term = new Term(campaign(value), stopped));
        } catch (UnavailableException outage) {
            waitOut(outage);
            return;
        }
        hasTakenOver = false;
        // As a part of the term, the takeover is interrupted by a loss or a close.
        term.serve((Work.Returning<Leadership, Exception>) leadership -> {
            fenceAt.takeOver(List.of(leadership));
            hasTakenOver = true;
            return Futures.start(onElected, leadership);
        });
        var thrown = term.thrown;
        var loss = term.loss;
        warnOfBriefTerms();
        if (hub.get(stopped::isSet)) {
            return;
        } else if (thrown != null && !hasTakenOver) {
            if (loss == null && !(thrown instanceof TakeoverException failed && failed.mayRecover)) {
                throw thrown;
            }
            waitOut(loss != null ? loss : thrown);
            return;
        } else if (thrown != null && loss == null && !isOutageSince(began, thrown)) {
            throw thrown;
        } else if (thrown != null && !(thrown instanceof InterruptedException)) {
            hub.log(Level.WARNING, "the leader's work for " + Failure.quoted(key) + " failed "
                    + (loss == null ? "in an outage" : "after the leadership was lost") + ", campaigning again: "
                    + thrown);
        }
        if (loss != null && onLost != null) {
            // The interrupt or a refused fence may have caused any exception.
            Optional.ofNullable(thrown).ifPresent(loss::addSuppressed);
            onLost.accept(loss);
        }
    }

    /** Another shard's lease can run out before the leadership's. A key that was lost earlier would fail every term. */
    private static boolean isOutageSince(long began, Throwable thrown) {
        return Failure.chainOf(thrown).anyMatch(cause -> cause instanceof UnavailableException
                || (cause instanceof LostException loss && loss.lapsedAt > began));
    }

    /** The client cannot see a future that the work does not return, but only this effect. */
    private void warnOfBriefTerms() {
        if (briefTerms < BRIEF_TERMS_MAX) {
            briefTerms = term.wasBrief ? briefTerms + 1 : 0;
            if (briefTerms == BRIEF_TERMS_MAX) {
                hub.log(Level.WARNING, "the leader's work for " + Failure.quoted(key)
                        + " returns immediately, which ends each term; "
                        + "hint: if the work continues in a future, return that future");
            }
        }
    }

    /** Returns when the work's time to end is over. */
    private long stop(long workTime) {
        if (closeBy == Clock.NEVER) {
            closeBy = Clock.now() + workTime;
            stopped.set(Failure.CANCELLED);
            hub.after(workTime, this::giveUp);
        }
        return closeBy;
    }

    private Signal giveUp() {
        return term == null ? Signal.past() : term.giveUp();
    }

    private void observe(Consumer<Optional<Leader>> onLeader) throws InterruptedException {
        try (var leaders = client.observe(key)) {
            var closer = hub.get(() -> stopped.listen(leaders::close));
            while (true) {
                Optional<Leader> leader;
                try {
                    leader = leaders.next();
                } catch (UnavailableException outage) {
                    hub.run(closer::cancel);
                    waitOut(outage);
                    return;
                }
                onLeader.accept(leader);
            }
        }
    }

    /**
     * Waits until the candidate has stopped and the leader's work has returned. A candidate stops when it or its client
     * is closed, or after a failure.
     *
     * @throws ExecutionException if the candidate stopped because the cluster rejected a request or a callback threw an
     *     exception
     */
    public void await() throws InterruptedException, ExecutionException {
        for (var thread : threads) {
            thread.join();
        }
        if (failure != null) {
            throw new ExecutionException(failure);
        }
    }

    /**
     * Stops the candidate. If the candidate is leading, this method interrupts the work, and waits at most 10 s until
     * the work has returned and the client has resigned. The method does not wait if the work itself calls it, or if
     * the calling thread is interrupted.
     *
     * <p>If the work is still running after 10 s, the client logs a warning and treats the leadership as lost. The key
     * stays held until the work returns or one more TTL has passed. The client's other keys are not affected.
     */
    @Override
    public void close() {
        close(WORK_TIME);
    }

    void close(long workTime) {
        long end = hub.get(() -> stop(workTime));
        if (Thread.currentThread() == threads.get(0)) {
            return;
        }
        try {
            for (var thread : threads) {
                if (thread != Thread.currentThread()) {
                    TimeUnit.NANOSECONDS.timedJoin(thread, end - Clock.now());
                }
            }
            if (threads.get(0).isAlive()) {
                hub.perform(() -> client.proxies.limit().awaitUntil(Clock.NEVER, giveUp()));
            }
        } catch (InterruptedException e) {
            Thread.currentThread().interrupt();
        }
    }

    @Override
    public String toString() {
        return "Candidate[key=" + key + "]";
    }
}
