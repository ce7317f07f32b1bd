package palisade;

import java.util.ArrayList;
import java.util.HashSet;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Set;

/** Gathers calls that depend on the same shard, while it has no place for another flight. */
final class Lane {
    static final int BYTES_MAX = 128 << 10;

    private static final int FLIGHTS_MAX = 2;
    /** A crowd then fills both flights, so client and servers work at the same time. */
    private static final int CALLS_MAX = 128;
    private static final long ANSWER_BYTES_MAX = 8L * Request.LIST_BYTES_MAX;

    private final Proxies proxies;
    private final int callsMax;
    private final Set<Flight> flights = new HashSet<>();
    private final Set<Call> releases = new LinkedHashSet<>();
    private final Set<Call> others = new LinkedHashSet<>();
    private boolean isDispatching;

    Lane(Proxies proxies) {
        this(proxies, CALLS_MAX);
    }

    Lane(Proxies proxies, int callsMax) {
        this.proxies = proxies;
        this.callsMax = callsMax;
    }

    void add(List<Call> calls) {
        for (var call : calls) {
            var queue = queueOf(call);
            queue.add(call);
            // While both flights hang, callers may come and go for any length of time.
            if (call.flight == null || call.isOver()) {
                call.done.listen(() -> queue.remove(call));
            }
        }
        dispatch();
    }

    /** Frees the place of a flight, and takes its unanswered calls back after a pause. */
    void landed(Flight flight, List<Call> left, long pause) {
        if (!left.isEmpty()) {
            proxies.hub.after(pause, () -> add(left));
        }
        flights.remove(flight);
        dispatch();
    }

    /** Is for a call whose time has ended before it got a place. The next one must not spend its time in that way. */
    void hurry() {
        List.copyOf(flights).forEach(Flight::leaveSilence);
    }

    void leaveOldConnections() {
        List.copyOf(flights).forEach(Flight::leaveOldConnection);
    }

    /** Whether calls are waiting for a place, or are in a batch because they had to. */
    boolean isCrowded() {
        return !releases.isEmpty() || !others.isEmpty() || flights.stream().anyMatch(flight -> flight.isBatch);
    }

    /** Fills the free places. */
    private void dispatch() {
        if (isDispatching) {
            return; // A flight has landed as soon as it began.
        }
        isDispatching = true;
        try {
            while (!(releases.isEmpty() && others.isEmpty()) && flights.size() < FLIGHTS_MAX) {
                launch(next(proxies.batchBytesMax()));
            }
        } finally {
            isDispatching = false;
        }
    }

    /** If this throws, the calls stay queued and the place stays free. */
    private void launch(List<Call> calls) {
        var flight = new Flight(proxies, this, calls);
        try {
            flights.add(flight);
            flight.fly();
        } catch (RuntimeException | Error e) {
            flights.remove(flight);
            throw e;
        }
        calls.forEach(call -> queueOf(call).remove(call));
    }

    private Set<Call> queueOf(Call call) {
        return call.path.equals(Request.RELEASE) ? releases : others;
    }

    /** The calls of the next flight. The first call may have any size, because it can go alone. */
    private List<Call> next(int sizeMax) {
        var calls = new ArrayList<Call>();
        long size = 0;
        long answerSize = 0;
        for (var queue : List.of(releases, others)) {
            for (var call : queue) {
                size += call.size();
                answerSize += call.answerSize();
                boolean fits = calls.size() < callsMax && size <= sizeMax && answerSize <= ANSWER_BYTES_MAX;
                if (!fits && !calls.isEmpty()) {
                    return calls;
                }
                calls.add(call);
            }
        }
        return calls;
    }
}
