package palisade;

import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Objects;
import java.util.function.Consumer;

/**
 * What locks, leaderships, runs and registrations have in common: they last until they are given up or lost. A hold is
 * lost before anybody else can be granted its key, unless an operator steps in. A JVM that pauses notices that too
 * late, so send the fence with every write.
 */
public abstract sealed class Hold permits Grant, Locks, Registration {
    final Client client;
    final Hub hub;

    private final List<? extends Tenure> tenures;

    Hold(Client client, List<? extends Tenure> tenures) {
        this.client = client;
        this.tenures = tenures;
        hub = client.hub;
    }

    /** Reads the clock, and tells whether the hold has been neither lost nor given up. */
    public final boolean isValid() {
        return !remaining().isZero();
    }

    /** Tells how long the hold stays valid without a further renewal, or zero. Use it as the timeout of a write. */
    public final Duration remaining() {
        return Duration.ofNanos(hub.get(() -> tenures.stream().mapToLong(Tenure::remaining).min().orElseThrow()));
    }

    /** Throws {@link LostException} unless the hold is valid. */
    public final void check() {
        hub.run(() -> tenures.forEach(Tenure::check));
    }

    /**
     * Calls the listener once, in a thread of the client, when the hold is lost or the client is closed. It is also
     * called if that has happened already, but not if you give up the hold first.
     */
    public final void onLost(Consumer<? super LostException> listener) {
        Objects.requireNonNull(listener);
        hub.run(() -> {
            var told = new Signal();
            for (var tenure : tenures) {
                tenure.remaining();
                tenure.over.listenUntil(told, () -> {
                    if (!told.isSet() && tenure.over.cause() != Failure.RELEASED) {
                        told.set();
                        var loss = tenure.loss();
                        hub.tell(() -> listener.accept(loss));
                    }
                });
            }
        });
    }

    /** Ends all tenures before it waits for any. An interrupt ends only that wait. */
    final void release() {
        var releases = new ArrayList<Signal>();
        hub.run(() -> {
            tenures.forEach(tenure -> releases.add(tenure.stop(Failure.RELEASED)));
            for (var tenure : tenures) {
                client.holdings.remove(tenure);
            }
            for (var tenure : tenures) {
                if (tenure.over.cause() != Failure.RELEASED) {
                    throw tenure.loss();
                }
            }
        });
        try {
            hub.perform(() -> {
                for (var release : releases) {
                    if (client.proxies.limit().awaitUntil(Clock.NEVER, release) && release.cause() != Failure.CLOSED) {
                        release.throwCause();
                    }
                }
            });
        } catch (InterruptedException e) {
            Thread.currentThread().interrupt();
        }
    }
}
