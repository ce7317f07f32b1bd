package palisade.spring;

import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.locks.ReentrantLock;
import org.apache.commons.logging.Log;
import org.apache.commons.logging.LogFactory;
import palisade.Client;
import palisade.LockOptions;
import palisade.LockView;
import palisade.PalisadeException;

/** The keys that a registry's threads hold or wait for, and the clients that carry those keys. */
final class LockTable {
    private static final Log LOG = LogFactory.getLog(LockTable.class);
    private static final LockOptions OPTIONS = LockOptions.resourceOf(key -> key);
    /** Half of a session's limit. The rest is for unconfirmed releases and for the application's own use. */
    private static final int KEYS_PER_CLIENT = 500;

    private final Map<String, Entry> entries = new HashMap<>();
    /** The first client belongs to the application. */
    private final List<Carrier> carriers = new ArrayList<>();
    /** Null if the table must not create clients. */
    private Client.Builder overflow;

    private static final class Carrier {
        final Client client;
        int keys;

        Carrier(Client client) {
            this.client = client;
        }
    }

    static final class Entry {
        /** Keeps this process's threads apart even after the cluster's lock is lost, as the JDBC registry does. */
        final ReentrantLock local = new ReentrantLock(true);
        final LockView remote;
        private final Carrier carrier;
        private int uses;

        private Entry(String key, Carrier carrier) {
            this.carrier = carrier;
            remote = carrier.client.lockView(key, OPTIONS);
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
        return entry;
    }

    synchronized void leave(String key) {
        if (--entries.get(key).uses == 0) {
            entries.remove(key).carrier.keys--;
        }
    }

    synchronized Entry heldByThisThread(String key) {
        var entry = entries.get(key);
        if (entry == null || !entry.local.isHeldByCurrentThread()) {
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
