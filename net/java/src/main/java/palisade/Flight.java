package palisade;

import java.util.ArrayList;
import java.util.List;

/**
 * Runs calls as overlapping attempts. Every request that is retried has a flight, whether it is a batch or not. No
 * timer ends an attempt: one that is slow stays open while the next is made, so no answer is discarded for being late.
 * A flight has no thread of its own. Whoever has news for it takes its next step.
 */
final class Flight {
    private static final int ATTEMPTS_MAX = 8;
    /** A request that has been unanswered for less than this says nothing about the cluster. */
    private static final long SILENCE_MIN = 250 * Clock.MILLISECOND;

    /** It began with several calls. */
    final boolean isBatch;

    private final Proxies proxies;
    /** If set, the flight returns its calls to this lane for a pause, and so frees its place. */
    private final Lane lane;
    private final List<Call> calls;
    /** In this round. A round tries every route once. */
    private final List<Route> tried = new ArrayList<>();
    /** The oldest first. */
    private final List<Attempt> open = new ArrayList<>();
    /** The newest attempt, until it has failed or is overdue. */
    private Attempt awaited;
    /** When the next attempt is sent. */
    private long due;
    private Timer.Task timer;
    private boolean hasLanded;

    Flight(Proxies proxies, Lane lane, List<Call> calls) {
        this.proxies = proxies;
        this.lane = lane;
        this.calls = new ArrayList<>(calls);
        isBatch = calls.size() > 1;
    }

    void fly() {
        calls.forEach(call -> call.flight = this);
        step();
    }

    /** The step is deferred, because the news may come from within a step. */
    void stepSoon() {
        proxies.hub.after(0, this::step);
    }

    /** Drops the calls that are over, and tells whether any are left. */
    private boolean prune() {
        calls.forEach(call -> call.done.resume());
        calls.removeIf(Call::isOver);
        return !calls.isEmpty();
    }

    /** Starts an attempt if one is due. Then it sets the timer, or ends the flight. */
    private void step() {
        if (hasLanded) {
            return;
        }
        if (prune() && untilDue() <= 0) {
            advance();
        }
        if (!prune()) {
            land(0);
        } else if (lane != null && open.isEmpty()) {
            land(untilDue());
        } else {
            replaceTimer(proxies.hub.after(untilDue(), this::step));
        }
    }

    /** This comes last in a step, so that the old timer continues the flight if the step throws. */
    private void replaceTimer(Timer.Task next) {
        if (timer != null) {
            timer.cancel();
        }
        timer = next;
    }

    /** Ends the flight. The lane sends the calls that are left again, after the pause. */
    private void land(long pause) {
        close(0, open.size());
        if (lane != null) {
            lane.landed(this, calls, pause);
        }
        hasLanded = true;
        replaceTimer(null);
    }

    private long untilDue() {
        var notBefore = calls.get(0).due;
        return notBefore == null ? due - Clock.now()
                : Math.min(Math.max(due, notBefore.getAsLong()) - Clock.now(), Clock.GLANCE);
    }

    private void close(int from, int to) {
        var closed = open.subList(from, to);
        for (var attempt : closed) {
            if (!attempt.isHandedOver) {
                attempt.cancel();
            }
        }
        closed.clear();
    }

    /** When the first of the calls may use a URL again. */
    private long restUntil(Endpoint endpoint) {
        long until = Clock.NEVER;
        for (var call : calls) {
            until = Math.min(until, call.restUntil(endpoint));
        }
        return until;
    }

    /** The best route that this round has not tried and that a call may use, or null. */
    Route next() {
        Route best = null;
        for (var route : proxies.routes()) {
            if (!tried.contains(route) && (best == null || route.shunned < best.shunned)
                    && restUntil(route.endpoint) <= Clock.now()) {
                best = route;
            }
        }
        return best;
    }

    /** Starts the next attempt, unless all URLs have asked for a pause. */
    private void advance() {
        if (awaited != null) {
            for (var call : awaited.calls) {
                Tour.note(proxies, call, awaited, Failure.NO_ANSWER);
            }
            awaited.isOverdue = true;
            if (!moveOn()) {
                return;
            }
        }
        var route = next();
        long now = Clock.now();
        if (route == null) {
            // Another request may find out earlier that a URL works.
            tried.clear();
            due = now + Clock.SECOND;
            for (var endpoint : proxies.endpoints) {
                long until = restUntil(endpoint);
                due = until > now ? Math.min(due, until) : due;
            }
            return;
        }
        if (open.size() == ATTEMPTS_MAX) {
            close(ATTEMPTS_MAX / 2, ATTEMPTS_MAX / 2 + 1);
        }
        var ready = new ArrayList<>(calls);
        ready.removeIf(call -> call.restUntil(route.endpoint) > now);
        var attempt = new Attempt(proxies, route, Request.of(ready), proxies.stopped);
        attempt.flight = this;
        attempt.calls = ready;
        for (var call : ready) {
            attempt.isFresh |= call.tour != null;
            call.unheard++;
        }
        tried.add(route);
        open.add(attempt);
        awaited = attempt;
        due = attempt.sent + attempt.request.interval();
        attempt.start((reply, failure) -> take(attempt, reply, failure));
    }

    /** Says that the next attempt should not wait for this one. */
    void hurry(Attempt attempt) {
        if (attempt == awaited) {
            due = 0;
            step();
        }
    }

    /** Handles the outcome of an attempt. */
    private void take(Attempt attempt, Reply reply, Failure failure) {
        int at = open.indexOf(attempt);
        if (at < 0 || attempt.over.isSet()) {
            return;
        }
        var outcomes = new ArrayList<Failure>();
        boolean isAnswered = false;
        for (var call : attempt.calls) {
            var outcome = failure != null ? failure : reply.part(outcomes.size()).refusal;
            outcomes.add(outcome);
            isAnswered |= call.isSettledBy(outcome);
            call.unheard -= outcome != null && outcome.hadNoEffect() ? 1 : 0;
        }
        if (failure != null && proxies.adapt(attempt.request, failure)) {
            land(0);
            return;
        } else if (isAnswered) {
            proxies.answered(attempt.route);
        }
        var first = attempt.calls.get(0);
        if (failure == null && first.repeat != null) {
            first.repeat.accept(reply, attempt.sent);
            restart(first, at);
            return;
        }
        for (int i = 0; i < outcomes.size(); i++) {
            var call = attempt.calls.get(i);
            if (!call.isSettledBy(outcomes.get(i))) {
                Tour.note(proxies, call, attempt, outcomes.get(i));
            } else if (call.finish(reply == null ? null : reply.part(i), Tour.reasonFor(call, outcomes.get(i)))
                    && failure == null) {
                attempt.isHandedOver = reply.stream != null;
            }
        }
        close(failure == null ? 0 : at, at + 1);
        if (attempt == awaited) {
            moveOn();
        }
        step();
    }

    /** Makes the next attempt due now, or after a pause if the round is over. It tells whether any call is left. */
    private boolean moveOn() {
        awaited = null;
        due = 0;
        if (prune() && next() == null) {
            long shortest = Clock.SECOND;
            for (var call : calls) {
                if (call.tour != null) {
                    shortest = Math.min(shortest, call.tour.endRound(!open.isEmpty()));
                }
            }
            tried.clear();
            due = Clock.now() + shortest;
        }
        return prune();
    }

    /** Begins a repeated call again after a success. Attempts that were sent later can still give a newer answer. */
    private void restart(Call call, int succeeded) {
        close(0, succeeded + 1);
        call.tour = null;
        tried.clear();
        awaited = null;
        due = open.isEmpty() ? 0 : open.get(open.size() - 1).sent + call.interval();
        step();
    }

    /** Starts the next attempt early if the newest is silent. */
    void leaveSilence() {
        if (awaited != null && Clock.now() - awaited.sent >= SILENCE_MIN) {
            hurry(awaited);
        }
    }

    /** The same, but only if a new connection may help. */
    void leaveOldConnection() {
        if (awaited != null && awaited.isReused && Clock.now() - awaited.sent - awaited.request.wait >= SILENCE_MIN) {
            hurry(awaited);
        }
    }

    /** Remembers a silent route. Otherwise callers with short timeouts would never get past it. */
    void giveUp() {
        long silence = awaited == null || hasLanded ? 0 : Clock.now() - awaited.sent - awaited.request.wait;
        if (silence >= SILENCE_MIN) {
            proxies.failed(awaited.route, Failure.NO_ANSWER);
        } else if (silence > 0) {
            awaited.route.shunned = Clock.now();
        }
    }
}
