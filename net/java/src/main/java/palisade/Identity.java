package palisade;

import java.lang.System.Logger.Level;
import java.util.HexFormat;
import java.util.Locale;

/** Which cluster is the client's own. An empty text stands for an ID that is not known. */
final class Identity {
    /** How long a URL must have named a new cluster before the client takes that for a restore. */
    private static final long RESTORE_TIME = 2 * Clock.SECOND;

    /** As it was given. It may be an ID of 32 digits, which only proxies can check. */
    final String pin;
    /** Runs when the client has moved to a restored cluster. */
    Runnable onMove;
    /** The ID in the latest accepted answer. It is known even under a pin of 32 digits. */
    String answering = "";

    private final Proxies proxies;
    private volatile String id;
    private long heardAt;

    Identity(Proxies proxies, String given) {
        this.proxies = proxies;
        pin = given.toLowerCase(Locale.ROOT);
        if (!pin.isEmpty() && !isId(pin) && !pin.matches("[0-9a-f]{32}(-[0-9a-f]{16})?")) {
            throw new IllegalArgumentException("invalid cluster ID " + Failure.quoted(given)
                    + "; hint: set clusterId or "
                    + "PALISADE_CLUSTER_ID to the 16 hexadecimal digits that `palisade status` prints");
        }
        id = isId(pin) ? pin : pin.substring(Math.min(33, pin.length()));
    }

    static boolean isId(String text) {
        boolean isId = text.length() == 16;
        for (int i = 0; isId && i < text.length(); i++) {
            isId = HexFormat.isHexDigit(text.charAt(i));
        }
        return isId;
    }

    /** What requests name as their cluster. It needs no lock. */
    String name() {
        return pin.isEmpty() ? id : pin;
    }

    /** Fails if a real answer is from another cluster. The first ID comes from the check, or the only address. */
    void recognize(Endpoint from, String named, boolean isRefused) {
        if (name().isEmpty() && !named.isEmpty() && !isRefused) {
            id = named;
        }
        if (isRefused && pin.isEmpty() && named.equals(id)) {
            return; // The attempt was sent before the client moved.
        }
        if (isRefused || (!named.isEmpty() && !id.isEmpty() && !named.equals(id))) {
            String why = "the proxy belongs to cluster " + (named.isEmpty() ? "(unknown)" : named)
                    + ", not to cluster " + name() + "; hint: check the URLs and the cluster ID";
            if (!from.hasStrayed) {
                from.hasStrayed = true;
                proxies.hub.log(Level.ERROR, "ignoring " + from.address + ": " + why);
            }
            followRestore(from, named);
            throw new Failure(Failure.Kind.OTHER_CLUSTER, why);
        }
        if (!named.isEmpty()) {
            from.hasServed = true;
            answering = named;
            heardAt = Clock.now();
        }
        proxies.isReached = true;
    }

    /** Moves the client to the cluster that a URL names, if that has replaced the client's own everywhere. */
    private void followRestore(Endpoint from, String named) {
        long now = Clock.now();
        from.failedAt = now;
        if (!pin.isEmpty() || named.isEmpty() || !from.hasServed) {
            return;
        }
        if (!from.stranger.equals(named) || from.namedSince <= heardAt) {
            from.stranger = named;
            from.namedSince = now;
        }
        if (now - from.namedSince < RESTORE_TIME
                || proxies.endpoints.stream().anyMatch(other -> other.failedAt < from.namedSince)) {
            return;
        }
        proxies.hub.log(Level.ERROR, "cluster " + id + " was restored or replaced by cluster " + named
                + ", so all sessions have ended");
        id = named;
        for (var other : proxies.endpoints) {
            other.hasServed = other == from;
            other.hasStrayed = false;
            other.stranger = "";
        }
        onMove.run();
    }
}
