package palisade;

import java.util.HashMap;
import java.util.LinkedHashSet;
import java.util.Map;
import java.util.Set;

/**
 * Queues the callers of a session by key, so that only a few of them have a claim in the cluster. A claim is a spare if
 * it is sent although its session already holds or awaits the key. With a spare in the cluster's queue, the key passes
 * on without a further request.
 */
final class LocalQueue {
    /** Of the claims of a session that wait for one key. */
    private static final int CLAIMS_MAX = 2;
    /** The same for a shared lock or a pool. */
    private static final int SHARED_CLAIMS_MAX = 16;
    private static final int SPARES_MAX = 64;

    private final Map<String, Line> byKey = new HashMap<>();
    /** The lines whose first caller lacks only a spare. */
    private final Set<Line> starved = new LinkedHashSet<>();
    private int spares;

    /** How far a caller has got. One that is trying skips the line, because it does not want to wait. */
    private enum Stage { TRYING, IN_LINE, WAITING, HOLDING, ENDED }

    /** All that a session has to do with one key. */
    private static final class Line {
        /** The oldest first. */
        final Set<Turn> callers = new LinkedHashSet<>();
        /** Those that have not ended. */
        int turns;
        /** Claims that were sent and wait. */
        int waiting;
        /** Exclusive grants. */
        int owners;
        /** Of the claims that wait. */
        boolean isShared;
        Holder holder;
        long heardAt;
        /** If set: a caller whose time is over asks who holds the key, until this signal. */
        Signal inquiry;
    }

    /** The way of one caller through a line. */
    final class Turn {
        /** Set when the caller may send its claim. */
        final Signal admitted = new Signal();
        final String key;

        private final Line line;
        private final boolean isShared;
        private Stage stage = Stage.TRYING;
        private boolean isSpare;

        private Turn(String key, boolean isShared) {
            this.key = key;
            this.isShared = isShared;
            line = byKey.computeIfAbsent(key, unused -> new Line());
            line.turns++;
        }

        void hold(Holder self) {
            hear(self);
            move(this, Stage.HOLDING);
        }

        /** Ends the turn, at any stage. */
        void leave() {
            move(this, Stage.ENDED);
        }

        void hear(Holder holder) {
            line.holder = holder;
            line.heardAt = Clock.now();
        }

        /** Who was last heard to hold the key, or null. */
        Holder lastHolder() {
            return line.holder;
        }

        /**
         * Whether the session holds the key, or has heard of a holder since this time. A shared lock or a pool may have
         * room beside that holder.
         */
        boolean isKnownBusy(long since) {
            return line.owners > 0 || (!isShared && line.holder != null && line.heardAt >= since);
        }

        /** Returns another caller's inquiry that answers this caller too, or else begins the given inquiry. */
        Signal shareInquiry(Signal own) {
            if (!isShared && (line.inquiry == null || line.inquiry.isSet())) {
                line.inquiry = own;
            }
            return isShared ? own : line.inquiry;
        }
    }

    Turn join(String key, boolean isShared, boolean waits) {
        var turn = new Turn(key, isShared);
        if (waits) {
            turn.stage = Stage.IN_LINE;
            turn.line.callers.add(turn);
            serve(turn.line);
        } else {
            turn.admitted.set();
        }
        return turn;
    }

    /** Admits the first callers of a line, as far as their claims may be sent. */
    private void serve(Line line) {
        while (!line.callers.isEmpty()) {
            var turn = line.callers.iterator().next();
            // Claims can pass each other on their way, and a reader must not pass a writer.
            if (line.waiting > 0 && line.isShared != turn.isShared
                    || line.waiting >= (turn.isShared ? SHARED_CLAIMS_MAX : CLAIMS_MAX)) {
                return;
            }
            boolean isSpare = line.waiting > 0 || line.owners > 0;
            if (isSpare && spares == SPARES_MAX) {
                starved.add(line);
                return;
            }
            spares += isSpare ? 1 : 0;
            turn.isSpare = isSpare;
            turn.stage = Stage.WAITING;
            line.isShared = turn.isShared;
            line.waiting++;
            line.callers.remove(turn);
            turn.admitted.set();
        }
    }

    private void move(Turn turn, Stage to) {
        var line = turn.line;
        if (turn.stage == Stage.ENDED) {
            return;
        } else if (turn.stage == Stage.WAITING) {
            line.waiting--;
            spares -= turn.isSpare ? 1 : 0;
        } else if (turn.stage == Stage.HOLDING && !turn.isShared) {
            line.owners--;
        }
        line.callers.remove(turn);
        turn.stage = to;
        if (to == Stage.HOLDING && !turn.isShared) {
            line.owners++;
        } else if (to == Stage.ENDED && --line.turns == 0) {
            byKey.remove(turn.key);
            starved.remove(line);
        }
        // The lines that have been waiting for a spare go first, or one busy key could keep it.
        while (spares < SPARES_MAX && !starved.isEmpty()) {
            var first = starved.iterator().next();
            starved.remove(first);
            serve(first);
        }
        serve(line);
    }
}
