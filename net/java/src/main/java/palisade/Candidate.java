package palisade;

import java.lang.System.Logger.Level;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.ExecutionException;
import java.util.function.Consumer;

/** A candidate that campaigns repeatedly in an election until it is closed. {@link Client#lead} creates a candidate. */
public final class Candidate implements AutoCloseable {
    private final Client client;
    private final Hub hub;
    private final String key;
    /** Null for no limit. */
    private final Duration maxHold;
    private final Signal stopped;
    private final List<Thread> threads = new ArrayList<>();
    private Throwable failure;

    private interface Round {
        void run() throws Throwable;
    }

    Candidate(Client client, String key, String value, Duration maxHold, Work<Leadership, ?> onElected,
            Consumer<? super LostException> onLost, Consumer<Optional<Leader>> onLeader) {
        this.client = client;
        this.key = key;
        this.maxHold = maxHold;
        hub = client.hub;
        stopped = hub.get(client.closing.begun::child);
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
                    hub.log(Level.ERROR, "the candidate for `" + key + "` stopped: " + e);
                    stopped.set(Failure.CANCELLED);
                }
            });
        }
    }

    private void warn(String outage) {
        hub.log(Level.WARNING, "cannot campaign for `" + key + "`, retrying: " + outage);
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

    private void waitOut(UnavailableException outage) throws InterruptedException {
        warn(outage.getMessage());
        hub.perform(() -> new Limit(client.proxies, stopped).awaitUntil(Clock.now() + 5 * Clock.SECOND));
    }

    /** Serves one term. */
    private void serve(String value, Work<Leadership, ?> onElected, Consumer<? super LostException> onLost)
            throws Throwable {
        long began = Clock.now();
        Leadership leadership;
        try {
            leadership = hub.call(() -> campaign(value));
        } catch (UnavailableException outage) {
            waitOut(outage);
            return;
        }
        Throwable thrown = null;
        try {
            work(leadership, onElected);
        } catch (Throwable e) {
            thrown = e;
        }
        var loss = resign(leadership);
        if (hub.get(stopped::isSet)) {
            return;
        } else if (thrown != null && loss == null && !isOutageSince(began, thrown)) {
            throw thrown;
        } else if (thrown != null && !(thrown instanceof InterruptedException)) {
            hub.log(Level.WARNING, "the leader's work for `" + key + "` failed "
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

    /** Interrupts only the work, so that no interrupt is left for the resignation or the next campaign. */
    private void work(Leadership leadership, Work<Leadership, ?> onElected) throws Exception {
        var thread = Thread.currentThread();
        var returned = new Signal();
        var over = leadership.claim.over;
        hub.run(() -> {
            client.closing.protect(leadership.claim, returned);
            stopped.listenUntil(returned, thread::interrupt);
            over.listenUntil(returned, () -> {
                if (over.cause() != Failure.RELEASED) {
                    thread.interrupt();
                }
            });
        });
        try {
            if (!thread.isInterrupted()) {
                onElected.run(leadership);
            }
        } finally {
            hub.run(returned::set);
            Thread.interrupted();
        }
    }

    private static LostException resign(Leadership leadership) {
        try {
            leadership.close();
            return null;
        } catch (LostException loss) {
            return loss;
        }
    }

    private void observe(Consumer<Optional<Leader>> onLeader) throws InterruptedException {
        try (var leaders = client.observe(key)) {
            Runnable close = leaders::close;
            hub.run(() -> stopped.listen(close));
            while (true) {
                Optional<Leader> leader;
                try {
                    leader = leaders.next();
                } catch (UnavailableException outage) {
                    hub.run(() -> stopped.unlisten(close));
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
     * Stops the candidate. If the candidate is leading, this method interrupts the work, and waits until the work has
     * returned and the client has resigned. The method does not wait if you call it from a callback, or if the calling
     * thread is interrupted.
     */
    @Override
    public void close() {
        hub.run(() -> stopped.set(Failure.CANCELLED));
        try {
            for (var thread : threads.contains(Thread.currentThread()) ? List.<Thread>of() : threads) {
                thread.join();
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
