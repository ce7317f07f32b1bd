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
        void run() throws Exception;
    }

    Candidate(Client client, String key, String value, Duration maxHold, Work<Leadership, ?> onElected,
            Consumer<? super LostException> onLost, Consumer<Optional<Leader>> onLeader) {
        this.client = client;
        this.key = key;
        this.maxHold = maxHold;
        hub = client.hub;
        stopped = hub.get(hub.closed::child);
        threads.add(Hub.daemon("candidate", () -> repeat(() -> serve(value, onElected, onLost))));
        if (onLeader != null) {
            threads.add(Hub.daemon("observer", () -> repeat(() -> observe(onLeader))));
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

    private void waitOut(UnavailableException outage) throws InterruptedException {
        hub.log(Level.WARNING, "cannot campaign for `" + key + "`, retrying: " + outage.getMessage());
        hub.perform(() -> new Limit(client.proxies, stopped).awaitUntil(Clock.now() + 5 * Clock.SECOND));
    }

    /** Serves one term. */
    private void serve(String value, Work<Leadership, ?> onElected, Consumer<? super LostException> onLost)
            throws Exception {
        Leadership leadership;
        try {
            leadership = hub.call(() -> client.campaign(key, value, true, new Limit(client.proxies, stopped), maxHold));
        } catch (UnavailableException outage) {
            waitOut(outage);
            return;
        }
        Exception thrown = null;
        LostException loss;
        try {
            work(leadership, onElected);
        } catch (Exception e) {
            thrown = e;
        } finally {
            loss = resign(leadership);
        }
        if (loss == null && thrown != null) {
            throw thrown;
        } else if (loss != null && onLost != null && !hub.get(stopped::isSet)) {
            // The interrupt or a refused fence may have caused any exception.
            Optional.ofNullable(thrown).ifPresent(loss::addSuppressed);
            onLost.accept(loss);
        }
    }

    /** Interrupts only the work, so that no interrupt is left for the resignation or the next campaign. */
    private void work(Leadership leadership, Work<Leadership, ?> onElected) throws Exception {
        var thread = Thread.currentThread();
        var returned = new Signal();
        var over = leadership.claim.over;
        hub.run(() -> {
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
}
