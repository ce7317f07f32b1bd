package palisade;

import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Collection;
import java.util.Comparator;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.SortedMap;
import java.util.TreeMap;

/** Takes locks, and knows which thread has taken which. */
final class Holdings {
    /** All clients take keys in this order. That of strings differs, because they are UTF-16. */
    static final Comparator<String> BY_BYTES =
            Comparator.comparing(key -> key.getBytes(StandardCharsets.UTF_8), Arrays::compareUnsigned);

    private static final int KEYS_MAX = 64;
    /** How long a call that has failed waits for its releases, so that an immediate retry finds the keys free. */
    private static final long RETREAT_TIME = 250 * Clock.MILLISECOND;

    private final Client client;
    /** The grants that are not closed, by key. A lost one stays until its thread takes the key again. */
    private final Map<String, List<Held>> byKey = new HashMap<>();

    /** The mode is null for what cannot be entered again. */
    private record Held(Thread thread, Claim claim, Mode mode) { }

    private record Mode(String resource, boolean isShared, boolean isPool) { }

    /** A lock inside a lock of the same key. Its end releases nothing. */
    private static final class Level extends Tenure {
        private final Claim outer;

        Level(Claim outer) {
            super(outer.session, outer.key, outer.over);
            this.outer = outer;
        }

        @Override
        long lease() {
            return outer.remaining();
        }

        @Override
        Signal giveUp() {
            return Signal.past();
        }
    }

    Holdings(Client client) {
        this.client = client;
    }

    private List<Held> ofThisThread(String key) {
        return byKey.getOrDefault(key, List.of()).stream().filter(held -> held.thread == Thread.currentThread())
                .toList();
    }

    boolean holds(String key) {
        return ofThisThread(key).stream().anyMatch(held -> held.claim.remaining() > 0);
    }

    /** Records a leadership or a run. */
    Claim add(Claim claim) {
        return add(claim, null);
    }

    private Claim add(Claim claim, Mode mode) {
        var all = byKey.computeIfAbsent(claim.key, unused -> new ArrayList<>());
        all.removeIf(held -> held.claim.over.isSet()
                && (held.thread == Thread.currentThread() || !held.thread.isAlive()));
        all.add(new Held(Thread.currentThread(), claim, mode));
        return claim;
    }

    void remove(Tenure tenure) {
        var all = byKey.get(tenure.key);
        if (all != null && all.removeIf(held -> held.claim == tenure) && all.isEmpty()) {
            byKey.remove(tenure.key);
        }
    }

    Lock lock(String key, LockOptions options) throws InterruptedException {
        String resource = options.resourceFor(key);
        return client.hub.call(() -> {
            var lock = take(key, resource, options, client.proxies.limit().until(options.deadline()));
            lock.tenure.limitTo(options.settings.maxHold);
            return lock;
        });
    }

    private Lock take(String key, String resource, LockOptions options, Limit limit) throws InterruptedException {
        var settings = options.settings;
        var mode = new Mode(resource, settings.isShared, settings.poolSize != null);
        var mine = settings.isReentrant ? ofThisThread(key) : List.<Held>of();
        if (!mine.isEmpty()) {
            return reenter(mine.get(mine.size() - 1), mode);
        }
        var wish = new Wish("/v1/locks/acquire", key, Json.members("resource", resource,
                "advisory", resource == null ? true : null, "shared", mode.isShared ? true : null,
                "of", settings.poolSize), options.waits(), limit);
        wish.isShared = mode.isShared;
        wish.isPool = mode.isPool;
        var claim = add(wish.obtain(client.sessions), mode);
        if (claim.answer.poolSize != 0) {
            client.hub.log(System.Logger.Level.WARNING,
                    "pool `" + key + "` has size " + claim.answer.poolSize + ", not the requested "
                            + settings.poolSize);
        }
        return new Lock(client, claim, claim);
    }

    private Lock reenter(Held held, Mode wanted) {
        var had = held.mode;
        if (had == null || !Objects.equals(had.resource, wanted.resource) || had.isPool != wanted.isPool
                || (had.isShared && !wanted.isShared)) {
            throw new IllegalStateException("cannot re-enter `" + held.claim.key + "`: the outer lock has different "
                    + "options; hint: use the same resource and mode as for the outer lock");
        }
        held.claim.check();
        return new Lock(client, held.claim, new Level(held.claim));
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
        return client.hub.call(() -> {
            var limit = client.proxies.limit().until(options.deadline());
            for (int round = 0;; round++) {
                var locks = takeAll(resources, options, limit);
                if (locks != null) {
                    locks.forEach(lock -> lock.tenure.limitTo(options.settings.maxHold));
                    return new Locks(client, locks);
                }
                limit.pause(Clock.backoff(round));
            }
        });
    }

    /** Keeps all locks or none. It returns null if one was lost before the last was granted. */
    private List<Lock> takeAll(SortedMap<String, String> resources, LockOptions options, Limit limit)
            throws InterruptedException {
        var taken = new ArrayList<Lock>();
        var broken = new Signal();
        boolean isComplete = false;
        try {
            for (var entry : resources.entrySet()) {
                var lock = take(entry.getKey(), entry.getValue(), options, limit.or(broken));
                taken.add(lock);
                lock.tenure.over.listenUntil(broken, () -> broken.set(Failure.CANCELLED));
            }
            isComplete = taken.stream().allMatch(lock -> lock.tenure.remaining() > 0);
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

    private void retreat(List<Lock> taken) throws InterruptedException {
        var releases = new ArrayList<Signal>();
        for (var lock : taken) {
            releases.add(lock.tenure.stop(Failure.RELEASED));
            remove(lock.tenure);
        }
        long end = Clock.now() + RETREAT_TIME;
        for (var release : releases) {
            client.proxies.limit().awaitUntil(end, release);
        }
    }
}
