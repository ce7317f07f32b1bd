package palisade;

import java.util.Collections;
import java.util.HashSet;
import java.util.List;
import java.util.Set;
import java.util.WeakHashMap;

/** Takes a key from its holders, for {@link TestCluster#revoke}. */
final class Revocation {
    /** Of every client in this process, because the code under test may create its own. */
    private static final Set<Sessions> CLIENTS =
            Collections.synchronizedSet(Collections.newSetFromMap(new WeakHashMap<>()));

    private Revocation() {
    }

    static void register(Sessions sessions) {
        CLIENTS.add(sessions);
    }

    static void revoke(Client operator, String key) throws InterruptedException {
        var state = operator.describe(key);
        if (state.holders().isEmpty()) {
            throw new IllegalStateException("cannot revoke " + Failure.quoted(key) + ": nobody holds the key");
        }
        var sessionIds = new HashSet<String>();
        var epochs = new HashSet<Long>();
        // A description lists only the first holders. Grants after the first description belong to successors.
        for (long latest = state.epoch();; state = operator.describe(key)) {
            int before = epochs.size();
            for (var holder : state.holders()) {
                if ((before == 0 || holder.epoch() <= latest) && epochs.add(holder.epoch())) {
                    sessionIds.add(holder.sessionId());
                    operator.hub.perform(() -> release(operator.proxies, key, holder.epoch()));
                }
            }
            if (epochs.size() == before || state.holding() == state.holders().size()) {
                break;
            }
        }
        for (var sessions : List.copyOf(CLIENTS)) {
            sessions.proxies.hub.perform(() -> {
                for (var session : sessions.valid()) {
                    if (sessionIds.contains(session.id)) {
                        session.askForLosses();
                    }
                }
            });
        }
    }

    private static void release(Proxies proxies, String key, long epoch) throws InterruptedException {
        var call = new Call("/v1/locks/force-release",
                Json.members("key", key, "epoch", Long.toUnsignedString(epoch), "reason", "revoked by a test"));
        try {
            proxies.ask(call, null, proxies.hub.closed, proxies.limit().patient(false));
        } catch (Failure failure) {
            if (!failure.is("not_held")) {
                throw failure;
            }
        }
    }
}
