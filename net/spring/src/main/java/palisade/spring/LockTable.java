package palisade.spring;

import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.Deque;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Executor;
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
    private static final Executor NEXT_CHECK = CompletableFuture.delayedExecutor(2, TimeUnit.SECONDS,
            work -> Threads.daemon("registry", work).start());

    private final Map<String, Entry> entries = new HashMap<>();
    /** The first client belongs to the application. */
    private final List<Carrier> carriers = new ArrayList<>();
    /** Null if the table must not create clients. */
    private Client.Builder overflow;
    private boolean isCheckScheduled;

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
        /** One for each time that the holder has locked. The local permit guards them. */
        final Deque<Lock> holds = new ArrayDeque<>(1);
        volatile Thread holder;
        private final String key;
        private final Carrier carrier;
        private int uses;

        private Entry(String key, Carrier carrier) {
            this.key = key;
            this.carrier = carrier;
            client = carrier.client;
            carrier.keys++;
        }
    }

    LockTable(Client client, Client.Builder overflow) {
        carriers.add(new Carrier(client));
        this.overflow = overflow;
    }

    /** Counts a wait or a hold. The entry stays until each has called {@link #leave}. */
    synchronized Entry enter(String key) {
        var entry = entries.computeIfAbsent(key, unused -> new Entry(key, carrierWithCapacity()));
        entry.uses++;
        scheduleCheck();
        return entry;
    }

    /** Ends a wait or a hold, and returns the local permit unless an outer hold needs it. */
    synchronized void leave(Entry entry, boolean hasLocal) {
        if (hasLocal && entry.holds.isEmpty()) {
            entry.holder = null;
            entry.local.release();
        }
        if (--entry.uses == 0) {
            entries.remove(entry.key).carrier.keys--;
        }
    }

    private void scheduleCheck() {
        if (!isCheckScheduled && !entries.isEmpty()) {
            NEXT_CHECK.execute(() -> takeOrphans().forEach(this::releaseOrphan));
            isCheckScheduled = true;
        }
    }

    /** Finds the locks of threads that have ended. On JDBC they would expire, but the client keeps renewing them. */
    private synchronized List<Entry> takeOrphans() {
        isCheckScheduled = false;
        scheduleCheck();
        var orphans = entries.values().stream().filter(each -> each.holder != null && !each.holder.isAlive()).toList();
        orphans.forEach(entry -> entry.holder = Thread.currentThread());
        return orphans;
    }

    private void releaseOrphan(Entry entry) {
        LOG.warn("releasing `" + entry.key + "`, because its thread has ended; hint: unlock in a finally block");
        for (int left = entry.holds.size(); left > 0; left--) {
            try {
                entry.holds.pop().close();
            } catch (PalisadeException e) {
                LOG.debug(e.getMessage());
            } finally {
                leave(entry, true);
            }
        }
    }

    synchronized Entry heldByThisThread(String key) {
        var entry = entries.get(key);
        if (entry == null || entry.holder != Thread.currentThread()) {
            throw new IllegalMonitorStateException("this thread does not hold `" + key + "`");
        }
        return entry;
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
