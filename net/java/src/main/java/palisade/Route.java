package palisade;

import java.net.InetAddress;
import java.util.ArrayDeque;
import java.util.Deque;
import java.util.List;

/** One address of a URL, with its idle connections. */
final class Route {
    /** Of one pool. */
    private static final int IDLE_MAX = 1024;

    final Endpoint endpoint;
    /** Null for a Unix socket, and until the name has been resolved. */
    InetAddress ip;
    Failure failure;
    /** When it last failed, or 0 if it has answered since. The lowest is tried first. */
    long shunned;

    private final Deque<Connection> forCalls = new ArrayDeque<>();
    /** Renewals have connections of their own, which other requests cannot use up. */
    private final Deque<Connection> forRenewals = new ArrayDeque<>();
    private Timer.Task sweep;

    Route(Endpoint endpoint, InetAddress ip) {
        this.endpoint = endpoint;
        this.ip = ip;
    }

    private Deque<Connection> pool(Request request) {
        return request.lease != null ? forRenewals : forCalls;
    }

    /** The connection that was used last, or null. */
    Connection take(Request request) {
        return pool(request).pollLast();
    }

    void keep(Hub hub, Request request, Connection connection) {
        var pool = pool(request);
        if (pool.size() == IDLE_MAX) {
            pool.remove().close();
        }
        connection.idleSince = Clock.now();
        pool.add(connection);
        if (sweep == null) {
            sweep(hub);
        }
    }

    /** Closes the connections that have been idle for a minute. */
    private void sweep(Hub hub) {
        for (var pool : List.of(forCalls, forRenewals)) {
            while (!pool.isEmpty() && Clock.now() - pool.peek().idleSince >= Clock.MINUTE) {
                pool.remove().close();
            }
        }
        sweep = forCalls.isEmpty() && forRenewals.isEmpty() ? null : hub.after(Clock.MINUTE / 4, () -> sweep(hub));
    }

    /** Closes the idle connections. The next connection may reach another proxy. */
    void hangUp() {
        for (var pool : List.of(forCalls, forRenewals)) {
            pool.forEach(Connection::close);
            pool.clear();
        }
    }

    @Override
    public String toString() {
        return endpoint.address + (endpoint.address.isName() && ip != null ? " (" + ip.getHostAddress() + ")" : "");
    }
}
