package palisade;

import java.time.Duration;
import java.util.Set;

/** A ticket that asks for a key or holds it. It is on record before it is sent, so a loss can overtake the grant. */
final class Claim extends Tenure {
    final long ticket;
    /** The caller, or null once the grant belongs to a future. */
    Thread thread = Thread.currentThread();
    /** How many of its levels no other thread can end. */
    int confinedLevels;
    final long began = Clock.now();
    ClaimAnswer answer;
    /** Null for no limit. */
    volatile MaxHold maxHold;
    boolean hasQuarantine;
    /** Its latest request may have arrived, and is not known to have queued it. */
    boolean mayBeGranted;
    /** Where this grant has taken over, or null. Only the thread that has the grant uses it. */
    Set<FenceAt.Target> takenOver;
    /** Null unless the client has interrupted the work under this lock with quarantine. */
    volatile Interruption interruption;
    /** That work has then ended with an exception. */
    volatile boolean isCutShort;
    /** The function that runs under this lock with quarantine has returned. */
    volatile boolean isComplete;

    /** Null for a ticket that the client had finished before it heard of the loss. */
    private final LocalQueue.Turn turn;

    Claim(Session session, String key, long ticket, LocalQueue.Turn turn) {
        super(session, key, session.over);
        this.ticket = ticket;
        this.turn = turn;
        session.claims.put(ticket, this);
    }

    /** Starts the maximum hold time. Null stands for no limit. */
    void limitTo(Duration longest) {
        long end = Clock.after(longest);
        maxHold = end == Clock.NEVER ? null : new MaxHold(this, end, Failure.lost("the maximum hold time of "
                + longest.toMillis() + " ms was exceeded; hint: finish the work sooner, or raise maxHold"));
    }

    @Override
    long peek() {
        return Math.min(super.peek(), maxHold == null ? Clock.NEVER : maxHold.end - Clock.now());
    }

    @Override
    long lease() {
        return Math.min(session.remaining(), maxHold == null ? Clock.NEVER : maxHold.remaining());
    }

    @Override
    Signal giveUp() {
        boolean isHeld = isGiven && !over.cause().isLoss();
        if (isHeld && isCutShort) {
            session.leaveToQuarantine(this);
            forget();
            return Signal.past();
        } else if (isHeld && !isComplete && interruption != null && interruption.postpone(this)) {
            return Signal.past();
        }
        var released = new Signal();
        var release = session.release(ticket, session.over, maxHold != null && maxHold.isExceeded());
        if (turn != null) {
            turn.leave();
        }
        release.done.listen(() -> {
            // Work that was cut short by a loss may need the operator's attention that quarantine asks for.
            boolean keepsQuarantine = hasQuarantine && isGiven && over.cause() != Failure.RELEASED;
            if (release.done.cause() != null && release.done.cause().kind == Failure.Kind.LAPSED && !keepsQuarantine) {
                session.releaseLater(ticket);
            }
            if (release.done.cause() != Failure.CLOSED) {
                forget(); // Otherwise closing frees the key.
            }
            boolean wasForced = release.done.cause() == null && release.reply.result().equals("forced");
            released.set(wasForced ? Failure.FORCED : release.done.cause());
        });
        return released;
    }

    /** Drops a claim whose ticket is finished. */
    void forget() {
        session.claims.remove(ticket, this);
        over.set(Failure.RELEASED);
        if (turn != null) {
            turn.finish();
        }
    }
}
