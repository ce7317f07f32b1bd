package palisade;

import java.lang.ref.ReferenceQueue;
import java.lang.ref.WeakReference;
import java.util.concurrent.ConcurrentNavigableMap;
import java.util.concurrent.ConcurrentSkipListMap;
import java.util.concurrent.atomic.AtomicInteger;

/**
 * Keeps the fields that a public record has gained since its release. A new component would break every record pattern,
 * and a record cannot have other fields. The fields of collected records are dropped at the next {@link #attach}.
 */
final class Extras {
    /** Unlike a ConcurrentHashMap, this map has no monitors, which code under the {@link Mutex} must avoid. */
    private static final ConcurrentNavigableMap<Long, Attachment> ATTACHED = new ConcurrentSkipListMap<>();
    private static final ReferenceQueue<Record> COLLECTED = new ReferenceQueue<>();
    private static final AtomicInteger SERIAL = new AtomicInteger();

    private static final class Attachment extends WeakReference<Record> {
        final long id;
        final Record fields;

        Attachment(Record owner, Record fields) {
            super(owner, COLLECTED);
            this.fields = fields;
            id = idOf(owner, SERIAL.incrementAndGet());
        }
    }

    private Extras() {
    }

    /** Uses the identity, because equal records can have different extra fields. */
    private static long idOf(Record owner, int serial) {
        return (long) System.identityHashCode(owner) << Integer.SIZE | Integer.toUnsignedLong(serial);
    }

    /** The fields must not refer to their owner, which could then never be collected. */
    static <R extends Record> R attach(R owner, Record fields) {
        // The queue has a lock, so it is left to platform threads, which decode every response.
        while (!Thread.currentThread().isVirtual() && COLLECTED.poll() instanceof Attachment collected) {
            ATTACHED.remove(collected.id);
        }
        var attachment = new Attachment(owner, fields);
        ATTACHED.put(attachment.id, attachment);
        return owner;
    }

    /** Returns {@code none} for a record that the application has constructed or deserialized. */
    @SuppressWarnings("unchecked")
    static <F extends Record> F of(Record owner, F none) {
        for (var attachment : ATTACHED.subMap(idOf(owner, 0), true, idOf(owner, -1), true).values()) {
            if (attachment.refersTo(owner)) {
                return (F) attachment.fields;
            }
        }
        return none;
    }
}
