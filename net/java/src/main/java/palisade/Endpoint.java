package palisade;

import java.net.InetAddress;
import java.net.UnknownHostException;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.List;

/** One URL, its routes, and what it has said about its cluster. */
final class Endpoint {
    /** How long a look-up is waited for when addresses are known. */
    private static final long HEAD_START = 50 * Clock.MILLISECOND;

    final Address address;
    /** At least one. */
    List<Route> routes;
    /** From the Retry-After of a balancer. */
    long restUntil;
    /** From the pause that a proxy has asked for. */
    long refusesUntil;
    long failedAt;

    /** It has answered for the client's cluster. */
    boolean hasServed;
    /** It has answered for another cluster, and that was logged. */
    boolean hasStrayed;
    /** The other cluster that it has been naming. */
    String stranger = "";
    long namedSince;

    private Signal lookup = Signal.past();
    private long lookupBegan;

    Endpoint(Address address) {
        this.address = address;
        routes = List.of(new Route(this, address.ip()));
    }

    /** Gives the route its address. The addresses that the name had last serve while DNS is slow or down. */
    void locate(Route route, Limit limit) throws InterruptedException {
        if (!address.isName()) {
            return;
        }
        if (lookup.isSet()) {
            // A look-up outlives its request, so a late answer serves the next request.
            lookup = new Signal();
            lookupBegan = Clock.now();
            limit.proxies().hub.spawn(() -> lookUp(limit.proxies().hub));
        }
        limit.awaitUntil(route.ip == null ? Clock.NEVER : lookupBegan + HEAD_START, lookup);
        if (route.ip == null) {
            throw new Failure(Failure.Kind.UNREACHABLE, "cannot resolve the host name " + address.host());
        }
    }

    private void lookUp(Hub hub) {
        try {
            var ips = List.of(InetAddress.getAllByName(address.host()));
            hub.run(() -> readdress(ips));
        } catch (UnknownHostException e) {
            hub.log(System.Logger.Level.DEBUG, "cannot resolve the host name: " + e.getMessage());
        } finally {
            hub.run(() -> lookup.set());
        }
    }

    /** A route whose address has gone takes a new one, so that an attempt that waits for the look-up goes there. */
    void readdress(List<InetAddress> ips) {
        var kept = new ArrayList<Route>();
        var spare = new ArrayDeque<Route>();
        for (var route : routes) {
            if (route.ip != null && ips.contains(route.ip)) {
                kept.add(route);
            } else {
                route.hangUp();
                spare.add(route);
            }
        }
        for (var ip : ips) {
            if (kept.stream().noneMatch(route -> ip.equals(route.ip))) {
                var route = spare.isEmpty() ? new Route(this, ip) : spare.remove();
                route.ip = ip;
                kept.add(route);
            }
        }
        routes = kept;
    }
}
