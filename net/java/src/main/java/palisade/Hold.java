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
    static final long RELEASE_TIME = 10 * Clock.SECOND;

    final Client client;
    final Hub hub;
    /** Turns the hold invalid, although its work can still write. It is the signal of a close, or that of a place. */
    volatile Signal signal;
    /** Asks the work to stop. A candidate can do so while the leadership is still valid. */
    volatile Signal stopRequest;
    /** If not null: passes that request to the loss listeners. This is for a future, which cannot be interrupted. */
    Signal stopNotice;

    private final List<? extends Tenure> tenures;

    Hold(Client client, List<? extends Tenure> tenures) {
        this.client = client;
        this.tenures = tenures;
        hub = client.hub;
        signal = hub.stopping;
        stopRequest = signal;
    }

    /**
     * Returns whether the hold is neither lost nor released, and no {@linkplain Client#close close} or
     * {@linkplain Client#share share} has told its work to stop. This checks the local clock, and sends no request.
     */
    public final boolean isValid() {
        return !remaining().isZero();
    }

    /**
     * Returns how long the hold stays valid if no further renewal succeeds, or zero if the hold has ended. Use this
     * duration as the timeout of a write to the protected resource.
     */
    public final Duration remaining() {
        long least = signal.isSet() ? 0 : Clock.NEVER;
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
            checkHeld();
            throw hub.get(() -> tenures.get(0).loss(signal.cause()));
        }
    }

    /** Passes after the signal of a close too, so that the work can save a checkpoint. */
    final void checkHeld() {
        hub.run(() -> tenures.forEach(Tenure::check));
    }

    /** Returns whether the work should end, because the hold is no longer valid or its {@link Candidate} is closed. */
    public final boolean shouldStop() {
        return stopRequest.isSet() || !isValid();
    }

    /**
     * Adds a listener that is called once, in one of the client's threads, when the hold is lost or a
     * {@linkplain Client#close close} or {@linkplain Client#share share} tells the work to stop. The listener is also
     * called if that has already happened. It is not called if you release the hold first.
     */
    public final void onLost(Consumer<? super LostException> listener) {
        Objects.requireNonNull(listener);
        hub.run(() -> {
            var told = new Signal();
            for (var tenure : tenures) {
                tenure.remaining();
                Runnable tell = () -> {
                    if (!told.isSet() && tenure.over.cause() != Failure.RELEASED) {
                        String why = signal.cause() == null || signal.cause() == Failure.CLOSED
                                ? "its client or candidate is closing" : signal.cause().getMessage();
                        var loss = tenure.over.isSet() ? tenure.loss() : new LostException(
                                "the work under " + Failure.quoted(tenure.key) + " must stop: " + why);
                        hub.tell(() -> listener.accept(loss));
                        told.set();
                    }
                };
                tenure.over.listenUntil(told, tell);
                signal.listenUntil(tenure.over, tell);
                if (stopNotice != null) {
                    stopNotice.listenUntil(tenure.over, tell);
                }
            }
        });
    }

    /** Ends all tenures before it waits for any. An interrupt ends only that wait. */
    final void release() {
        hub.run(() -> {
            // The outcome is decided first, because the end of the last block gives the signal.
            var why = hub.stopping.isSet() ? Failure.CLOSED : Failure.RELEASED;
            var releases = new ArrayList<Signal>(tenures.size());
            tenures.forEach(tenure -> releases.add(tenure.stop(why)));
            var lost = tenures.stream().filter(tenure -> tenure.over.cause() != Failure.RELEASED).findFirst();
            if (lost.isEmpty() || lost.get().over.cause() == why) {
                awaitConfirmation(releases);
            }
            if (lost.isPresent()) {
                throw lost.get().loss();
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
