package palisade;

import java.util.OptionalInt;

/** An acquired lock, which is held until it is closed or lost. Any thread can close the lock. */
public final class Lock extends Grant implements AutoCloseable {
    Lock(Client client, Claim claim, Tenure tenure) {
        super(client, claim, tenure);
    }

    /**
     * {@return the number of the granted place in a pool, starting at 0} The result is empty unless the lock was
     * requested with {@link LockOptions#poolOf}.
     */
    public OptionalInt place() {
        return claim.answer.place < 0 ? OptionalInt.empty() : OptionalInt.of(claim.answer.place);
    }

    /**
     * Releases the lock, and waits for the cluster's confirmation. If the thread is interrupted, the release continues
     * in the background and the thread keeps its interrupt status. A second call releases nothing.
     *
     * @throws LostException if the lock was already lost, so your work may have overlapped with another holder's
     */
    @Override
    public void close() {
        release();
    }
}
