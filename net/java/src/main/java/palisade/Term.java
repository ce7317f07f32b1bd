package palisade;

import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;

/** Runs the work of a candidate under one leadership, and then resigns. */
final class Term {
    private static final long BRIEF_TIME = 50 * Clock.MILLISECOND;

    /** The failure of the work, or null. */
    Throwable thrown;
    /** Null unless the leadership was lost. */
    LostException loss;
    /** The work has returned immediately, and without a future. */
    boolean wasBrief;

    private final Leadership leadership;
    private final Hub hub;
    private final Signal stopped;
    /** Separate from the leadership's level, because work that has resigned may still rely on other keys. */
    private final Blocks.Open block;
    private final Signal ended = new Signal();
    private final Interruption interruption = new Interruption();
    /** Null until the candidate has given up on the work. */
    private Signal warned;

    Term(Leadership leadership, Signal stopped) {
        this.leadership = leadership;
        this.stopped = stopped;
        hub = leadership.hub;
        block = leadership.client.closing.blocks.new Open(leadership.key(), Blocks.Kind.LEADER, false);
        leadership.stopRequest = stopped;
        leadership.stopNotice = new Signal();
    }

    /** Returns after the resignation, or when the leadership is lost while a future is pending. */
    void serve(Work<Leadership, Exception> body) {
        CompletableFuture<?> rest = null;
        try {
            long began = Clock.now();
            rest = start(body);
            wasBrief = rest == null && Clock.now() - began < BRIEF_TIME;
        } catch (Throwable e) {
            thrown = e;
        }
        hub.run(() -> interruption.settle(thrown));
        if (rest == null) {
            loss = resign();
            return;
        }
        hub.run(() -> {
            block.thread = null;
            stopped.listenUntil(ended, leadership.stopNotice::set);
        });
        // With the work's failure as a value, only a loss or a failed resignation throws.
        var failure = Futures.failureOf(rest, hub);
        try {
            Futures.holdUntil(leadership, failure, unused -> end()).join();
        } catch (CompletionException e) {
            if (!(e.getCause() instanceof LostException lost)) {
                throw e;
            }
            loss = lost;
        }
        thrown = failure.getNow(null);
    }

    /** Interrupts only the work, so that no interrupt is left for the resignation or the next campaign. */
    private CompletableFuture<?> start(Work<Leadership, Exception> body) throws Exception {
        var thread = Thread.currentThread();
        var returned = new Signal();
        var over = leadership.claim.over;
        hub.run(() -> {
            stopped.listenUntil(returned, () -> interruption.send(leadership.client.sessions));
            over.listenUntil(returned, () -> {
                if (over.cause() != Failure.RELEASED) {
                    interruption.send(leadership.client.sessions);
                }
            });
        });
        try {
            return thread.isInterrupted() ? null : Futures.start(body, leadership);
        } finally {
            hub.run(returned::set);
            Thread.interrupted();
        }
    }

    private LostException resign() {
        try {
            end();
            return null;
        } catch (LostException lost) {
            return lost;
        }
    }

    private void end() {
        hub.run(() -> {
            ended.set();
            block.end(leadership.level.stop(Failure.RELEASED));
        });
        leadership.close();
    }

    /**
     * Gives up on work that does not end. The session's other keys still need renewals, so the leadership is released
     * when its lease would have expired without them. The result is set when the warning is written.
     */
    Signal giveUp() {
        if (ended.isSet() || hub.closed.isSet()) {
            return Signal.past();
        } else if (warned == null) {
            var claim = leadership.claim;
            warned = hub.warnBeforeExit("the leader's work for " + Failure.quoted(claim.key)
                    + " is still running, so the leadership "
                    + "is left to expire; hint: end the work when it is interrupted or shouldStop() is true");
            claim.over.set(Failure.lost("the candidate was closed, and its work did not end in time"));
            hub.after(claim.session.all.ttl, () -> claim.stop(Failure.RELEASED));
            block.stopWaiting();
        }
        return warned;
    }
}
