package palisade;

import java.util.OptionalInt;

/** A lock that is held until it is closed or lost. Any thread may close it. */
public final class Lock extends Grant implements AutoCloseable {
    Lock(Client client, Claim claim, Tenure tenure) {
        super(client, claim, tenure);
    }

    /** {@return which place of the pool this is, from 0, if it was asked for with {@link LockOptions#poolOf}} */
    public OptionalInt place() {
        return claim.answer.place < 0 ? OptionalInt.empty() : OptionalInt.of(claim.answer.place);
    }

    /**
     * Releases the key, and waits for the cluster's answer. If the thread is interrupted, it stays so, and the release
     * goes on in the background. A second call releases nothing.
     *
     * @throws LostException if the lock was lost first, so that the work may have overlapped with another holder's
     */
    @Override
    public void close() {
        release();
    }
}
