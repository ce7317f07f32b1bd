package palisade;

import java.util.List;
import java.util.NoSuchElementException;

/** A group of locks that {@link Client#lockAll} acquired together. The group is lost as soon as any lock is lost. */
public final class Locks extends Hold implements AutoCloseable {
    private final List<Lock> locks;

    Locks(Client client, List<Lock> locks) {
        super(client, locks.stream().map(lock -> lock.level).toList());
        this.locks = List.copyOf(locks);
    }

    /** {@return the grants, in the order in which they were acquired} */
    public List<Grant> grants() {
        return List.copyOf(locks);
    }

    /**
     * Returns the grant for one of the keys.
     *
     * @throws NoSuchElementException if the key is not in this group
     */
    public Grant get(String key) {
        return locks.stream().filter(lock -> lock.key().equals(key)).findAny()
                .orElseThrow(() -> new NoSuchElementException(Failure.quoted(key) + " is not one of the locked keys"));
    }

    /** Releases all locks together, each as {@link Lock#close} does. */
    @Override
    public void close() {
        release();
    }

    @Override
    public String toString() {
        return "Locks" + locks;
    }
}
