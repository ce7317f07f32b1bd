package palisade;

import java.time.Duration;
import java.util.Collections;
import java.util.List;
import java.util.Optional;
import java.util.SortedMap;
import java.util.TreeMap;
import java.util.function.Function;

/**
 * A stream of updates from a watch. A feed continues through broken connections and outages. Each feed uses one
 * connection and one thread until you close it.
 *
 * @param <T> the type of an update
 */
public final class Feed<T> implements AutoCloseable {
    private static final Failure CLOSED = new Failure(Failure.Kind.CLOSED, "the feed is closed");

    private final Watcher watcher;
    private final boolean takesAll;
    /** Returns null if the events bring nothing new. */
    private final Function<List<Event>, T> fold;

    private Feed(Watcher watcher, boolean takesAll, Function<List<Event>, T> fold) {
        this.watcher = watcher;
        this.takesAll = takesAll;
        this.fold = fold;
        // A block that waits for an update would delay the closing of the client.
        var hub = watcher.proxies.hub;
        hub.run(() -> hub.nextStop().listenUntil(watcher.over, () -> watcher.over.set(Failure.CLOSED)));
    }

    static Feed<Event> events(Proxies proxies, String field, String key, String cursor) {
        return new Feed<>(new Watcher(proxies, field, key, cursor, false), false, events -> events.get(0));
    }

    static Feed<SortedMap<String, String>> members(Proxies proxies, String prefix) {
        var members = new TreeMap<String, String>();
        return new Feed<>(new Watcher(proxies, "prefix", prefix, "", true), true, events -> {
            boolean isNew = false;
            for (var event : events) {
                if (event.kind() == Event.Kind.LISTING) {
                    members.clear();
                } else if (event.setsKey()) {
                    members.put(event.key(), event.value());
                } else if (event.removesKey()) {
                    members.remove(event.key());
                } else {
                    continue;
                }
                isNew = true;
            }
            return isNew ? Collections.unmodifiableSortedMap(new TreeMap<>(members)) : null;
        });
    }

    static Feed<Optional<Leader>> leaders(Proxies proxies, String key) {
        return new Feed<>(new Watcher(proxies, "key", key, "", true), false, new Function<>() {
            private Optional<Leader> shown;

            @Override
            public Optional<Leader> apply(List<Event> events) {
                var before = shown;
                for (var event : events) {
                    if (List.of("leads", "elected", "proclaimed").contains(event.what())) {
                        shown = Optional.of(Leader.of(event));
                    } else if (event.kind() == Event.Kind.LISTING || event.space().equals("lock")) {
                        shown = Optional.empty();
                    }
                }
                return shown == null || shown.equals(before) ? null : shown;
            }
        });
    }

    /**
     * Waits for the next update, and returns it.
     *
     * @throws RefusedException if the watch is not allowed
     * @throws UnavailableException if the cluster has never responded to this client
     * @throws IllegalStateException if the feed or the client is closed
     */
    public T next() throws InterruptedException {
        return watcher.proxies.hub.callTracked(() -> take(Clock.NEVER));
    }

    /**
     * Waits for the next update, but no longer than {@code timeout}.
     *
     * @return the update, or an empty {@code Optional} if the timeout expired first
     * @throws RefusedException if the watch is not allowed
     * @throws UnavailableException if the cluster has never responded to this client
     * @throws IllegalStateException if the feed or the client is closed
     */
    public Optional<T> next(Duration timeout) throws InterruptedException {
        long deadline = Clock.after(Clock.notNegative(timeout, "the timeout"));
        return Optional.ofNullable(watcher.proxies.hub.callTracked(() -> take(deadline)));
    }

    /** Returns null at the deadline. */
    T take(long deadline) throws InterruptedException {
        while (true) {
            var events = watcher.take(deadline, takesAll);
            T step = events.isEmpty() ? null : fold.apply(events);
            if (step != null || events.isEmpty()) {
                return step;
            }
        }
    }

    /** Closes the feed. Calls that are waiting in {@link #next()} throw {@link IllegalStateException}. */
    @Override
    public void close() {
        watcher.proxies.hub.run(() -> watcher.over.set(CLOSED));
    }
}
