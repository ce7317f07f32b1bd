package palisade;

import java.lang.ref.Reference;
import java.lang.ref.WeakReference;
import java.time.Duration;
import java.util.Optional;

/**
 * A stream of updates from a watch. A feed continues through broken connections and outages. Each feed uses one
 * connection and one thread until you close it, or until it is garbage collected.
 *
 * @param <T> the type of an update
 */
public final class Feed<T> implements AutoCloseable {
    private static final Failure CLOSED = new Failure(Failure.Kind.CLOSED, "the feed is closed");

    private final Watcher<T> watcher;

    Feed(Proxies proxies, String field, String key, String cursor, Inbox<T> inbox) {
        proxies.isolation.check();
        watcher = new Watcher<>(proxies, Json.members(field, key), cursor, inbox, proxies.hub.stopping, false);
        closeIfAbandoned(new WeakReference<>(this), watcher);
    }

    /** A {@link java.lang.ref.Cleaner} would need a thread that outlasts the client. */
    private static void closeIfAbandoned(Reference<?> feed, Watcher<?> watcher) {
        if (feed.get() == null) {
            watcher.over.set(CLOSED);
        } else if (!watcher.over.isSet()) {
            watcher.proxies.hub.after(Clock.SECOND, () -> closeIfAbandoned(feed, watcher));
        }
    }

    /**
     * Waits for the next update, and returns it.
     *
     * @throws RefusedException if the watch is not allowed
     * @throws UnavailableException if the cluster has never responded to this client
     * @throws IllegalStateException if the feed or the client is closed
     */
    public T next() throws InterruptedException {
        return take(Clock.NEVER);
    }

    /** Waits as {@link #next()} does, but returns an empty {@code Optional} if {@code timeout} expires first. */
    public Optional<T> next(Duration timeout) throws InterruptedException {
        return Optional.ofNullable(take(Clock.after(Clock.notNegative(timeout, "the timeout"))));
    }

    private T take(long deadline) throws InterruptedException {
        try {
            return watcher.proxies.hub.call(() -> watcher.take(deadline));
        } finally {
            Reference.reachabilityFence(this);
        }
    }

    /** Closes the feed. Calls that are waiting in {@link #next()} throw {@link IllegalStateException}. */
    @Override
    public void close() {
        watcher.proxies.hub.run(() -> watcher.over.set(CLOSED));
    }
}
