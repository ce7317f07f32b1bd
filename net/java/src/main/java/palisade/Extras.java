package palisade;

import java.lang.ref.Reference;
import java.lang.ref.ReferenceQueue;
import java.lang.ref.WeakReference;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;

/**
 * Keeps the fields that a public record has gained since its release. A new component would break every record pattern,
 * and a record cannot have other fields. The fields of collected records are dropped at the next {@link #attach}.
 */
final class Extras {
    private static final Map<Key, Record> FIELDS = new ConcurrentHashMap<>();
    private static final ReferenceQueue<Record> COLLECTED = new ReferenceQueue<>();

    /** Compares by identity, because equal records can have different extra fields. */
    private static final class Key extends WeakReference<Record> {
        private final int hash;

        Key(Record owner, ReferenceQueue<Record> queue) {
            super(owner, queue);
            hash = System.identityHashCode(owner);
        }

        @Override
        public boolean equals(Object other) {
            Record owner = get();
            return other == this || owner != null && other instanceof Key that && that.refersTo(owner);
        }

        @Override
        public int hashCode() {
            return hash;
        }
    }

    private Extras() {
    }

    /** The fields must not refer to their owner, which could then never be collected. */
    static <R extends Record> R attach(R owner, Record fields) {
        for (var key = nextCollected(); key != null; key = nextCollected()) {
            FIELDS.remove(key);
        }
        FIELDS.put(new Key(owner, COLLECTED), fields);
        return owner;
    }

    /** Returns {@code none} for a record that the application has constructed or deserialized. */
    @SuppressWarnings("unchecked")
    static <F extends Record> F of(Record owner, F none) {
        try {
            return (F) FIELDS.getOrDefault(new Key(owner, null), none);
        } finally {
            Reference.reachabilityFence(owner);
        }
    }

    /**
     * In Java 21, the queue has a lock that parks its waiters. The monitor keeps a virtual thread on its carrier, so
     * the client's threads never wait behind a thread that cannot run.
     */
    private static synchronized Reference<?> nextCollected() {
        return COLLECTED.poll();
    }
}
