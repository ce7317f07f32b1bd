package palisade;

/**
 * The writes to one shard that their callers have given up, in any session of the client. Such a write can still
 * arrive and undo a later write, so later writes wait until its ticket is finished.
 */
final class AbandonedWrites {
    /** Set when the client is closed, or has moved to another cluster. */
    final Signal over;
    private int count;
    private Signal settled = Signal.past();

    AbandonedWrites(Hub hub) {
        over = hub.closed.child();
    }

    /** Releases the ticket, also after the client has lost the session, which may live on in the cluster. */
    Signal add(Session session, long ticket) {
        if (count == 0) {
            settled = new Signal();
        }
        var released = session.release(ticket, over).done;
        count++;
        released.listen(() -> {
            if (--count == 0) {
                settled.set();
            }
        });
        return released;
    }

    /** Waits until no abandoned write can take effect. */
    void await(Limit limit, Signal life) throws InterruptedException {
        while (count > 0) {
            limit.or(life).await(settled);
        }
    }
}
