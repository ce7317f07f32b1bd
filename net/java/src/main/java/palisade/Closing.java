package palisade;

import java.util.HashMap;
import java.util.List;
import java.util.Map;

/** Closes a client, without handing over any key while a leader's work is still running. */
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
        var valid = sessions.valid();
        hub.closed.set(Failure.CLOSED);
        if (terms.isEmpty()) {
            calls = closeAll(valid);
            Signal.all(calls).listen(proxies::close);
        } else {
            calls = List.of();
            closeAfterWork(valid).listen(proxies::close);
        }
    }

    private static List<Signal> closeAll(List<Session> valid) {
        return valid.stream().map(Session::close).toList();
    }

    /** The work may hold any key of any session. The result is set when the sessions have ended. */
    private Signal closeAfterWork(List<Session> valid) {
        terms.forEach((claim, term) -> {
            if (term.thread != Thread.currentThread()) {
                hub.log(System.Logger.Level.WARNING, "the leader's work for `" + claim.key + "` is still running, so "
                        + "the client's keys are left to expire; hint: return from the work when it is interrupted");
            }
        });
        var ended = new Signal();
        Signal.all(terms.values().stream().map(Term::returned).toList())
                .listenUntil(ended, () -> Signal.all(closeAll(valid)).listen(ended::set));
        // Dropping a tie before the sessions have expired would release their keys.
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
