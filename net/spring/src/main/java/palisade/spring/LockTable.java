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
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ScheduledFuture;
import java.util.concurrent.ScheduledThreadPoolExecutor;
import java.util.concurrent.Semaphore;
import java.util.concurrent.TimeUnit;
import org.apache.commons.logging.Log;
import org.apache.commons.logging.LogFactory;
import palisade.Client;
import palisade.Lock;
import palisade.PalisadeException;

/** The keys that a registry's threads hold or wait for, and the clients that carry those keys. */
final class LockTable {
    private static final Log LOG = LogFactory.getLog(LockTable.class);
    /** Half of a session's limit. The rest is for unconfirmed releases and for the application's own use. */
    private static final int KEYS_PER_CLIENT = 500;
    /** Limits the memory of an application that lets its locks expire, and never unlocks. */
    private static final int EXPIRED_MAX = 10_000;
    private static final long CHECK_SECONDS = 2;

    final Client client;
    final Probe probe;
    private final ScheduledThreadPoolExecutor timer =
            new ScheduledThreadPoolExecutor(1, work -> Threads.daemon("registry", work));
    private final Map<String, Entry> entries = new HashMap<>();
    /** The holds that have expired, oldest first. Their threads learn of the loss when they unlock. */
    private final Map<Owner, Hold> expired = new LinkedHashMap<>();
    /** The first client belongs to the application. */
    private final List<Carrier> carriers = new ArrayList<>();
    /** Null if the table must not create clients. */
    private Client.Builder overflow;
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
        final Semaphore local = new Semaphore(1, true);
        final Client client;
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

    /** One grant, with all re-entries of its thread. The table's monitor guards the state. */
    final class Hold {
        final Entry entry;
        final Lock grant;
        private final Owner owner;
        /** Whether each open call has a TTL, innermost first. A call without a TTL suspends the expiry. */
        private final List<Boolean> levels = new LinkedList<>();
        /** The latest TTL, and the deadline. Both are null if no call had a TTL. */
        private Duration ttl;
        private ScheduledFuture<?> expiry;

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

        private Duration remaining() {
            return Duration.ofNanos(expiry == null ? 0 : Math.max(expiry.getDelay(TimeUnit.NANOSECONDS), 0));
        }

        private void restart(Duration wanted) {
            cancelExpiry();
            ttl = wanted;
            expiry = timer.schedule(() -> releaseIfDue(this), TimeUnit.NANOSECONDS.convert(ttl), TimeUnit.NANOSECONDS);
        }

        private void cancelExpiry() {
            if (expiry != null) {
                expiry.cancel(false);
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
        timer.setRemoveOnCancelPolicy(true);
        // Locks can outlive the registry, so the thread ends when it is idle instead of at the close.
        timer.setKeepAliveTime(1, TimeUnit.SECONDS);
        timer.allowCoreThreadTimeOut(true);
    }

    /** Counts a wait or a hold. The entry stays until each has called {@link #leave}. */
    synchronized Entry enter(String key) {
        var entry = entries.computeIfAbsent(key, unused -> new Entry(key, carrierWithCapacity()));
        entry.uses++;
        scheduleCheck();
        return entry;
    }

    /** Ends a wait or a hold. */
    synchronized void leave(Entry entry, boolean hasLocal) {
        if (hasLocal) {
            entry.local.release();
        }
        if (--entry.uses == 0) {
            entries.remove(entry.key).carrier.keys--;
        }
    }

    /** Turns this thread's wait into a hold. The TTL may be null. */
    synchronized void hold(Entry entry, Lock grant, Duration ttl) {
        hasLocked = true;
        entry.hold = new Hold(entry, grant);
        entry.hold.enter(ttl);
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
        synchronized (this) {
            if (hold.entry.hold != hold) {
                return false;
            }
            hold.enter(ttl);
            return true;
        }
    }

    /** Restarts the TTL of this thread's lock. Null stands for the TTL that the lock has, if any. */
    synchronized void renew(String key, Duration ttl) {
        var hold = heldByThisThread(key);
        if (hold.entry.hold != hold) {
            throw new IllegalStateException(expiryOf(hold));
        } else if (ttl != null) {
            Collections.fill(hold.levels, true);
            hold.restart(ttl);
        } else if (hold.ttl != null) {
            hold.restart(hold.ttl);
        }
    }

    /** Ends this thread's innermost call. Returns the hold if the caller must now release it, and otherwise null. */
    synchronized Hold exit(String key) {
        var hold = heldByThisThread(key);
        hold.levels.remove(0);
        if (!hold.levels.isEmpty()) {
            return null;
        } else if (expired.remove(hold.owner, hold)) {
            throw new ConcurrentModificationException(expiryOf(hold));
        }
        hold.cancelExpiry();
        hold.entry.hold = null;
        return hold;
    }

    private static String expiryOf(Hold hold) {
        return "`" + hold.entry.key + "` has expired after its TTL of " + hold.ttl.toMillis() + " ms; "
                + "hint: unlock sooner, raise the TTL, or call renewLock";
    }

    private void scheduleCheck() {
        if (!isCheckScheduled && !entries.isEmpty()) {
            timer.schedule(() -> holdsToCheck().forEach(this::releaseIfDue), CHECK_SECONDS, TimeUnit.SECONDS);
            isCheckScheduled = true;
        }
    }

    private synchronized List<Hold> holdsToCheck() {
        isCheckScheduled = false;
        scheduleCheck();
        return entries.values().stream().map(entry -> entry.hold).filter(Objects::nonNull).toList();
    }

    private void releaseIfDue(Hold hold) {
        String reason;
        synchronized (this) {
            if (!hold.isDue()) {
                return;
            }
            reason = !hold.levels.contains(false) ? expiryOf(hold) : "releasing `" + hold.entry.key
                    + "`, because its thread has ended; hint: unlock in a finally block";
            hold.entry.hold = null;
            if (hold.owner.thread.isAlive()) {
                expired.remove(hold.owner);
                expired.put(hold.owner, hold);
            }
            if (expired.size() > EXPIRED_MAX) {
                expired.remove(expired.keySet().iterator().next());
            }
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

    private synchronized Hold current(String key) {
        var entry = entries.get(key);
        return entry != null && entry.hold != null && entry.hold.owner.thread == Thread.currentThread()
                ? entry.hold : null;
    }

    /** Returns what this thread has yet to unlock, which may have expired. */
    synchronized Hold heldByThisThread(String key) {
        var current = current(key);
        var hold = current != null ? current : expired.get(new Owner(Thread.currentThread(), key));
        if (hold == null) {
            throw new IllegalMonitorStateException("this thread does not hold `" + key + "`");
        }
        return hold;
    }

    /**
     * Whether the first client would have kept waiting where the entry's client has given up. A client gives up if it
     * has never reached the cluster, which is true of any client that was added during an outage. An earlier grant, or
     * an older wait that continues, shows that the first client has reached the cluster.
     */
    synchronized boolean hasGivenUpEarly(Entry entry) {
        var first = carriers.get(0);
        return entry.carrier != first && (hasLocked || entries.values().stream()
                .anyMatch(other -> other.carrier == first && other.created - entry.created < 0));
    }

    synchronized int size() {
        return entries.size();
    }

    private Carrier carrierWithCapacity() {
        for (var carrier : carriers) {
            if (carrier.keys < KEYS_PER_CLIENT || overflow == null) {
                return carrier;
            }
        }
        var added = new Carrier(overflow.build());
        carriers.add(added);
        return added;
    }

    /** Closes the clients that the table has created. Each can wait for its holders, so they close concurrently. */
    synchronized CompletableFuture<Void> close() {
        overflow = null;
        return CompletableFuture.allOf(carriers.stream().skip(1).map(carrier -> CompletableFuture.runAsync(() -> {
            try {
                carrier.client.close();
            } catch (PalisadeException e) {
                LOG.warn("cannot close a client of the lock registry: " + e.getMessage());
            }
        }, work -> Threads.daemon("close", work).start())).toArray(CompletableFuture<?>[]::new));
    }
}
