package palisade;

import java.util.List;
import java.util.NoSuchElementException;

/** The locks of {@link Client#lockAll}. They are lost as soon as one of them is. */
public final class Locks extends Hold implements AutoCloseable {
    private final List<Lock> locks;

    Locks(Client client, List<Lock> locks) {
        super(client, locks.stream().map(lock -> lock.tenure).toList());
        this.locks = List.copyOf(locks);
    }

    /** {@return the grants in the order in which they were taken} */
    public List<Grant> grants() {
        return List.copyOf(locks);
    }

    /** Returns the grant of one of the keys. */
    public Grant get(String key) {
        return locks.stream().filter(lock -> lock.key().equals(key)).findAny()
                .orElseThrow(() -> new NoSuchElementException("`" + key + "` is not one of the locked keys"));
    }

    /** Releases all keys, as {@link Lock#close} does. */
    @Override
    public void close() {
        release();
    }
}
