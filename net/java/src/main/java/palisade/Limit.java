package palisade;

import java.util.ArrayList;
import java.util.Collections;
import java.util.List;

/**
 * What ends a wait, beside an interrupt.
 *
 * @param deadline the end of the caller's timeout
 * @param patience when the client gives up of its own accord
 * @param firstContact when the client gives up if the cluster has never answered
 * @param stops signals that end the wait with their cause
 */
record Limit(Proxies proxies, long deadline, long patience, long firstContact, List<Signal> stops) {
    /** How long the cluster has to respond, however short a caller's timeout for a holder is. */
    private static final long RESPONSE_TIME = 3 * Clock.SECOND;

    /** A limit that ends only with this signal. */
    Limit(Proxies proxies, Signal stop) {
        this(proxies, Clock.NEVER, Clock.NEVER, Clock.NEVER, List.of(stop));
    }

    Limit until(long end) {
        return end >= deadline ? this : new Limit(proxies, end, patience, firstContact, stops);
    }

    /** Moves the deadline to this time if it is earlier. */
    Limit notBefore(long time) {
        return time <= deadline ? this : new Limit(proxies, time, patience, firstContact, stops);
    }

    /** The limit of a request that is sent now to find out whether a key is free. */
    Limit forResponse() {
        return deadline == Clock.NEVER ? this : notBefore(Clock.now() + RESPONSE_TIME);
    }

    Limit or(Signal stop) {
        var all = new ArrayList<>(stops);
        all.add(stop);
        return new Limit(proxies, deadline, patience, firstContact, all);
    }

    /**
     * Without a deadline the result ends after a while, so that a wrong URL is an error and not silence. For a call
     * that waits, it does so only if the cluster has never answered.
     */
    Limit patient(boolean waits) {
        if (deadline != Clock.NEVER || (waits && proxies.isReached)) {
            return this;
        }
        long end = Clock.now() + proxies.patience();
        return waits ? new Limit(proxies, deadline, patience, Math.min(firstContact, end), stops)
                : new Limit(proxies, deadline, Math.min(patience, end), firstContact, stops);
    }

    private long end() {
        return Math.min(Math.min(deadline, patience), proxies.isReached ? Clock.NEVER : firstContact);
    }

    private static Signal firstSet(List<Signal> signals) {
        for (var signal : signals) {
            if (signal.isSet()) {
                return signal;
            }
        }
        return null;
    }

    void checkStops() {
        stops.forEach(Signal::throwCause);
    }

    boolean isOver() {
        return firstSet(stops) != null || Clock.hasReached(end());
    }

    boolean hasTimedOut() {
        return firstSet(stops) == null && Clock.hasReached(deadline);
    }

    /** Why the limit is over. */
    Failure failure() {
        var stop = firstSet(stops);
        if (stop != null) {
            return stop.cause();
        }
        proxies.warnIfUnreachable(true);
        return new Failure(Failure.Kind.UNAVAILABLE, proxies.unavailable());
    }

    /** Tells whether one of the signals was set before the limit was over or the time had come. */
    boolean awaitUntil(long time, Signal... any) throws InterruptedException {
        while (firstSet(List.of(any)) == null) {
            if (isOver() || Clock.hasReached(time)) {
                return false;
            }
            var all = new ArrayList<>(stops);
            Collections.addAll(all, any);
            proxies.hub.park(Math.min(time, end()), all);
        }
        return true;
    }

    /**
     * Waits for a response that a proxy may hold back for {@code wait}. The deadline may come before the usual retry,
     * so {@code retry} runs after each third of the time.
     */
    boolean awaitResponse(long wait, Runnable retry, Signal... any) throws InterruptedException {
        if (deadline != Clock.NEVER) {
            long third = Math.max((deadline - Clock.now() - wait) / 3, Clock.MILLISECOND);
            for (long time = Clock.now() + wait + third; !awaitUntil(time, any) && !isOver(); time += third) {
                retry.run();
            }
        }
        return awaitUntil(Clock.NEVER, any);
    }

    /** Waits for one of the signals, and fails if the limit is over first. */
    void await(Signal... any) throws InterruptedException {
        if (!awaitUntil(Clock.NEVER, any)) {
            throw failure();
        }
    }

    /** Sleeps, and fails if the limit is over by then. */
    void pause(long nanos) throws InterruptedException {
        awaitUntil(Clock.now() + nanos);
        if (isOver()) {
            throw failure();
        }
    }
}
