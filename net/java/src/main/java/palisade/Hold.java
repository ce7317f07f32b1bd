package palisade;

import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Objects;
import java.util.function.Consumer;

/**
 * Something that the client holds until it is released or lost: a lock, a leadership, a run or a registration.
 *
 * <p>The client treats a hold as lost before the cluster can grant the key to another client, unless an operator takes
 * the key away. However, a paused JVM notices the loss too late. Therefore, send the fencing token with every write to
 * the protected resource.
 */
public abstract sealed class Hold permits Grant, Locks, Registration {
    private static final long RELEASE_TIME = 10 * Clock.SECOND;

    final Client client;
    final Hub hub;
    final Thread caller = Thread.currentThread();
    /** The number of the latest job that may have acquired this hold. */
    long jobsBefore;
    /** Its work is a future, which can run jobs in any thread. */
    boolean isOfFuture;

    private final List<? extends Tenure> tenures;
    /** Whether a listener has been called. Work that returns afterward may be half done. */
    private boolean wasTold;

    Hold(Client client, List<? extends Tenure> tenures) {
        this.client = client;
        this.tenures = tenures;
        hub = client.hub;
        jobsBefore = hub.jobs.latest();
    }

    /** Returns whether the hold is neither lost nor released. This checks the local clock, and sends no request. */
    public final boolean isValid() {
        return !remaining().isZero();
    }

    /**
     * Returns how long the hold stays valid if no further renewal succeeds, or zero if the hold has ended. Use this
     * duration as the timeout of a write to the protected resource.
     */
    public final Duration remaining() {
        long least = Clock.NEVER;
        for (var tenure : tenures) {
            long left = tenure.peek();
            if (left <= 0) {
                // The lock is needed only once, to make the loss final.
                left = tenure.over.isSet() ? 0 : hub.get(tenure::remaining);
            }
            least = Math.min(least, left);
        }
        return Duration.ofNanos(least);
    }

    /**
     * Checks that the hold is still valid. This uses the local clock, and sends no request.
     *
     * @throws LostException if the hold was lost or released
     */
    public final void check() {
        if (!isValid()) {
            hub.run(() -> tenures.forEach(Tenure::check));
        }
    }

    /**
     * Returns whether the work under this hold should end, because the hold has ended or the client is closing. While
     * the client {@linkplain Client#close waits for the work}, the hold is still valid. A job that may have seen such
     * a request to stop is not recorded as a success.
     */
    public final boolean shouldStop() {
        boolean isAsked = isAskedToStop();
        if (isAsked) {
            hub.run(() -> {
                cutJobsShort();
                hub.jobs.cutShort(run -> run.level.block.thread == Thread.currentThread());
            });
        }
        return isAsked || !isValid();
    }

    private boolean isAskedToStop() {
        return tenures.get(0).stopRequest.isSet();
    }

    /** The work has been told to stop, which affects the jobs that may be around it or inside it. */
    final void cutJobsShort() {
        hub.jobs.cutShort(run -> run.number <= jobsBefore || run.caller == caller
                || (isOfFuture && hub.closing.isSet()));
    }

    /**
     * Adds a listener that is called once, in one of the client's threads, when the hold is lost or the client is
     * closed. The listener is also called if that has already happened. The listener is not called if you release the
     * hold first.
     *
     * <p>If {@link Client#close} waits for the work under this hold, and does not interrupt that work, the listener is
     * called at the start of that wait. The work may then stop early, so a lock or a run ends with
     * {@link LostException} even if the work returns normally.
     */
    public final void onLost(Consumer<? super LostException> listener) {
        Objects.requireNonNull(listener);
        hub.run(() -> {
            var told = new Signal();
            for (var tenure : tenures) {
                tenure.remaining();
                Runnable tell = () -> {
                    if (!told.isSet() && tenure.over.cause() != Failure.RELEASED) {
                        var loss = tenure.over.isSet() ? tenure.loss() : new LostException(
                                "the work under " + Failure.quoted(tenure.key)
                                        + " must stop: its client or candidate is closing");
                        hub.tell(() -> listener.accept(loss));
                        wasTold = true;
                        if (!tenure.over.isSet()) {
                            cutJobsShort();
                        }
                        if (hub.closing.isSet() && tenure instanceof Reentry.Level level && level.block != null) {
                            client.closing.blocks.toldThreads.add(level.block.thread);
                        }
                        told.set();
                    }
                };
                tenure.over.listenUntil(told, tell);
                if (tenure.stopsByListener) {
                    tenure.stopRequest.listenUntil(tenure.over, tell);
                }
            }
        });
    }

    /** Whether a normal return of the work is a failure. A leader's work is expected to return when it is told. */
    final boolean mayHaveStoppedEarly() {
        return !(this instanceof Leadership)
                && (wasTold || (isAskedToStop() && client.closing.blocks.toldThreads.contains(Thread.currentThread())));
    }

    final LostException stoppedEarly() {
        String key = tenures.get(0).key;
        return new LostException("the work under " + Failure.quoted(key) + " may be incomplete: the client was closed");
    }

    /** Ends all tenures before it waits for any. An interrupt ends only that wait. */
    final void release() {
        hub.run(() -> {
            var releases = new ArrayList<Signal>(tenures.size());
            tenures.forEach(tenure -> releases.add(tenure.stop(Failure.RELEASED)));
            for (var tenure : tenures) {
                if (tenure.over.cause() != Failure.RELEASED) {
                    throw tenure.loss();
                }
            }
            boolean isCutShort = mayHaveStoppedEarly();
            awaitConfirmation(releases);
            if (isCutShort) {
                cutJobsShort();
                throw stoppedEarly();
            }
        });
    }

    private void awaitConfirmation(List<Signal> releases) {
        try {
            hub.perform(() -> {
                long end = Clock.now() + RELEASE_TIME;
                for (var release : releases) {
                    var why = client.proxies.limit().awaitUntil(end, release) ? release.cause() : null;
                    // A lease that ends only now was valid for all of the work.
                    if (why != null && why.kind != Failure.Kind.CLOSED && why.kind != Failure.Kind.LAPSED) {
                        throw why;
                    }
                }
            });
        } catch (InterruptedException e) {
            Thread.currentThread().interrupt();
        }
    }
}
