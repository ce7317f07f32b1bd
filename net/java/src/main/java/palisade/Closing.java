package palisade;

import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;

/** Closes a client, without handing over a leadership whose work is still running. */
final class Closing {
    /** How long the work of candidates has to return. */
    private static final long WORK_TIME = 10 * Clock.SECOND;

    /** Stops the candidates. Their work can still use the client. */
    final Signal begun = new Signal();
    private final Sessions sessions;
    private final Proxies proxies;
    private final Hub hub;
    /** The terms whose work is running. */
    private final Map<Claim, Term> terms = new HashMap<>();
    /** The calls that tell the cluster. Null until they are sent. */
    private List<Signal> calls;

    private record Term(Thread thread, Signal returned) { }

    Closing(Sessions sessions) {
        this.sessions = sessions;
        proxies = sessions.proxies;
        hub = proxies.hub;
    }

    /** Records that this thread works under a leadership until the signal is set. */
    void protect(Claim leadership, Signal returned) {
        terms.put(leadership, new Term(Thread.currentThread(), returned));
        returned.listen(() -> terms.remove(leadership));
    }

    void close() {
        long start = Clock.now();
        try {
            hub.insist(() -> {
                awaitWork(start);
                if (calls == null) {
                    endSessions();
                }
                awaitCalls();
            });
        } finally {
            hub.threads.join();
        }
    }

    private void awaitWork(long start) throws InterruptedException {
        begun.set(Failure.CLOSED);
        for (var term : List.copyOf(terms.values())) {
            if (term.thread != Thread.currentThread()) {
                proxies.limit().awaitUntil(start + WORK_TIME, term.returned);
            }
        }
        // A job whose result is not on record may run again.
        for (var result : List.copyOf(sessions.results)) {
            proxies.limit().awaitUntil(start + proxies.patience(), result);
        }
    }

    /** Ends all calls, holds and renewals, and only then tells the cluster. */
    private void endSessions() {
        var claims = new HashMap<Session, List<Claim>>();
        sessions.valid().forEach(session -> claims.put(session, List.copyOf(session.claims.values())));
        hub.closed.set(Failure.CLOSED);
        calls = new ArrayList<>();
        var pending = new ArrayList<Signal>();
        claims.forEach((session, all) -> {
            if (all.stream().anyMatch(terms::containsKey)) {
                pending.add(closeAfterWork(session, all));
            } else {
                calls.add(session.close());
            }
        });
        pending.addAll(calls);
        Signal.all(pending).listen(proxies::close);
    }

    /** Releases only the claims without running work. The result is set when the session has ended. */
    private Signal closeAfterWork(Session session, List<Claim> claims) {
        var working = new ArrayList<Signal>();
        for (var claim : claims) {
            var term = terms.get(claim);
            if (term == null) {
                calls.add(session.whileClosing(session.release(claim.ticket, proxies.stopped)));
                continue;
            } else if (term.thread != Thread.currentThread()) {
                hub.log(System.Logger.Level.WARNING, "the leader's work for `" + claim.key + "` is still running, so "
                        + "the leadership is left to expire; hint: return from the work when it is interrupted");
            }
            working.add(term.returned);
        }
        var ended = new Signal();
        Signal.all(working).listenUntil(ended, () -> session.close().listen(ended::set));
        // Dropping a tie before the session has expired would release the leadership.
        hub.after(2 * sessions.ttl, ended::set);
        return ended;
    }

    private void awaitCalls() throws InterruptedException {
        var sent = calls;
        for (var call : sent) {
            new Limit(proxies, proxies.stopped).await(call);
        }
        calls = List.of();
        for (var call : sent) {
            if (call.cause() != null && !call.cause().isLoss()) {
                throw call.cause();
            }
        }
    }
}
