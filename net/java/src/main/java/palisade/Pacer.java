package palisade;

import java.util.HashSet;
import java.util.LinkedHashSet;
import java.util.Set;

/**
 * Starts a crowd of granted readers in rounds. If all started together and took further keys, each could get some of
 * its keys, and none the rest. A reader that has not started can still give way to those keys.
 */
final class Pacer {
    /** How many readers of a session may wait behind another claim of their key, and still start without a round. */
    private static final int UNPACED_MAX = 64;
    /** A reader that ends within its round is replaced immediately. */
    private static final int ROUND_SIZE = 16;
    /** How long the readers have to ask for further keys. The round then lasts until the cluster has answered. */
    private static final long TICK = 20 * Clock.MILLISECOND;
    private static final int TICKS_MAX = 50;

    private final Session session;
    private final Set<Entry> heldBack = new LinkedHashSet<>();
    private final Set<Entry> round = new HashSet<>();
    private boolean isTicking;
    private int unpaced;
    /** How many entries have begun and ended asking. */
    private long asked;
    private long answered;

    /** What the pacer knows of one claim. */
    final class Entry {
        /** Null unless the claim is paced. */
        private Signal started;
        /** It is the first claim of its key, which the cluster has neither queued nor granted yet. */
        private boolean isAsking;
        private boolean isUnpaced;

        void noteNewKey() {
            isAsking = true;
            asked++;
        }

        /** For a reader that is sent behind so many waiting claims of its key. */
        void noteReaderBehind(int waiting) {
            isUnpaced = waiting < ROUND_SIZE && unpaced < UNPACED_MAX;
            unpaced += isUnpaced ? 1 : 0;
            started = isUnpaced ? null : new Signal();
        }

        void noteAnswer() {
            answered += isAsking ? 1 : 0;
            isAsking = false;
        }

        boolean isPaced() {
            return started != null;
        }

        /** Returns the signal at which a paced reader that has its grant may start. */
        Signal holdBack() {
            heldBack.add(this);
            fill();
            return started;
        }

        /** The claim has begun to hold, or has ended. */
        void stopWaiting(boolean hasEnded) {
            noteAnswer();
            unpaced -= isUnpaced ? 1 : 0;
            isUnpaced = false;
            if (isPaced() && !heldBack.remove(this) && hasEnded && round.remove(this)) {
                fill();
            }
        }
    }

    Pacer(Session session) {
        this.session = session;
    }

    private void fill() {
        while (!heldBack.isEmpty() && round.size() < ROUND_SIZE) {
            if (!isTicking) {
                session.proxies.hub.after(TICK, () -> tick(1, asked));
                isTicking = true;
            }
            var first = heldBack.iterator().next();
            round.add(first);
            first.started.set();
            heldBack.remove(first);
        }
    }

    private void tick(int ticks, long awaited) {
        // A few claims can wait for a busy key on their first request, so a round does not wait for their answers.
        if (awaited - answered > Waits.OWN_MAX && ticks < TICKS_MAX) {
            session.proxies.hub.after(TICK, () -> tick(ticks + 1, awaited));
            return;
        }
        isTicking = false;
        round.clear();
        fill();
    }
}
