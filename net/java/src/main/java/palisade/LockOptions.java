package palisade;

import java.time.Duration;
import java.util.Objects;
import java.util.function.Consumer;
import java.util.function.Function;

/**
 * What a lock protects, and how it is taken. By default it is exclusive, and the wait has no end. Options are
 * immutable: each method returns a changed copy.
 */
public final class LockOptions {
    /** Null for an advisory lock. */
    final Function<String, String> resourceOf;
    final Settings settings;

    static final class Settings {
        boolean isShared;
        boolean isReentrant;
        Integer poolSize;
        Duration timeout;
        Duration maxHold;
    }

    private LockOptions(Function<String, String> resourceOf, Settings settings) {
        this.resourceOf = resourceOf;
        this.settings = settings;
    }

    /** Begins the options of a fenced lock. The resource is what the lock protects, and what checks its fence. */
    public static LockOptions resource(String resource) {
        Objects.requireNonNull(resource);
        return resourceOf(key -> resource);
    }

    /** Begins the options of fenced locks with a resource for each key, such as {@code resourceOf(map::get)}. */
    public static LockOptions resourceOf(Function<String, String> resourceOfKey) {
        return new LockOptions(Objects.requireNonNull(resourceOfKey), new Settings());
    }

    /** Begins the options of a lock whose fence nobody checks, because running twice only wastes work. */
    public static LockOptions advisory() {
        return new LockOptions(null, new Settings());
    }

    private LockOptions with(Consumer<Settings> change) {
        var copy = new Settings();
        copy.isShared = settings.isShared;
        copy.isReentrant = settings.isReentrant;
        copy.poolSize = settings.poolSize;
        copy.timeout = settings.timeout;
        copy.maxHold = settings.maxHold;
        change.accept(copy);
        return new LockOptions(resourceOf, copy);
    }

    /** Admits other shared holders at the same time. */
    public LockOptions shared() {
        return with(copy -> copy.isShared = true);
    }

    /** Asks for any free place of a pool with so many. A pool that exists keeps its size, and the client warns. */
    public LockOptions poolOf(int places) {
        return with(copy -> copy.poolSize = places);
    }

    /** Ends the wait after this time. With zero, the call does not queue. */
    public LockOptions timeout(Duration timeout) {
        return with(copy -> copy.timeout = Clock.notNegative(timeout, "the timeout"));
    }

    /** Makes the lock lost this long after the grant, and then releases the key. Other locks are not affected. */
    public LockOptions maxHold(Duration longest) {
        Clock.checkMaxHold(Objects.requireNonNull(longest));
        return with(copy -> copy.maxHold = longest);
    }

    /**
     * Gives a thread that holds the key the same grant again. The key is released when the outermost lock is closed.
     * If that lock is lost and not yet closed, the call throws {@link LostException}.
     */
    public LockOptions reentrant() {
        return with(copy -> copy.isReentrant = true);
    }

    /** The options of a call that by default does not wait. */
    LockOptions hasty() {
        return settings.timeout != null ? this : timeout(Duration.ZERO);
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
                    "`" + key + "` has no resource; hint: name what the lock protects, or use LockOptions.advisory()");
        }
        return resource;
    }
}
