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

    /**
     * Releases all locks, and waits at most 10 s for the cluster's confirmation. After that time or an interrupt, the
     * releases continue in the background. The thread keeps its interrupt status. A second call releases nothing.
     *
     * @throws LostException if any lock was already lost, so your work may have overlapped with another holder's
     */
    @Override
    public void close() {
        release();
    }

    @Override
    public String toString() {
        return "Locks" + locks;
    }
}
