package palisade;

import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.stream.Collectors;

/** Reads the keys with a prefix at one moment of each shard, from the start of a watch. */
final class Listing {
    private final Map<String, Item> items = new HashMap<>();
    /** The rows since the listing last began. */
    private long rows;

    private Listing() {
    }

    /** Returns null if the watch is rejected. It runs without the lock. */
    static List<Item> read(Proxies proxies, String prefix, boolean isStale) throws InterruptedException {
        String members = Json.members("prefix", prefix, "consistency", isStale ? null : "linearizable");
        var watcher = new Watcher<>(proxies, members, "", new Inbox.Events(), proxies.hub.closed, true);
        try {
            return new Listing().collect(watcher);
        } catch (Failure failure) {
            if (!failure.isRejection()) {
                throw failure.toPublic();
            }
            proxies.hub.log(System.Logger.Level.WARNING, Failure.withHint("the list of "
                    + Failure.quoted(prefix) + " may not be of one moment, because a watch was rejected: "
                    + failure.getMessage(), "allow /v1/watch"));
            return null;
        } finally {
            proxies.hub.run(() -> watcher.over.set(Failure.CANCELLED));
        }
    }

    private List<Item> collect(Watcher<Event> watcher) throws InterruptedException {
        var proxies = watcher.proxies;
        long patience = proxies.hub.get(proxies::patience);
        long furthest = 0;
        for (long end = Clock.now() + patience; Clock.now() < end;) {
            long deadline = end;
            var event = proxies.hub.within(() -> watcher.take(deadline));
            if (event == null) {
                break;
            } else if (event.kind() == Event.Kind.LISTED) {
                return items.keySet().stream().sorted(Holdings.BY_BYTES).map(items::get)
                        .collect(Collectors.toCollection(ArrayList::new));
            }
            apply(event);
            // A listing that keeps breaking at the same point counts as silence.
            if (rows > furthest) {
                furthest = rows;
                end = Clock.now() + patience;
            }
        }
        throw new UnavailableException(proxies.hub.get(proxies::unavailable));
    }

    private void apply(Event event) {
        rows += event.kind() == Event.Kind.ROW ? 1 : 0;
        if (event.kind() == Event.Kind.LISTING) {
            items.clear();
            rows = 0;
        } else if (event.setsKey()) {
            items.put(event.key(), Item.of(event));
        } else if (event.removesKey()) {
            items.remove(event.key());
        }
    }
}
