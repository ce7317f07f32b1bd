package palisade;

import java.util.HashMap;
import java.util.HashSet;
import java.util.LinkedHashMap;
import java.util.Map;
import java.util.Set;
import java.util.StringJoiner;

/**
 * Asks all addresses for their cluster before the client uses any. With two clusters, a lock could have two holders. A
 * check lasts until an address has answered.
 */
final class Check {
    /** How long the other addresses have after the first answer, and how long a failure counts as news. */
    private static final long CHECK_TIME = Clock.SECOND;
    /** How long a silent address keeps its connection while no other answers. */
    private static final long PROBE_TIME = 30 * Clock.SECOND;

    private final Proxies proxies;
    private final Signal over;
    private final Map<Route, String> ids = new LinkedHashMap<>();
    private final Map<Route, Failure> failures = new HashMap<>();
    /** The routes whose failure an attempt has reported. */
    private final Set<Route> reported = new HashSet<>();
    private long staleAt = Long.MIN_VALUE;
    /** How many look-ups and requests are under way. */
    private int open;
    /** Is set and replaced at each failure. */
    private Signal news = new Signal();

    private Check(Proxies proxies) {
        this.proxies = proxies;
        over = proxies.stopped.child();
    }

    /**
     * Returns when an attempt on the route may be sent. A route that has failed in the check fails the attempt, which
     * so gets the usual retries.
     */
    static void await(Proxies proxies, Route route, Limit limit) throws InterruptedException {
        if (proxies.endpoints.size() == 1 && route.ip == null) {
            route.endpoint.locate(route, limit);
        }
        if (proxies.identity.name().isEmpty() && proxies.routes().size() > 1) {
            if (proxies.check == null || proxies.check.over.isSet()) {
                proxies.check = new Check(proxies);
            }
            proxies.check.pass(route, limit);
        }
    }

    private void pass(Route route, Limit limit) throws InterruptedException {
        if (ids.isEmpty() && (reported.contains(route) || Clock.now() >= staleAt)) {
            askAll(route.endpoint);
        }
        while (!over.isSet() && !failures.containsKey(route)) {
            limit.await(over, news);
        }
        over.throwCause();
        if (!over.isSet() || !ids.containsKey(route)) {
            reported.add(route);
            throw failures.getOrDefault(route, Failure.NO_ANSWER);
        }
    }

    private void askAll(Endpoint wanted) {
        staleAt = Clock.now() + CHECK_TIME;
        failures.clear();
        reported.clear();
        for (var endpoint : proxies.endpoints) {
            if (endpoint == wanted || Math.max(endpoint.restUntil, endpoint.refusesUntil) <= Clock.now()) {
                open++;
                proxies.hub.spawn(() -> proxies.hub.run(() -> ask(endpoint)));
            }
        }
    }

    private void ask(Endpoint endpoint) {
        var first = endpoint.routes.get(0);
        try {
            endpoint.locate(first, new Limit(proxies, over));
            over.throwCause();
            endpoint.routes.forEach(this::probe);
        } catch (Failure failure) {
            fail(first, failure);
        } catch (InterruptedException e) {
            fail(first, Failure.CANCELLED);
        } finally {
            countDown();
        }
    }

    private void probe(Route route) {
        open++;
        var attempt = new Attempt(proxies, route, new Request(Request.CLUSTER_ID, ""), over);
        var timer = proxies.hub.after(PROBE_TIME, attempt::cancel);
        attempt.start((reply, failure) -> {
            if (failure != null) {
                fail(route, attempt.over.isSet() ? Failure.NO_ANSWER : failure);
            } else if (!over.isSet()) {
                ids.put(route, reply.result());
                proxies.hub.after(CHECK_TIME, this::conclude);
            }
            timer.cancel();
            attempt.cancel();
            countDown();
        });
    }

    private void fail(Route route, Failure why) {
        failures.put(route, why);
        var told = news;
        news = new Signal();
        told.set();
    }

    private void countDown() {
        if (--open == 0 && !ids.isEmpty()) {
            conclude();
        }
    }

    private void conclude() {
        if (over.isSet()) {
            return;
        }
        if (Set.copyOf(ids.values()).size() > 1) {
            var found = new StringJoiner(", ", "the URLs lead to different clusters (", ")");
            ids.forEach((route, id) -> found.add(route + " serves cluster " + id));
            over.set(new Failure(Failure.Kind.MIXTURE,
                    found + Failure.HINT + "correct the URLs, or set clusterId or PALISADE_CLUSTER_ID"));
            return;
        }
        // A name that had only one address may have told an ID meanwhile.
        if (proxies.identity.name().isEmpty()) {
            ids.forEach((route, id) -> proxies.identity.recognize(route.endpoint, id, false));
        }
        for (var route : proxies.routes()) {
            route.shunned = ids.containsKey(route) ? route.shunned : Clock.now();
        }
        over.set();
    }
}
