package palisade;

import java.util.HashMap;
import java.util.HashSet;
import java.util.Map;
import java.util.function.Predicate;

/** What a call has met on its way from route to route. */
final class Tour {
    private final Proxies proxies;
    private final Call call;
    /** The latest failure of each route. */
    private final Map<Route, Failure> failures = new HashMap<>();
    /** The pauses that this call was asked for. */
    private final Map<Endpoint, Long> rests = new HashMap<>();
    private int attempts;
    private int rounds;
    /** Since when the failures include a refusal that may be reported. */
    private long refusedSince;
    private boolean hasWarned;

    private Tour(Proxies proxies, Call call) {
        this.proxies = proxies;
        this.call = call;
    }

    /** Records that an attempt of the call has failed or is overdue. */
    static void note(Proxies proxies, Call call, Attempt attempt, Failure why) {
        if (call.tour == null) {
            call.tour = new Tour(proxies, call);
        }
        proxies.failed(attempt.route, why);
        proxies.warnIfBlocked(attempt, why);
        call.tour.failures.put(attempt.route, why);
        call.tour.rests.merge(attempt.route.endpoint, Clock.now() + call.limit(why.rest), Math::max);
        call.tour.attempts += attempt.isOverdue ? 0 : 1;
    }

    /** A doubted refusal that has finished the ticket was the cluster's, and a new ticket would get it again. */
    static Failure reasonFor(Call call, Failure outcome) {
        return call.tour == null || outcome == null || !outcome.problem.get("outcome").is("refused") ? outcome
                : call.tour.failures.values().stream().filter(why -> why.is("bad_request")).findAny().orElse(outcome);
    }

    long restUntil(Endpoint endpoint) {
        return rests.getOrDefault(endpoint, 0L);
    }

    /** Returns the pause before the next round. It ends the call if further rounds are of no use. */
    long endRound(boolean isAnyOpen) {
        // One attempt says little about a load balancer.
        if (attempts >= 2) {
            // A registered key that was not deleted would stay for as long as its session.
            var verdict = call.insists() || call.path.equals(Request.DELETE) ? null : verdict(isAnyOpen);
            proxies.warnIfUnreachable(verdict != null);
            if (verdict != null) {
                call.finish(null, verdict);
                return Clock.NEVER;
            }
            warn();
        }
        return call.limit(Clock.backoff(rounds++));
    }

    private Failure verdict(boolean isAnyOpen) {
        var refusal = failures.values().stream().filter(Failure::isDoubtful).findAny().orElse(null);
        // The result of a job outlasts a change of the token. A token that stays wrong ends the session.
        if (refusal == null || (refusal.status == 401 && call.path.equals(Request.FINISH))) {
            refusedSince = 0;
        } else if (!isAnyOpen && (isEverywhere(Failure::isDoubtful) || proxies.last == null)
                || refusedSince > 0 && Clock.now() - refusedSince >= Request.ANSWER_TIME) {
            return refusal;
        } else if (refusedSince == 0) {
            // Another route may still work, so it gets some time before the refusal is blamed on the caller.
            refusedSince = Clock.now();
        }
        Predicate<Failure> isLocal = why -> why.kind == Failure.Kind.TLS_SETTINGS;
        if (isEverywhere(isLocal)) {
            return failures.values().stream().filter(isLocal).findAny().orElseThrow();
        }
        boolean isNew = !proxies.isReached;
        boolean trustsPin = !proxies.identity.pin.isEmpty() && (isNew || call.isHasty);
        if (isEverywhere(why -> why.kind == Failure.Kind.MISFIT ? isNew
                : trustsPin && why.kind == Failure.Kind.OTHER_CLUSTER)) {
            return new Failure(Failure.Kind.UNAVAILABLE,
                    "no URL serves the cluster's HTTP API" + proxies.failures());
        }
        return null;
    }

    /** Says why a lease has run out during this open or renewal. Older failures of a route explain nothing. */
    static String explainLapse(Call renewal) {
        String hint = "if this process was paused or the cluster was slow, use a longer TTL";
        var tour = renewal == null ? null : renewal.tour;
        if (tour == null) {
            return Failure.HINT + hint;
        }
        String outage = " because the cluster is unavailable" + tour.proxies.failures(tour.failures::get);
        // A pause makes an attempt overdue too.
        return tour.isEverywhere(why -> why != Failure.NO_ANSWER) ? outage : Failure.withHint(outage, hint);
    }

    /** Whether every URL has had a failure of some kind. */
    private boolean isEverywhere(Predicate<Failure> isOfKind) {
        var endpoints = new HashSet<Endpoint>();
        failures.forEach((route, why) -> {
            if (isOfKind.test(why)) {
                endpoints.add(route.endpoint);
            }
        });
        return endpoints.size() == proxies.endpoints.size();
    }

    /** Logs an outage once, however many requests meet it. */
    private void warn() {
        if (!hasWarned && call.failing != null) {
            hasWarned = call.failing.getAsBoolean();
            return;
        }
        if (!hasWarned && !proxies.isInOutage) {
            proxies.isInOutage = true;
            proxies.outageListeners.forEach(Runnable::run);
            proxies.hub.log(System.Logger.Level.DEBUG, "the cluster is unavailable, retrying" + proxies.failures());
        }
        hasWarned = true;
    }
}
