package palisade;

import java.util.HashMap;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;

/**
 * Queues the callers of a session by key, so that only a few of them have a claim in the cluster. A claim is a spare if
 * it is sent although its session already holds or awaits the key. With a spare in the cluster's queue, the key passes
 * on without a further request.
 *
 * <p>The cluster limits the claims of a session, not its keys. The <em>extra</em> claims of a key, which are all but
 * the first, are therefore sent only while the session has room.
 */
final class LocalQueue {
    /** Of the claims of a session that wait for one key. */
    private static final int CLAIMS_MAX = 2;
    /** The same for a pool, and for a shared lock until a reader has to wait. */
    private static final int SHARED_CLAIMS_MAX = 16;
    private static final int SPARES_MAX = 64;
    /** The cluster's default limit for the claims and ephemeral keys of a session. */
    private static final int ROOM_MAX = 1000;
    /** Longer than the pause after which a rejected call is retried. */
    private static final long YIELD_TIME = 2 * Clock.SECOND;
    /** How long callers wait for room while no extra claim ends. */
    private static final long STALL_TIME = 10 * Clock.SECOND;
    /** How many extra claims give way after one refusal, because more keys often follow. */
    private static final int RECALLS_MAX = 32;
    /** As after any loss before the grant, the caller asks again. */
    private static final Failure RECALLED = Failure.lost("the claim has given way to another key");

    private final Session session;
    private final Pacer pacer;
    private final Map<String, Line> byKey = new HashMap<>();
    /** The lines whose first caller lacks only a spare. */
    private final Set<Line> starved = new LinkedHashSet<>();
    /** The lines whose first caller lacks room for an extra claim. */
    private final Set<Line> cramped = new LinkedHashSet<>();
    /** The turns that the cluster has queued or the pacer holds back, the oldest first. */
    private final Set<Turn> queued = new LinkedHashSet<>();
    private int spares;
    private int claims;
    private long extrasBegun;
    private long extrasEnded;
    private int room = ROOM_MAX;
    /** The cluster's limit, as a recent refusal has named it. */
    private long limit = ROOM_MAX;
    /** Since when calls are rejected, while no granted or queued extra claim has ended. */
    private long fullSince = Clock.NEVER;
    private long refusedAt;
    private long stalledUntil = Long.MIN_VALUE;
    private Timer.Task endOfYield;

    /** How far a caller has got. One that is trying skips the line, because it does not want to wait. */
    private enum Stage { TRYING, IN_LINE, WAITING, HOLDING, ENDED }

    /** All that a session has to do with one key. */
    private static final class Line {
        /** The oldest first. */
        final Set<Turn> callers = new LinkedHashSet<>();
        /** Those that are not finished. */
        int turns;
        /** Those that were admitted, and whose release is not confirmed. */
        int claims;
        /** Claims that were sent and wait. */
        int waiting;
        int grants;
        /** Exclusive grants. */
        int owners;
        /** Of the claims that wait. */
        boolean isShared;
        /** Whether the latest answer has queued a claim. Otherwise readers are paced, so that they fill no session. */
        boolean isBlocked;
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

        private final Signal recalled = new Signal();
        private final Pacer.Entry pace = pacer.new Entry();
        private final Line line;
        private final boolean isShared;
        /** It joins the cluster's queue behind any number of other readers, so that no later writer passes it. */
        private final boolean isReader;
        private Stage stage = Stage.TRYING;
        private boolean isSpare;
        private boolean isFinished;

        private Turn(String key, boolean isShared, boolean isPool) {
            this.key = key;
            this.isShared = isShared || isPool;
            isReader = isShared && !isPool && !session.proxies.isPlain();
            line = byKey.computeIfAbsent(key, unused -> new Line());
            line.turns++;
        }

        private void admit() {
            if (line.claims == 0) {
                pace.noteNewKey();
            } else if (isReader && stage == Stage.WAITING && line.waiting > 1) {
                pace.noteReaderBehind(line.waiting - 1);
            }
            claims++;
            extrasBegun += line.claims++ > 0 ? 1 : 0;
            admitted.set();
        }

        /** Returns the signal at which a queued claim gives way to another key. */
        Signal allowRecall() {
            if (stage == Stage.WAITING) {
                queued.add(this);
                line.isBlocked = true;
                serve(line);
            }
            return recalled;
        }

        /** Waits until a granted reader may start. If its time ends first, it starts anyway. */
        void awaitRound(Limit limit, Signal over) throws InterruptedException {
            if (pace.isPaced() && stage == Stage.WAITING) {
                queued.add(this);
                limit.awaitUntil(Clock.NEVER, pace.holdBack(), recalled, over);
                limit.checkStops();
                recalled.throwCause();
            }
        }

        /** Readers can also fill the queue of their key. An extra reader then waits in the line again. */
        void retryIfCrowdedOut(Failure failure) {
            if (isReader && stage == Stage.WAITING && line.waiting > 1 && failure.is("limit_reached")) {
                holdBackExtras();
                throw RECALLED;
            }
        }

        void hold(Holder self) {
            hear(self);
            line.isBlocked = false;
            move(this, Stage.HOLDING);
        }

        /** Ends the turn, at any stage. */
        void leave() {
            move(this, Stage.ENDED);
        }

        /** Ends the turn, and frees its room, because the cluster has no claim for it. */
        void finish() {
            if (isFinished) {
                return;
            }
            isFinished = true;
            if (admitted.isSet()) {
                claims--;
                extrasEnded += --line.claims > 0 ? 1 : 0;
            }
            leave();
            if (--line.turns == 0) {
                byKey.remove(key);
                starved.remove(line);
            }
            serveCramped();
        }

        void hear(Holder holder) {
            pace.noteAnswer();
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

    LocalQueue(Session session) {
        this.session = session;
        pacer = new Pacer(session);
    }

    /** Returns a mark for {@link #makeRoom}. */
    long mark() {
        return extrasEnded;
    }

    /**
     * Recalls some extra claims, and holds back others for a while, after the cluster has found the session full.
     * Returns whether to expect room. A session that has had no extra claim since the mark is full of different keys.
     */
    boolean makeRoom(Failure refusal, long mark) {
        if (extrasBegun == mark) {
            return false;
        }
        limit = refusal.problem.get("limit").number(ROOM_MAX);
        holdBackExtras();
        recallExtras();
        return !noteRefusal();
    }

    /** Returns whether the session has stalled, as when the readers that fill it all wait for other keys. */
    private boolean noteRefusal() {
        long now = Clock.now();
        fullSince = now - refusedAt > STALL_TIME ? now : Math.min(fullSince, now);
        refusedAt = now;
        if (now - fullSince >= STALL_TIME) {
            // All callers retry in this time. Otherwise each reader that fails would restart the wait of the others.
            stalledUntil = now + YIELD_TIME;
        }
        return now < stalledUntil;
    }

    private void holdBackExtras() {
        if (endOfYield != null) {
            endOfYield.cancel();
        }
        room = Math.min(room, used() * 7 / 8);
        endOfYield = session.proxies.hub.after(YIELD_TIME, () -> {
            room = ROOM_MAX;
            limit = ROOM_MAX;
            serveCramped();
        });
    }

    private void recallExtras() {
        var turns = List.copyOf(queued);
        for (int index = turns.size() - 1, left = RECALLS_MAX; index >= 0 && left > 0; index--) {
            var turn = turns.get(index);
            if (turn.line.waiting + turn.line.grants > 1) {
                turn.leave();
                turn.recalled.set(RECALLED);
                left--;
            }
        }
    }

    private int used() {
        return claims + session.entries.size();
    }

    void serveCramped() {
        if (!cramped.isEmpty()) {
            var lines = List.copyOf(cramped);
            cramped.clear();
            lines.forEach(this::serve);
        }
    }

    Turn join(String key, boolean isShared, boolean isPool, boolean waits) {
        var turn = new Turn(key, isShared, isPool);
        if (waits) {
            turn.stage = Stage.IN_LINE;
            turn.line.callers.add(turn);
            serve(turn.line);
        } else {
            turn.admit();
        }
        return turn;
    }

    /** Admits the first callers of a line, as far as their claims may be sent. */
    private void serve(Line line) {
        while (!line.callers.isEmpty()) {
            var turn = line.callers.iterator().next();
            // Claims can pass each other on their way, and a reader must not pass a writer.
            if (line.waiting > 0 && line.isShared != turn.isShared
                    || !(turn.isReader && line.isBlocked)
                    && line.waiting >= (turn.isShared ? SHARED_CLAIMS_MAX : CLAIMS_MAX)) {
                return;
            }
            boolean isSpare = line.waiting > 0 || line.owners > 0;
            // Readers leave some room, because they may need other keys before they can release theirs.
            boolean isBeyondShare = turn.isReader && extrasBegun - extrasEnded >= limit * 9 / 10;
            if (line.claims > 0 && (used() >= room || isBeyondShare)) {
                cramped.add(line);
                return;
            } else if (isSpare && !turn.isReader && spares == SPARES_MAX) {
                starved.add(line);
                return;
            }
            turn.isSpare = isSpare && !turn.isReader;
            spares += turn.isSpare ? 1 : 0;
            turn.stage = Stage.WAITING;
            line.isShared = turn.isShared;
            line.waiting++;
            line.callers.remove(turn);
            turn.admit();
        }
    }

    private void move(Turn turn, Stage to) {
        var line = turn.line;
        if (turn.stage == Stage.ENDED) {
            return;
        } else if (turn.stage == Stage.WAITING) {
            line.waiting--;
            spares -= turn.isSpare ? 1 : 0;
        } else if (turn.stage == Stage.HOLDING) {
            line.grants--;
            line.owners -= turn.isShared ? 0 : 1;
        }
        if ((queued.remove(turn) || turn.stage == Stage.HOLDING) && line.claims > 1) {
            fullSince = Clock.NEVER;
        }
        line.callers.remove(turn);
        turn.stage = to;
        turn.pace.stopWaiting(to == Stage.ENDED);
        if (to == Stage.HOLDING) {
            line.grants++;
            line.owners += turn.isShared ? 0 : 1;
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
