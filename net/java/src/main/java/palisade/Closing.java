package palisade;

import java.util.ArrayList;
import java.util.List;

/**
 * Closes a client: it gives locks and jobs a grace, signals all work, and frees no key while a block is open. The ends
 * of blocks and a timer drive the steps, so the outcome does not depend on who waits for it.
 */
final class Closing {
    /** How long the blocks have to end after the grace. */
    static final long STOP_TIME = 5 * Clock.SECOND;

    /** How long closing waits for the releases of sessions that it cannot close. */
    private static final long RELEASE_TIME = 2 * Clock.SECOND;
    private static final int KEYS_SHOWN = 20;

    final Blocks blocks = new Blocks(this::advance);
    private final Sessions sessions;
    private final Proxies proxies;
    private final Hub hub;
    private final long grace;
    /** Set when the sessions are closed, or are left to expire. */
    private final Signal outcome = new Signal();
    /** Set and replaced when a block ends. */
    private Signal progress = new Signal();
    /** The sessions that are no longer renewed, and not yet closed. Null before and after. */
    private List<Session> unclosed;
    private long deadline;

    Closing(Sessions sessions, long grace) {
        this.sessions = sessions;
        this.grace = grace;
        proxies = sessions.proxies;
        hub = proxies.hub;
    }

    void close(long stopTime) {
        boolean isRepeated = hub.get(outcome::isSet);
        hub.run(() -> begin(stopTime));
        try {
            if (!isRepeated) {
                hub.insist(this::awaitOutcome);
            }
        } finally {
            hub.threads.join();
        }
    }

    /** Closes the client at the end of a test, and also frees the plain handles that were never released. */
    void closeAndFree() {
        hub.run(() -> List.copyOf(blocks.running).stream().filter(block -> block.isPlain)
                .forEach(block -> block.end(Signal.past())));
        close(STOP_TIME);
        // An earlier close may have given up on those handles, so this close has not waited for the cluster.
        hub.insist(() -> new Limit(proxies, proxies.stopped).awaitUntil(blocks.running.isEmpty() ? Clock.NEVER : 0));
    }

    private void begin(long stopTime) {
        if (!hub.closing.isSet()) {
            deadline = Clock.now() + grace + stopTime;
            hub.after(grace, () -> hub.stopping.set(Failure.CLOSED));
            hub.after(grace + stopTime, () -> {
                stopRenewing();
                advance();
            });
            hub.closing.set(Failure.CLOSED);
            advance();
        }
    }

    /** A caller inside a block waits only for the other blocks. Closing then continues in the background. */
    private void awaitOutcome() throws InterruptedException {
        var caller = Thread.currentThread();
        while (!outcome.isSet()) {
            // Leaders run until the signal, so waiting for them would use up the grace of the caller's own work.
            var ahead = hub.stopping.isSet() ? blocks.awaited : blocks.graced;
            if (!ahead.isEmpty() && ahead.stream().allMatch(block -> block.thread == caller)) {
                // The process may exit before the time limit would report a forgotten handle.
                var keys = blocks.runningKeys(block -> block.isPlain);
                if (!keys.isEmpty()) {
                    proxies.limit().awaitUntil(Clock.NEVER, hub.warnBeforeExit("this thread still holds " + list(keys)
                            + ", which a close does not free; hint: release locks before you close the client"));
                }
                return;
            }
            hub.park(Clock.NEVER, List.of(outcome, progress));
        }
        outcome.throwCause();
    }

    private static String list(List<String> keys) {
        return Failure.quoted(String.join("`, `", keys.stream().limit(KEYS_SHOWN).toList()))
                + (keys.size() > KEYS_SHOWN ? " and other keys" : "");
    }

    private void advance() {
        if (!hub.closing.isSet()) {
            return;
        }
        if (grace == 0 || blocks.graced.isEmpty()) {
            hub.stopping.set(Failure.CLOSED);
        }
        progress.set();
        progress = new Signal();
        if (blocks.awaited.isEmpty()) {
            stopRenewing();
        }
        if (unclosed != null && blocks.running.isEmpty()) {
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
        var keys = blocks.runningKeys(block -> true);
        if (!keys.isEmpty()) {
            hub.warnBeforeExit("the work under " + list(keys) + " is still running, so the closed client's keys are "
                    + "left to expire; hint: release locks before the close, or when shouldStop() is true")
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
        long rest = outcome.isSet() ? Request.ANSWER_TIME : deadline - Clock.now();
        long patience = Math.max(Math.min(rest, proxies.patience()), RELEASE_TIME);
        var calls = new ArrayList<Signal>();
        for (var session : left) {
            if (session.isClosable()) {
                calls.add(session.close(patience));
            } else {
                session.freeEach();
            }
        }
        sessions.entries.values().forEach(Entry::free);
        var moment = proxies.stopped.child();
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
