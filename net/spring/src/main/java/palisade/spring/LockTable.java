package palisade.spring;

import java.time.Duration;
import java.util.ArrayList;
import java.util.Collections;
import java.util.ConcurrentModificationException;
import java.util.HashMap;
import java.util.LinkedHashMap;
import java.util.LinkedList;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import org.apache.commons.logging.Log;
import org.apache.commons.logging.LogFactory;
import palisade.Client;
import palisade.Lock;
import palisade.PalisadeException;
import palisade.Trace;

/** The keys that a registry's threads hold or wait for, and the clients that carry those keys. */
final class LockTable {
    private static final Log LOG = LogFactory.getLog(LockTable.class);
    /** Half of a session's default limit. The rest is for unconfirmed releases and the application. */
    private static final int KEYS_PER_CLIENT = 5_000;
    /** Limits the memory of an application that lets its locks expire, and never unlocks. */
    private static final int EXPIRED_MAX = 10_000;
    private static final Duration CHECK_INTERVAL = Duration.ofSeconds(2);

    final Client client;
    final Probe probe;
    final FailureLog failures = new FailureLog(PalisadeLockRegistry.class);
    final Mutex mutex = new Mutex();
    /** Is never stopped, because locks can outlive the registry. */
    private final Timer timer = new Timer("registry");
    private final Map<String, Entry> entries = new HashMap<>();
    /** The holds that have expired, oldest first. Their threads learn of the loss when they unlock. */
    private final Map<Owner, Hold> expired = new LinkedHashMap<>();
    /** The first client belongs to the application. */
    private final List<Carrier> carriers = new ArrayList<>();
    /** Null if the table must not create clients. */
    private Client.Builder overflow;
    /** The latest attempt to add a client. */
    private CompletableFuture<Void> growth = CompletableFuture.completedFuture(null);
    private boolean isCheckScheduled;
    private boolean hasLocked;

    private record Owner(Thread thread, String key) { }

    private static final class Carrier {
        final Client client;
        int keys;

        Carrier(Client client) {
            this.client = client;
        }
    }

    static final class Entry {
        /** Keeps this process's threads apart even after the cluster's lock is lost, as the JDBC registry does. */
        final LocalLock local = new LocalLock();
        final Client client;
        /** Of the call that has the local lock. */
        volatile Trace first = Trace.NONE;
        private final long created = System.nanoTime();
        private final String key;
        private final Carrier carrier;
        private int uses;
        /** Null unless a thread has the lock. */
        private Hold hold;

        private Entry(String key, Carrier carrier) {
            this.key = key;
            this.carrier = carrier;
            client = carrier.client;
            carrier.keys++;
        }
    }

    /** One grant, with all re-entries of its thread. The table's mutex guards the state. */
    final class Hold {
        final Entry entry;
        final Lock grant;
        private final Owner owner;
        /** Whether each open call has a TTL, innermost first. A call without a TTL suspends the expiry. */
        private final List<Boolean> levels = new LinkedList<>();
        /** How many of the last levels have been unlocked, but still keep the grant until {@link #finish}. */
        private int unlocked;
        /** The latest TTL, and the deadline. Both are null if no call had a TTL. */
        private Duration ttl;
        private Timer.Task expiry;

        private Hold(Entry entry, Lock grant) {
            this.entry = entry;
            this.grant = grant;
            owner = new Owner(Thread.currentThread(), entry.key);
        }

        /** Never shortens the time that an outer call has asked for. */
        private void enter(Duration wanted) {
            levels.add(0, wanted != null);
            if (wanted != null && wanted.compareTo(remaining()) > 0) {
                restart(wanted);
            }
        }

        private int openCalls() {
            return levels.size() - unlocked;
        }

        private Duration remaining() {
            return expiry == null ? Duration.ZERO : expiry.remaining();
        }

        private void restart(Duration wanted) {
            cancelExpiry();
            ttl = wanted;
            expiry = timer.after(ttl, () -> releaseIfDue(this));
        }

        private void cancelExpiry() {
            if (expiry != null) {
                expiry.cancel();
            }
        }

        /** Without a TTL, only the end of the thread shows that nobody will unlock. */
        private boolean isDue() {
            return entry.hold == this && remaining().isZero() && !(levels.contains(false) && owner.thread.isAlive());
        }
    }

    LockTable(Client client, Client.Builder overflow) {
        carriers.add(new Carrier(client));
        this.client = client;
        this.overflow = overflow;
        probe = new Probe(client);
    }

    /** Counts a wait or a hold. The entry stays until each has called {@link #leave}. */
    Entry enter(String key) {
        while (true) {
            var entry = mutex.get(() -> enterIfCapacity(key));
            if (entry != null) {
                return entry;
            }
            try {
                mutex.get(this::grow).join();
            } catch (CompletionException e) {
                throw e.getCause() instanceof RuntimeException cause ? cause : e;
            }
        }
    }

    private Entry enterIfCapacity(String key) {
        var entry = entries.computeIfAbsent(key,
                unused -> carrierWithCapacity().map(carrier -> new Entry(key, carrier)).orElse(null));
        if (entry != null) {
            entry.uses++;
            scheduleCheck();
        }
        return entry;
    }

    /** Ends a wait or a hold. */
    void leave(Entry entry, boolean hasLocal) {
        if (hasLocal) {
            entry.first = Trace.NONE;
            entry.local.release();
        }
        mutex.run(() -> {
            if (--entry.uses == 0) {
                entries.remove(entry.key).carrier.keys--;
            }
        });
    }

    /** Turns this thread's wait into a hold. The TTL may be null. */
    void hold(Entry entry, Lock grant, Duration ttl) {
        mutex.run(() -> {
            hasLocked = true;
            entry.hold = new Hold(entry, grant);
            entry.hold.enter(ttl);
        });
    }

    /**
     * Returns false if this thread needs a new grant. That includes an expired lock, because a pooled thread may be
     * running another task by now.
     */
    boolean reenter(String key, Duration ttl) {
        var hold = current(key);
        if (hold == null) {
            return false;
        }
        hold.grant.check();
        return mutex.get(() -> {
            if (hold.entry.hold != hold) {
                return false;
            }
            hold.enter(ttl);
            return true;
        });
    }

    /** Restarts the TTL of this thread's lock. Null stands for the TTL that the lock has, if any. */
    void renew(String key, Duration ttl) {
        mutex.run(() -> {
            var hold = heldByThisThread(key);
            if (hold.entry.hold != hold) {
                throw new IllegalStateException(expiryOf(hold));
            } else if (ttl != null) {
                Collections.fill(hold.levels, true);
                hold.restart(ttl);
            } else if (hold.ttl != null) {
                hold.restart(hold.ttl);
            }
        });
    }

    /** Ends this thread's innermost call. Returns the hold if the caller must {@link #finish} it, or else null. */
    Hold exit(String key) {
        return mutex.get(() -> {
            var hold = heldByThisThread(key);
            if (hold.openCalls() > 1) {
                hold.levels.remove(0);
                return null;
            } else if (expired.remove(hold.owner, hold)) {
                hold.levels.remove(0);
                throw new ConcurrentModificationException(expiryOf(hold));
            }
            hold.unlocked++;
            return hold;
        });
    }

    /**
     * Completes an {@link #exit}, and returns whether the caller must now release the grant. The thread may have locked
     * the key again since the exit.
     */
    boolean finish(Hold hold) {
        return mutex.get(() -> {
            hold.levels.remove(hold.openCalls());
            hold.unlocked--;
            if (!hold.levels.isEmpty()) {
                return false;
            } else if (hold.entry.hold != hold) {
                throw new ConcurrentModificationException(expiryOf(hold));
            }
            hold.cancelExpiry();
            hold.entry.hold = null;
            return true;
        });
    }

    private static String expiryOf(Hold hold) {
        return "`" + hold.entry.key + "` has expired after its TTL of " + hold.ttl.toMillis() + " ms; "
                + "hint: unlock sooner, raise the TTL, or call renewLock";
    }

    private void scheduleCheck() {
        if (!isCheckScheduled && !entries.isEmpty()) {
            timer.after(CHECK_INTERVAL, () -> holdsToCheck().forEach(this::releaseIfDue));
            isCheckScheduled = true;
        }
    }

    private List<Hold> holdsToCheck() {
        return mutex.get(() -> {
            isCheckScheduled = false;
            scheduleCheck();
            return entries.values().stream().map(entry -> entry.hold).filter(Objects::nonNull).toList();
        });
    }

    private void releaseIfDue(Hold hold) {
        String reason = mutex.get(() -> {
            if (!hold.isDue()) {
                return null;
            }
            hold.entry.hold = null;
            if (hold.owner.thread.isAlive() && hold.openCalls() > 0) {
                expired.remove(hold.owner);
                expired.put(hold.owner, hold);
            }
            if (expired.size() > EXPIRED_MAX) {
                expired.remove(expired.keySet().iterator().next());
            }
            return !hold.levels.contains(false) ? expiryOf(hold) : "releasing `" + hold.entry.key
                    + "`, because its thread has ended; hint: unlock in a finally block";
        });
        if (reason == null) {
            return;
        }
        LOG.warn(reason);
        // An interrupted thread does not wait for the confirmation, which would delay the other deadlines.
        Thread.currentThread().interrupt();
        try {
            hold.grant.close();
        } catch (PalisadeException e) {
            LOG.debug(e.getMessage());
        } finally {
            Thread.interrupted();
            leave(hold.entry, true);
        }
    }

    /** Returns this thread's hold unless it has expired, and otherwise null. */
    Hold current(String key) {
        return mutex.get(() -> {
            var entry = entries.get(key);
            return entry != null && entry.hold != null && entry.hold.owner.thread == Thread.currentThread()
                    ? entry.hold : null;
        });
    }

    /** Returns what this thread has yet to unlock, which may have expired. */
    Hold heldByThisThread(String key) {
        return mutex.get(() -> {
            var current = current(key);
            var hold = current != null && current.openCalls() > 0 ? current
                    : expired.get(new Owner(Thread.currentThread(), key));
            if (hold == null) {
                throw new IllegalMonitorStateException("this thread does not hold `" + key + "`");
            }
            return hold;
        });
    }

    /**
     * Whether the first client would have kept waiting where the entry's client has given up. A client gives up if it
     * has never reached the cluster, which is true of any client that was added during an outage. An earlier grant, or
     * an older wait that continues, shows that the first client has reached the cluster.
     */
    boolean hasGivenUpEarly(Entry entry) {
        return mutex.get(() -> {
            var first = carriers.get(0);
            return entry.carrier != first && (hasLocked || entries.values().stream()
                    .anyMatch(other -> other.carrier == first && other.created - entry.created < 0));
        });
    }

    int size() {
        return mutex.get(entries::size);
    }

    private Optional<Carrier> carrierWithCapacity() {
        return carriers.stream().filter(carrier -> carrier.keys < KEYS_PER_CLIENT || overflow == null).findFirst();
    }

    /** Building a client can block, and other callers wait for the result, so a platform thread does the work. */
    private CompletableFuture<Void> grow() {
        if (carrierWithCapacity().isPresent()) {
            return CompletableFuture.completedFuture(null);
        } else if (growth.isDone()) {
            var builder = overflow;
            growth = CompletableFuture.runAsync(() -> {
                var added = new Carrier(builder.build());
                mutex.run(() -> carriers.add(added));
            }, work -> Threads.daemon("grow", work).start());
        }
        return growth;
    }

    /** Closes the clients that the table has created. Each can wait for its holders, so they close concurrently. */
    CompletableFuture<Void> close() {
        mutex.run(() -> overflow = null);
        mutex.get(() -> growth).exceptionally(failure -> null).join();
        var all = mutex.get(() -> List.copyOf(carriers));
        return CompletableFuture.allOf(all.stream().skip(1).map(carrier -> CompletableFuture.runAsync(() -> {
            try {
                carrier.client.close();
            } catch (PalisadeException e) {
                LOG.warn("cannot close a client of the lock registry: " + e.getMessage());
            }
        }, work -> Threads.daemon("close", work).start())).toArray(CompletableFuture<?>[]::new));
    }
}
