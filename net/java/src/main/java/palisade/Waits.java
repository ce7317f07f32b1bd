package palisade;

import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.SortedMap;
import java.util.TreeMap;

/** The claims of a session that are queued in the cluster. One request waits for all of them. */
final class Waits {
    /** How many claims of a session may wait on their first request instead. */
    static final int OWN_MAX = 2;

    /** How long the older of two waits has to end when a third is needed. */
    private static final long END_TIME = 100 * Clock.MILLISECOND;

    /** The claims that wait on their first request. */
    int own;

    private final Session session;
    private final SortedMap<Long, Waiter> queued = new TreeMap<>();
    /** At most two, the newest last. */
    private final List<Call> open = new ArrayList<>();
    /** A new wait is about to start, or starts when one of the two has ended. */
    private boolean isDue;
    private Timer.Task ultimatum;

    private static final class Waiter {
        final Request claim;
        final Signal done = new Signal();
        ClaimAnswer grant;

        Waiter(Request claim) {
            this.claim = claim;
        }
    }

    Waits(Session session) {
        this.session = session;
    }

    /** Waits until a queued claim is granted. It returns null if the claim has to ask again, or at the alarm. */
    ClaimAnswer awaitGrant(Request claim, Signal life, Limit limit, long alarm) throws InterruptedException {
        var waiter = new Waiter(claim);
        queued.put(claim.ticket, waiter);
        try {
            startSoon();
            if (!limit.awaitUntil(alarm, waiter.done, life) && limit.isOver()) {
                throw limit.failure();
            }
        } finally {
            queued.remove(claim.ticket);
        }
        life.throwCause();
        waiter.done.throwCause();
        return waiter.grant;
    }

    /** The start is deferred, so that the claims of one batch share a wait. */
    private void startSoon() {
        if (!isDue) {
            isDue = true;
            session.proxies.hub.after(0, this::start);
        }
    }

    private void start() {
        if (open.size() == 2) {
            var older = open.get(0);
            ultimatum = session.proxies.hub.after(END_TIME, () -> older.abandon(Failure.CANCELLED));
            return;
        }
        isDue = false;
        if (!queued.isEmpty() && !session.over.isSet()) {
            var wait = session.call(Request.WAIT, "");
            wait.wait = session.longestWait();
            wait.parts = queued.values().stream().map(waiter -> waiter.claim).toList();
            open.add(wait);
            session.proxies.start(wait, null, session.over).done.listen(() -> ended(wait));
        }
    }

    private void ended(Call wait) {
        if (wait.done.cause() != Failure.CANCELLED) {
            deliver(wait, wait.done.cause());
        }
        boolean isNewest = open.get(open.size() - 1) == wait;
        open.remove(wait);
        if (ultimatum != null) {
            ultimatum.cancel();
            ultimatum = null;
            session.proxies.hub.after(0, this::start);
        } else if (isNewest) {
            startSoon();
        }
    }

    /** Passes the outcome of a wait on to the claims that still wait. */
    private void deliver(Call wait, Failure failure) {
        Map<Long, ClaimAnswer> ended = failure == null ? wait.reply.result() : Map.of();
        for (var claim : wait.parts) {
            var waiter = failure != null || ended.containsKey(claim.ticket) ? queued.remove(claim.ticket) : null;
            if (waiter != null) {
                waiter.grant = ended.get(claim.ticket);
                waiter.done.set(failure);
            }
        }
    }
}
