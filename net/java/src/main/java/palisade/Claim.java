package palisade;

/** A ticket that asks for a key or holds it. It is on record before it is sent, so a loss can overtake the grant. */
final class Claim extends Tenure {
    final long ticket;
    /** The caller. */
    final Thread thread = Thread.currentThread();
    final long began = Clock.now();
    ClaimAnswer answer;

    /** Null for a ticket that the client had finished before it heard of the loss. */
    private final Lines.Turn turn;

    Claim(Session session, String key, long ticket, Lines.Turn turn) {
        super(session, key, session.over);
        this.ticket = ticket;
        this.turn = turn;
        session.claims.put(ticket, this);
    }

    @Override
    Signal giveUp() {
        var released = new Signal();
        var release = session.release(ticket);
        leave();
        release.done.listen(() -> {
            forget();
            boolean wasForced = release.done.cause() == null && release.reply.result().equals("forced");
            released.set(wasForced ? Failure.FORCED : release.done.cause());
        });
        return released;
    }

    /** Drops a claim whose ticket is finished. */
    void forget() {
        session.claims.remove(ticket, this);
        over.set(Failure.RELEASED);
        leave();
    }

    private void leave() {
        if (turn != null) {
            turn.leave();
        }
    }
}
