package palisade;

import java.net.URI;
import java.time.Duration;
import java.util.Objects;
import java.util.function.Consumer;
import java.util.function.Function;
import javax.sql.DataSource;

/**
 * The options for acquiring a lock. Start with {@link #resource}, {@link #resourceOf(Function)} or {@link #advisory}.
 * By default, a lock is exclusive and the wait has no timeout.
 *
 * <p>Options are immutable. Each method returns a modified copy.
 */
public final class LockOptions {
    /** Null for an advisory lock. */
    final Function<String, String> resourceOf;
    final Settings settings;

    static final class Settings implements Cloneable {
        boolean isShared;
        boolean isReentrant;
        boolean isConfined;
        boolean hasCallback;
        boolean hasQuarantine;
        Integer poolSize;
        Duration timeout;
        Duration maxHold;
        Integer maxPlaces;
        Duration stopTimeout = Duration.ofSeconds(30);
        FenceAt fenceAt = FenceAt.NOWHERE;
        /** Null unless an adapter has begun the wait. */
        Trace trace;

        private Settings copy() {
            try {
                return (Settings) clone();
            } catch (CloneNotSupportedException e) {
                throw new AssertionError(e);
            }
        }
    }

    private LockOptions(Function<String, String> resourceOf, Settings settings) {
        this.resourceOf = resourceOf;
        this.settings = settings;
    }

    /**
     * Returns options for a fenced lock. The resource is the thing that the lock protects, such as a database or a
     * file. The resource should check the lock's fencing token on every write.
     */
    public static LockOptions resource(String resource) {
        Objects.requireNonNull(resource);
        return resourceOf(key -> resource);
    }

    /**
     * Returns options for fenced locks whose resource is computed from the key, for example with
     * {@code resourceOf(map::get)}. {@link Client#lockAll} needs a different resource for each key.
     */
    public static LockOptions resourceOf(Function<String, String> resourceOfKey) {
        return new LockOptions(Objects.requireNonNull(resourceOfKey), new Settings());
    }

    /**
     * Returns options for an advisory lock, whose fencing token no resource checks. Use an advisory lock if running
     * twice would only waste work.
     */
    public static LockOptions advisory() {
        return new LockOptions(null, new Settings());
    }

    private LockOptions with(Consumer<Settings> change) {
        var copy = settings.copy();
        change.accept(copy);
        if (copy.hasQuarantine && copy.maxHold != null) {
            throw new IllegalArgumentException(
                    "cannot combine quarantine with maxHold, which would release the key while the work is running");
        }
        return new LockOptions(resourceOf, copy);
    }

    /**
     * Returns a copy that takes over at these resources before your code gets the lock, in addition to the resources of
     * earlier calls. {@link Client#lockAll} takes over for each key, in the order of the keys. A call that re-enters a
     * lock skips the resources at which the grant has already taken over.
     */
    public LockOptions fenceAt(FenceAt resources) {
        return with(copy -> copy.fenceAt = copy.fenceAt.and(resources));
    }

    /** Returns a copy that takes over at a database. See {@link FenceAt#of(DataSource)}. */
    public LockOptions fenceAt(DataSource database) {
        return fenceAt(FenceAt.of(database));
    }

    /** Returns a copy that takes over through a connection. See {@link FenceAt#of(java.sql.Connection)}. */
    public LockOptions fenceAt(java.sql.Connection database) {
        return fenceAt(FenceAt.of(database));
    }

    /** Returns a copy that takes over at a gate. See {@link FenceAt#of(URI)}. */
    public LockOptions fenceAt(URI gate) {
        return fenceAt(FenceAt.of(gate));
    }

    /** Returns a copy that takes over with your function. See {@link FenceAt#of(FenceAt.Takeover)}. */
    public LockOptions fenceAt(FenceAt.Takeover takeover) {
        return fenceAt(FenceAt.of(takeover));
    }

    /** Returns a copy that takes over with your function, and waits for a future that the function returns. */
    public LockOptions fenceAt(FenceAt.ReturningTakeover takeover) {
        return fenceAt(FenceAt.of(takeover));
    }

    /** Returns a copy for a shared lock, which several shared holders can hold at the same time. */
    public LockOptions shared() {
        return with(copy -> copy.isShared = true);
    }

    /**
     * Returns a copy that takes any free place in a pool with this many places. An existing pool keeps its size. The
     * request fails if the pool has always had more places. For any other difference, the client logs a warning.
     */
    public LockOptions poolOf(int places) {
        return with(copy -> copy.poolSize = places);
    }

    /** Returns a copy that waits at most this long for the lock. With zero, the call does not join the queue. */
    public LockOptions timeout(Duration timeout) {
        return with(copy -> copy.timeout = Clock.notNegative(timeout, "the timeout"));
    }

    /**
     * Returns a copy with a maximum hold time. This long after the grant, the client treats the lock as lost, and then
     * releases the key. Other locks are not affected. A call that re-enters a lock ignores this option.
     */
    public LockOptions maxHold(Duration longest) {
        MaxHold.checked(Objects.requireNonNull(longest));
        return with(copy -> copy.maxHold = longest);
    }

    /**
     * Returns a copy for a re-entrant lock. If the calling thread already holds the key, the thread gets the same grant
     * again, with a new handle. The key is released when all handles are closed, in any order.
     *
     * <p>Re-entering a lock that is lost but not yet closed throws {@link LostException}. The thread gets a new grant
     * instead if the lock has exceeded {@link #maxHold}, or if {@link Client#holds} has reported the loss.
     */
    public LockOptions reentrant() {
        return with(copy -> copy.isReentrant = true);
    }

    /**
     * Returns a copy that keeps the key locked if the session expires, until an operator releases the key. Use it for
     * work that must never overlap, on a resource that cannot check fences.
     *
     * @throws IllegalArgumentException if the options have a {@linkplain #maxHold maximum hold time}
     */
    public LockOptions quarantine() {
        return with(copy -> copy.hasQuarantine = true);
    }

    /** Returns a copy with which {@link Client#share} holds at most this many places, instead of 256. */
    public LockOptions maxPlaces(int most) {
        return with(copy -> copy.maxPlaces = most);
    }

    /**
     * Returns a copy with which the work of {@link Client#share} has this long to stop, instead of 30 s. After that
     * time, the client treats the place as lost, and releases it.
     */
    public LockOptions stopTimeout(Duration longest) {
        return with(copy -> copy.stopTimeout = Clock.notNegative(longest, "the stop timeout"));
    }

    /**
     * Returns a copy for one lock, whose wait an adapter has begun. The client ends the wait at the grant, and reports
     * the hold. After a failure, the adapter tries again or ends the wait itself.
     */
    public LockOptions traced(Trace wait) {
        return with(copy -> copy.trace = wait);
    }

    /** The members of a request for a lock. The resource and the size of the pool can be null. */
    static String members(String resource, Number poolSize) {
        return Json.members("resource", resource, "advisory", resource == null ? true : null, "of", poolSize);
    }

    /** The options of a call that by default does not wait. */
    LockOptions hasty() {
        return settings.timeout != null ? this : timeout(Duration.ZERO);
    }

    /**
     * Returns a copy with your promise that only the acquiring thread closes the lock, as in a try-with-resources
     * statement. The cluster can then report a deadlock as certain. A wait without a timeout for the thread's own lock
     * throws {@link IllegalStateException}. {@link Client#withLock} needs no such promise.
     */
    public LockOptions confined() {
        return with(copy -> copy.isConfined = true);
    }

    /** The options of a lock that the client releases after a callback. */
    LockOptions wrapped() {
        return with(copy -> {
            copy.isConfined = true;
            copy.hasCallback = true;
        });
    }

    LockOptions withoutTimeout() {
        return with(copy -> copy.timeout = null);
    }

    boolean waits() {
        return settings.timeout == null || !settings.timeout.isZero();
    }

    /** When a wait that begins now ends. */
    long deadline() {
        return waits() ? Clock.after(settings.timeout) : Clock.NEVER;
    }

    /** Calls the application's function. It returns null for an advisory lock. */
    String resourceFor(String key) {
        Objects.requireNonNull(key, "key");
        String resource = resourceOf == null ? null : resourceOf.apply(key);
        if (resourceOf != null && (resource == null || resource.isEmpty())) {
            throw new IllegalArgumentException(
                    Failure.quoted(key)
                            + " has no resource; hint: name what the lock protects, or use LockOptions.advisory()");
        }
        return resource;
    }
}
