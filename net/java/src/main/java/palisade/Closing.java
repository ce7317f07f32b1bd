package palisade;

import java.util.ArrayList;
import java.util.List;

/**
 * Closes a client, without handing over any key while a block is still running. The ends of blocks and a timer drive
 * the steps, so the outcome does not depend on who waits for it.
 */
final class Closing {
    /** How long the blocks have to end. */
    static final long WORK_TIME = 10 * Clock.SECOND;

    /** How long closing waits for the releases of sessions that it cannot close. */
    private static final long RELEASE_TIME = 2 * Clock.SECOND;
    /**
     * The last part of the blocks' time, in which calls for locks and jobs fail. A job that ends with such an error can
     * still be recorded as stopped, whereas a job that outlasts the close uses an attempt.
     */
    private static final long WIND_UP_TIME = 1500 * Clock.MILLISECOND;
    private static final int KEYS_SHOWN = 20;

    final Blocks blocks = new Blocks(this::advance);
    private final Sessions sessions;
    private final Proxies proxies;
    private final Hub hub;
    /** Set when the sessions are closed, or are left to expire. */
    private final Signal outcome = new Signal();
    /** Set and replaced when a block ends. */
    private Signal progress = new Signal();
    /** The sessions that are no longer renewed, and not yet closed. Null before and after. */
    private List<Session> unclosed;
    private long began;

    Closing(Sessions sessions) {
        this.sessions = sessions;
        proxies = sessions.proxies;
        hub = proxies.hub;
    }

    void close(long workTime) {
        boolean isRepeated = hub.get(outcome::isSet);
        hub.run(() -> begin(workTime));
        try {
            if (!isRepeated) {
                hub.insist(this::awaitOutcome);
            }
        } finally {
            hub.threads.join();
        }
    }

    private void begin(long workTime) {
        if (!hub.closing.isSet()) {
            began = Clock.now();
            hub.after(Math.max(workTime - WIND_UP_TIME, 0), () -> hub.jobs.ended.set(Failure.CLOSED));
            hub.after(workTime, () -> {
                stopRenewing();
                advance();
            });
            hub.closing.set(Failure.CLOSED);
            advance();
        }
    }

    /** A caller inside a block waits only for the other blocks. Closing then continues in the background. */
    private void awaitOutcome() throws InterruptedException {
        long own = blocks.countOwn();
        while (!outcome.isSet() && (own == 0 || blocks.countAwaited() > own)) {
            hub.park(Clock.NEVER, own == 0 ? List.of(outcome) : List.of(outcome, progress));
        }
        outcome.throwCause();
    }

    void advance() {
        if (!hub.closing.isSet()) {
            return;
        }
        if (!hub.jobs.isAnyRunning()) {
            hub.jobs.ended.set(Failure.CLOSED);
        }
        progress.set();
        progress = new Signal();
        if (blocks.countAwaited() == 0) {
            stopRenewing();
        }
        if (unclosed != null && !blocks.isAnyRunning()) {
            closeSessions();
        }
    }

    /** Ends all calls, holds and renewals, and tells the cluster nothing. */
    private void stopRenewing() {
        if (hub.closed.isSet()) {
            return;
        }
        unclosed = sessions.validOrLapsed();
        hub.closed.set(Failure.CLOSED);
        hub.jobs.ended.set(Failure.CLOSED);
        var keys = blocks.runningKeys();
        if (!keys.isEmpty()) {
            hub.warnBeforeExit("the work under "
                + Failure.quoted(String.join("`, `", keys.stream().limit(KEYS_SHOWN).toList()))
                    + (keys.size() > KEYS_SHOWN ? " and other keys" : "") + " is still running, so the closed "
                    + "client's keys are left to expire; hint: end the work when shouldStop() is true")
                    .listen(() -> {
                        if (unclosed != null) {
                            outcome.set();
                        }
                    });
            // Dropping a tie before the sessions have expired would release their keys.
            hub.after(2 * sessions.ttl, () -> finish(null));
        }
    }

    private void closeSessions() {
        var left = unclosed;
        unclosed = null;
        long patience = Math.max(began + proxies.patience() - Clock.now(), Request.ANSWER_TIME);
        var calls = new ArrayList<Signal>();
        for (var session : left) {
            if (session.isClosable()) {
                calls.add(session.close(patience));
            } else {
                session.freeEach();
            }
        }
        var moment = proxies.stopped.child();
        long rest = outcome.isSet() ? RELEASE_TIME : began + WORK_TIME - Clock.now();
        hub.after(Math.min(rest, RELEASE_TIME), () -> moment.set(Failure.CLOSED));
        calls.add(sessions.lateReleases.retry(moment));
        Signal.all(calls).listen(() -> finish(
                calls.stream().map(Signal::cause).filter(why -> why != null && !why.isLoss()).findAny().orElse(null)));
    }

    private void finish(Failure failure) {
        outcome.set(failure);
        proxies.close();
    }
}
