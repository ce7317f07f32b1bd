package palisade;

import java.lang.System.Logger.Level;
import java.util.ArrayList;
import java.util.HashSet;
import java.util.List;
import java.util.Set;
import java.util.StringJoiner;
import java.util.function.Function;
import java.util.function.Predicate;
import javax.net.ssl.SSLSocketFactory;

/** All places that the client may ask, and what it knows about them. */
final class Proxies {
    /** After failures for this long, an election no longer explains them. */
    private static final long ELECTION_TIME = 4 * Clock.SECOND;

    final Hub hub;
    final List<Endpoint> endpoints = new ArrayList<>();
    /** Its value is null if there is no token. */
    final Credential<String> token;
    /** Its value is null for the CAs of the JVM. */
    final Credential<SSLSocketFactory> authorities;
    final Identity identity;
    final Isolation isolation;
    /** Set after the client has closed its sessions. It ends all attempts. */
    final Signal stopped = new Signal();
    /** There has been a real answer that was not from another cluster. */
    boolean isReached;
    /** A request has failed on all routes, and none has been answered since. */
    boolean isInOutage;
    /** Run when an outage begins. */
    final Set<Runnable> outageListeners = new HashSet<>();
    /** The latest check of the addresses, or null. */
    Check check;
    /** The route that has answered last, or null. */
    Route last;
    /** How much of a call's patience is for each route. */
    long routeTime = Request.ANSWER_TIME;

    private final boolean isDefault;
    /** When the first attempt failed since the last answer. */
    private long failingSince = Clock.NEVER;
    private boolean hasWarned;
    private final Set<String> blockedPaths = new HashSet<>();
    private int batchBytes;
    private long batchBytesUntil;

    Proxies(Hub hub, String urls, String pin, Credential<String> token, Credential<SSLSocketFactory> authorities,
            Isolation isolation) {
        this.hub = hub;
        this.isolation = isolation;
        this.token = token;
        this.authorities = authorities;
        isDefault = urls.isEmpty();
        identity = new Identity(this, pin);
        for (var address : Address.parseAll(urls)) {
            if (!address.isPrivate() && token.get() != null) {
                throw new IllegalArgumentException(
                        "cannot send the token unencrypted to " + address + "; hint: use https:// or unix:");
            } else if (!address.isPrivate() && authorities.get() != null) {
                hub.logger().log(Level.WARNING,
                        "a CA file or an SSLContext is set, but " + address + " is not encrypted; hint: use https://");
            }
            endpoints.add(new Endpoint(address));
        }
    }

    List<Route> routes() {
        var all = new ArrayList<Route>();
        endpoints.forEach(endpoint -> all.addAll(endpoint.routes));
        return all;
    }

    /** The routes to proxies on this host. */
    List<Route> sockets() {
        return routes().stream().filter(route -> route.endpoint.address.socket() != null).toList();
    }

    /** Long enough to try every route. */
    long patience() {
        return routeTime * Math.max(2, routes().size());
    }

    /** The limit of a call of the application. */
    Limit limit() {
        return new Limit(this, hub.closed);
    }

    /** The limit of a call that acquires a lock or campaigns. */
    Limit claimLimit() {
        return new Limit(this, hub.stopping);
    }

    /** Runs a call until it is answered or its life ends. Without a lane it has a request of its own. */
    Call start(Call call, Lane lane, Signal life) {
        life.listenUntil(call.done, () -> call.abandon(life.cause()));
        if (lane != null) {
            lane.add(List.of(call));
        } else {
            new Flight(this, null, List.of(call)).fly();
        }
        return call;
    }

    /** Starts a call, and waits for its success. */
    Reply ask(Call call, Lane lane, Signal life, Limit limit) throws InterruptedException {
        if (limit.isOver()) {
            throw limit.failure();
        }
        try {
            Runnable retry = () -> {
                if (call.flight != null) {
                    call.flight.leaveOldConnection();
                } else {
                    lane.leaveOldConnections();
                }
            };
            if (!limit.awaitResponse(call.wait, retry, start(call, lane, life).done)) {
                if (limit.hasTimedOut() && call.flight != null) {
                    call.flight.giveUp();
                } else if (limit.hasTimedOut() && lane != null) {
                    lane.hurry();
                }
                throw limit.failure();
            }
        } finally {
            call.abandon(Failure.CANCELLED);
        }
        call.done.throwCause();
        return call.reply;
    }

    void answered(Route route) {
        var from = last != null ? last : endpoints.get(0).routes.get(0);
        if (isInOutage) {
            hub.log(Level.DEBUG, "the cluster is available again at " + route);
        } else if (from != route && from.failure != null) {
            hub.log(Level.DEBUG, "failed over from " + from + " to " + route + ": " + from.failure.getMessage());
        }
        isInOutage = false;
        failingSince = Clock.NEVER;
        hasWarned = false;
        last = route;
        route.failure = null;
        route.shunned = 0;
        route.endpoint.restUntil = 0;
        route.endpoint.refusesUntil = 0;
    }

    /**
     * Makes later attempts begin elsewhere. It drops the route's connections, which may all lead to the one bad proxy
     * behind a load balancer.
     */
    void failed(Route route, Failure why) {
        var endpoint = route.endpoint;
        long now = Clock.now();
        failingSince = Math.min(failingSince, now);
        route.failure = why;
        route.shunned = now;
        endpoint.failedAt = now;
        if (why.kind == Failure.Kind.REFUSED) {
            endpoint.refusesUntil = Math.max(endpoint.refusesUntil, now + why.rest);
        } else {
            endpoint.restUntil = Math.max(endpoint.restUntil, now + why.rest);
        }
        route.hangUp();
    }

    /** Warns once in an outage, because the caller may hide its error, or wait without a limit. */
    void warnIfUnreachable(boolean hasCallFailed) {
        boolean isLasting = Clock.now() - failingSince >= ELECTION_TIME;
        Predicate<Failure> counts = why -> why.mayBeElection() ? isLasting : why.kind != Failure.Kind.REFUSED;
        if (!hasWarned && (hasCallFailed || isLasting)
                && routes().stream().allMatch(route -> route.failure != null && counts.test(route.failure))) {
            hasWarned = true;
            hub.log(Level.WARNING, "cannot reach the cluster" + failures());
        }
    }

    String unavailable() {
        return "the cluster is unavailable" + failures();
    }

    /** What is wrong with each route, for the end of a message. A single hint comes last. */
    String failures() {
        return failures(route -> route.failure);
    }

    String failures(Function<Route, Failure> failureOf) {
        var text = new StringJoiner("; ", " (", ")").setEmptyValue("");
        String hint = null;
        boolean isAnyListening = false;
        for (var route : routes()) {
            var failure = failureOf.apply(route);
            if (failure != null) {
                var parts = failure.getMessage().split(Failure.HINT, 2);
                text.add(route + ": " + parts[0]);
                hint = hint == null && parts.length > 1 ? parts[1] : hint;
            }
            isAnyListening |= failure == null || failure.kind != Failure.Kind.UNREACHABLE;
        }
        if (hint == null) {
            hint = isDefault && !isAnyListening ? "start `palisade dev`, or set PALISADE_URL"
                    : "check that the cluster is running, and check the client's URL or PALISADE_URL";
        }
        return text + Failure.HINT + hint;
    }

    int batchBytesMax() {
        return batchBytesUntil != 0 && Clock.now() < batchBytesUntil ? batchBytes : Lane.BYTES_MAX;
    }

    /**
     * Tells whether a batch has failed only for its size. If so, batches are smaller for a minute, after which the
     * balancer may have changed.
     */
    boolean adapt(Request request, Failure why) {
        if (!request.path.equals(Request.BATCH) || why.status != 413) {
            return false;
        }
        batchBytes = Math.min(request.size() / 2, batchBytesMax());
        batchBytesUntil = Clock.now() + Clock.MINUTE;
        return true;
    }

    /** A gateway that blocks only some paths passes the renewals, so the client would see no outage to warn of. */
    void warnIfBlocked(Attempt attempt, Failure why) {
        String path = attempt.request.path;
        if (!attempt.request.parts.isEmpty() && why.kind == Failure.Kind.MISFIT && blockedPaths.add(path)) {
            hub.log(Level.WARNING, Failure.withHint(attempt.route + ": " + why.getMessage(),
                    "let the gateway pass " + path));
        }
    }

    void close() {
        stopped.set(Failure.CLOSED);
        routes().forEach(Route::hangUp);
        hub.stop();
    }
}
