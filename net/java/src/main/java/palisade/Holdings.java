package palisade;

import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Collection;
import java.util.Comparator;
import java.util.HashSet;
import java.util.List;
import java.util.Set;
import java.util.SortedMap;
import java.util.TreeMap;

/** Takes locks and sets of locks. */
final class Holdings {
    /** All clients take keys in this order. That of strings differs, because they are UTF-16. */
    static final Comparator<String> BY_BYTES =
            Comparator.comparing(key -> key.getBytes(StandardCharsets.UTF_8), Arrays::compareUnsigned);

    private static final int KEYS_MAX = 64;
    /** How long a call that has failed waits for its releases, so that an immediate retry finds the keys free. */
    private static final long RETREAT_TIME = 250 * Clock.MILLISECOND;
    /** How many conflicts a client logs. */
    private static final int CONFLICTS_MAX = 1000;

    private final Client client;
    /** The pairs of resource and key whose conflict has been logged. */
    private final Set<List<String>> conflicts = new HashSet<>();

    Holdings(Client client) {
        this.client = client;
    }

    Lock lock(String key, LockOptions options) throws InterruptedException {
        String resource = options.resourceFor(key);
        var granted = client.hub.call(() -> {
            var lock = take(key, resource, options, client.proxies.claimLimit().until(options.deadline()), List.of());
            start(lock, options);
            return lock;
        });
        takeOver(options.settings.fenceAt, List.of(granted));
        return granted;
    }

    /** Releases the grants unless all takeovers succeed. */
    void takeOver(FenceAt fenceAt, List<? extends Grant> grants) throws InterruptedException {
        try {
            fenceAt.takeOver(grants);
        } catch (Throwable failure) {
            client.hub.insist(() -> retreat(grants));
            throw failure;
        }
    }

    private Lock take(String key, String resource, LockOptions options, Limit limit, List<Lock> earlier)
            throws InterruptedException {
        limit.checkStops();
        var settings = options.settings;
        var mode = new Reentry.Mode(resource, settings.isShared, settings.poolSize != null, settings.hasQuarantine);
        var inner = settings.isReentrant ? client.reentry.enter(key, mode, settings.isConfined) : null;
        if (inner != null) {
            return new Lock(client, inner);
        } else if (settings.timeout == null) {
            client.reentry.checkEndlessWait(key, mode);
        }
        client.proxies.isolation.check();
        var wish = new Wish(Request.ACQUIRE, key, LockOptions.members(resource, settings.poolSize) + Json.members(
                "shared", mode.isShared() ? true : null, "quarantine", mode.hasQuarantine() ? true : null),
                options.waits(), limit);
        wish.isShared = mode.isShared();
        wish.isPool = mode.isPool();
        wish.hasQuarantine = mode.hasQuarantine();
        wish.earlier = earlier;
        wish.trace = settings.trace != null ? settings.trace : Trace.ofLock(client, key);
        Claim claim;
        try {
            claim = wish.obtain(client.sessions);
        } catch (Throwable failure) {
            if (settings.trace == null) {
                wish.trace.fail(failure);
            }
            throw failure;
        }
        wish.trace.grant(claim);
        if (claim.answer.poolSize != 0) {
            client.hub.log(System.Logger.Level.WARNING,
                    "pool " + Failure.quoted(key) + " has size " + claim.answer.poolSize + ", not the requested "
                            + settings.poolSize);
        }
        warnOfConflict(claim);
        return new Lock(client, client.reentry.add(claim, mode, settings.isConfined));
    }

    void warnOfConflict(Claim claim) {
        String key = claim.key;
        var conflict = claim.answer.conflict;
        if (conflict != null && conflicts.size() < CONFLICTS_MAX && conflicts.add(List.of(conflict.resource(), key))) {
            client.hub.log(System.Logger.Level.WARNING, Failure.unhinted("the keys `" + key + "` and `"
                    + conflict.other() + "` both protect the resource `" + conflict.resource() + "`")
                    + "; hint: use one key for each resource");
        }
    }

    /** A set starts only with its last key, because a caller that still waits must not delay a close. */
    private static void start(Lock lock, LockOptions options) {
        lock.level.open(Blocks.Kind.LOCK, options.settings.hasCallback || lock.claim.hasQuarantine);
        if (lock.level.isFirst) {
            lock.claim.limitTo(options.settings.maxHold);
        }
    }

    Locks lockAll(Collection<String> keys, LockOptions options) throws InterruptedException {
        var resources = new TreeMap<String, String>(BY_BYTES);
        for (String key : new HashSet<>(keys)) {
            resources.put(key, options.resourceFor(key));
            Json.members("key", key); // Invalid Unicode has no place in the order.
        }
        if (resources.isEmpty() || resources.size() > KEYS_MAX || options.settings.poolSize != null) {
            throw new IllegalArgumentException("lockAll takes 1 to " + KEYS_MAX + " keys, not "
                    + (options.settings.poolSize != null ? "a pool" : resources.size()));
        } else if (options.resourceOf != null && new HashSet<>(resources.values()).size() < resources.size()) {
            throw new IllegalArgumentException("two keys cannot protect the same resource; "
                    + "hint: give each key its own resource with LockOptions.resourceOf");
        }
        var granted = client.hub.call(() -> {
            var limit = client.proxies.claimLimit().until(options.deadline());
            for (int round = 0;; round++) {
                var locks = takeAll(resources, options, limit);
                if (locks != null) {
                    locks.forEach(lock -> start(lock, options));
                    return new Locks(client, locks);
                }
                limit.awaitUntil(Clock.now() + Clock.backoff(round));
            }
        });
        takeOver(options.settings.fenceAt, granted.grants());
        return granted;
    }

    /** Keeps all locks or none. It returns null if one was lost before the last was granted. */
    private List<Lock> takeAll(SortedMap<String, String> resources, LockOptions options, Limit limit)
            throws InterruptedException {
        var taken = new ArrayList<Lock>();
        var broken = new Signal();
        boolean isComplete = false;
        try {
            for (var entry : resources.entrySet()) {
                var lock = take(entry.getKey(), entry.getValue(), options, limit.or(broken), taken);
                taken.add(lock);
                lock.level.over.listenUntil(broken, () -> broken.set(Failure.CANCELLED));
            }
            isComplete = taken.stream().allMatch(lock -> lock.level.remaining() > 0);
        } catch (Failure failure) {
            if (!broken.isSet()) {
                throw failure;
            }
        } finally {
            broken.set(Failure.CANCELLED);
            if (!isComplete) {
                retreat(taken);
            }
        }
        return isComplete ? taken : null;
    }

    private void retreat(List<? extends Grant> taken) throws InterruptedException {
        var releases = new ArrayList<Signal>();
        for (var lock : taken) {
            lock.claim.isGiven &= !lock.level.isFirst; // No work has run, so quarantine does not apply.
            releases.add(lock.level.stop(Failure.RELEASED));
        }
        long end = Clock.now() + RETREAT_TIME;
        for (var release : releases) {
            client.proxies.limit().awaitUntil(end, release);
        }
    }
}
