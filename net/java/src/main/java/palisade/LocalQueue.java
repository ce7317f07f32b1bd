package palisade;

import java.util.HashMap;
import java.util.LinkedHashSet;
import java.util.Map;
import java.util.Set;

/**
 * Queues the callers of a session by key, so that only a few of them have a claim in the cluster. With a second claim
 * in the cluster's queue, the key passes on without a further request.
 */
final class LocalQueue {
    /** Of the claims of a session that wait for one key. */
    private static final int CLAIMS_MAX = 2;
    /** The same for a pool. */
    private static final int SHARED_CLAIMS_MAX = 16;

    private final Map<String, Line> byKey = new HashMap<>();

    /** How far a caller has got. One that is trying skips the line, because it does not want to wait. */
    private enum Stage { TRYING, WAITING, HOLDING, ENDED }

    /** The holder that callers meet when they join a line. They share this object, because it may be unknown yet. */
    static final class Ahead {
        Holder holder;
    }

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
        Ahead ahead = new Ahead();
        /** If set: a caller whose time is over asks who holds the key, until this signal. */
        Signal inquiry;

        /** Admits the first callers, as far as their claims may be sent. */
        void serve() {
            while (!callers.isEmpty()) {
                var turn = callers.iterator().next();
                // Claims can pass each other on their way, and a reader must not pass a writer.
                if (waiting >= turn.claimsMax || (waiting > 0 && isShared != turn.isShared)) {
                    return;
                }
                turn.stage = Stage.WAITING;
                isShared = turn.isShared;
                waiting++;
                callers.remove(turn);
                turn.admitted.set();
            }
        }
    }

    /** The way of one caller through a line. */
    final class Turn {
        /** Set when the caller may send its claim. */
        final Signal admitted = new Signal();
        final String key;

        private final Line line;
        private final boolean isShared;
        private final int claimsMax;
        private Stage stage = Stage.TRYING;
        /** Of the grant, or 0. */
        private long epoch;

        /** A reader joins the cluster's queue behind any number of other readers, so that no later writer passes it. */
        Turn(String key, boolean isShared, boolean isReader, boolean waits) {
            this.key = key;
            this.isShared = isShared;
            claimsMax = isReader ? Integer.MAX_VALUE : isShared ? SHARED_CLAIMS_MAX : CLAIMS_MAX;
            line = byKey.computeIfAbsent(key, unused -> new Line());
            line.turns++;
            if (waits) {
                line.callers.add(this);
                line.serve();
            } else {
                admitted.set();
            }
        }

        void hold(Holder self) {
            hear(self);
            epoch = self.epoch();
            line.owners += isShared ? 0 : 1;
            move(Stage.HOLDING);
        }

        /** Gives up the caller's position or grant. The turn still learns who holds the key. */
        void leave() {
            if (stage != Stage.ENDED) {
                move(Stage.TRYING);
            }
        }

        /** Ends the turn, at any stage. */
        void finish() {
            if (stage != Stage.ENDED) {
                move(Stage.ENDED);
                if (--line.turns == 0) {
                    byKey.remove(key);
                }
            }
        }

        private void move(Stage to) {
            line.waiting -= stage == Stage.WAITING ? 1 : 0;
            line.owners -= stage == Stage.HOLDING && !isShared ? 1 : 0;
            if (stage == Stage.HOLDING && line.ahead.holder != null && line.ahead.holder.epoch() == epoch) {
                line.ahead = new Ahead();
            }
            line.callers.remove(this);
            stage = to;
            line.serve();
        }

        void hear(Holder holder) {
            line.holder = holder;
            line.heardAt = Clock.now();
            // An answer that names an earlier holder can arrive after a later grant.
            if (line.ahead.holder != null && line.ahead.holder.epoch() < holder.epoch()) {
                line.ahead = new Ahead();
            }
            line.ahead.holder = line.ahead.holder != null ? line.ahead.holder : holder;
        }

        Ahead ahead() {
            return line.ahead;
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
}
