package palisade;

import java.util.ArrayList;
import java.util.List;

/**
 * The client's interrupt of a leader's work. What the work has started, such as a subprocess, can outlast the
 * interrupt. A block that the interrupt ends with an exception therefore does not release a lock with quarantine.
 */
final class Interruption {
    private final Thread thread = Thread.currentThread();
    private final List<Claim> affected = new ArrayList<>();
    private final List<Closed> undecided = new ArrayList<>();

    /** A closed handle, and whether the thread still had its interrupt status then. */
    private record Closed(Claim claim, boolean wasPending) { }

    void send(Sessions sessions) {
        sessions.grants().filter(claim -> claim.hasQuarantine && claim.thread == thread).forEach(affected::add);
        affected.forEach(claim -> claim.interruption = this);
        thread.interrupt();
    }

    /**
     * Postpones a release by the interrupted thread, because a handle cannot see whether an exception closes it.
     * Returns false in any other thread.
     */
    boolean postpone(Claim claim) {
        return Thread.currentThread() == thread && undecided.add(new Closed(claim, thread.isInterrupted()));
    }

    /** Takes the failure with which the leader's work has ended, or null. */
    void settle(Throwable thrown) {
        affected.forEach(claim -> claim.interruption = null);
        for (var closed : undecided) {
            // An InterruptedException clears the status, so it was thrown only after that block had finished.
            closed.claim.isCutShort = thrown != null && !(closed.wasPending && thrown instanceof InterruptedException);
            closed.claim.giveUp();
        }
    }
}
