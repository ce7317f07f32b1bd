package palisade;

import java.util.Optional;
import java.util.OptionalInt;

/** An acquired lock, which is held until it is closed or lost. Any thread can close the lock. */
public final class Lock extends Grant implements AutoCloseable {
    Lock(Client client, Reentry.Level level) {
        super(client, level);
    }

    /**
     * {@return the number of the granted place in a pool, starting at 0} The result is empty unless the lock was
     * requested with {@link LockOptions#poolOf} or {@link Client#share}.
     */
    public OptionalInt place() {
        return claim.answer.place < 0 ? OptionalInt.empty() : OptionalInt.of(claim.answer.place);
    }

    /** {@return the actual size of the pool, or empty unless it differs from the requested size} */
    public OptionalInt differentPoolSize() {
        return claim.answer.poolSize == 0 ? OptionalInt.empty() : OptionalInt.of((int) claim.answer.poolSize);
    }

    /** {@return another key that protects the same resource, if the proxy knew of one at the time of the grant} */
    public Optional<ResourceConflict> conflict() {
        return Optional.ofNullable(claim.answer.conflict);
    }

    /**
     * Releases the lock, and waits at most 10 s for the cluster's confirmation. After that time or an interrupt, the
     * release continues in the background. The thread keeps its interrupt status. A second call releases nothing. A re-
     * entrant lock stays held until all its levels are closed.
     *
     * @throws LostException if the lock was already lost, so your work may have overlapped with another holder's
     */
    @Override
    public void close() {
        release();
    }
}
