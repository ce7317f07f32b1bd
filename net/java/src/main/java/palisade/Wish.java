package palisade;

import java.util.List;

/** What a caller asks for, in whichever session. */
final class Wish {
    /** How long before its deadline a caller that waits asks who holds the key, at most. */
    private static final long INQUIRY_TIME = 500 * Clock.MILLISECOND;
    /**
     * How long a caller from the local queue may wait in the cluster, at least. For an overloaded key, each caller's
     * turn comes just before its deadline, so most grants would arrive too late.
     */
    private static final long TURN_TIME = 250 * Clock.MILLISECOND;
    private static final long LAST_RESPONSE_TIME = Clock.SECOND;

    boolean isShared;
    boolean isPool;
    boolean hasQuarantine;
    /** What the same call of lockAll has acquired. */
    List<Lock> earlier = List.of();
    /** Null except for a job. */
    OutageWatch outage;
    Trace trace = Trace.NONE;

    private final String path;
    private final String key;
    private final String members;
    private final boolean waits;
    /** Limits the wait for a holder. A response can take longer. */
    private Limit limit;
    /** Until when the cluster has time to respond. */
    private final long respondBy;
    /** Who was last heard to hold the key, or null. */
    private Holder holder;

    Wish(String path, String key, String members, boolean waits, Limit limit) {
        this.path = path;
        this.key = key;
        this.members = members + Json.members("key", key);
        this.waits = waits;
        this.limit = waits ? limit : limit.patient(false);
        respondBy = limit.forResponse().deadline();
    }

    /** Asks until the key is granted, or the answer says that the slot of a job is over. */
    Claim obtain(Sessions sessions) throws InterruptedException {
        limit.checkStops();
        try {
            return sessions.run(key, waits, limit.notBefore(respondBy),
                    session -> claim(session, waits && !limit.hasTimedOut()));
        } catch (Failure failure) {
            if (failure.is("held")) {
                throw new BusyException(key, Holder.of(failure.problem.get("holder")));
            } else if (failure.kind == Failure.Kind.UNAVAILABLE && limit.hasTimedOut() && holder != null) {
                throw new BusyException(key, holder);
            }
            throw failure;
        }
    }

    /** Asks in this session, and does not join the key's queue. */
    Claim tryIn(Session session) throws InterruptedException {
        return claim(session, false);
    }

    /** Waits for its turn, asks under a new ticket, and finishes that ticket unless it gets a grant. */
    private Claim claim(Session session, boolean queues) throws InterruptedException {
        var turn = session.localQueue.new Turn(key, isShared || isPool, isShared && !isPool, queues);
        boolean wasInLine = !turn.admitted.isSet();
        Claim claim = null;
        try {
            if (wasInLine && !awaitTurn(session, turn)) {
                return inquire(session, turn);
            }
            claim = new Claim(session, key, session.nextTicket(), turn);
            claim.hasQuarantine = hasQuarantine;
            claim.answer = pursue(claim, turn, queues, wasInLine);
            if (claim.answer.state != ClaimAnswer.State.GRANTED) {
                claim.forget();
            } else if (claim.cause() != null) {
                throw claim.cause();
            } else if (outage == null && session.proxies.hub.stopping.isSet()) {
                throw Failure.CLOSED; // A job's grant is recorded as stopped instead, so that it uses no attempt.
            } else {
                turn.hold(Holder.of(claim, isShared));
                claim.isGiven = true;
            }
            return claim;
        } catch (Failure failure) {
            // In an outage, the latest holder that any caller has heard of says nothing about the key.
            if ((holder != null || wasInLine) && !session.proxies.isInOutage && turn.lastHolder() != null) {
                holder = turn.lastHolder();
            }
            if (failure.is("held")) {
                hear(turn, Holder.of(failure.problem.get("holder")));
            }
            if (claim != null && (failure.is("held") || failure.is("ticket_finished"))) {
                claim.forget();
            }
            if (outage != null) {
                leaveJob(session, claim, failure);
            }
            throw failure;
        } finally {
            session.all.explainer.forget(turn);
            if (claim == null) {
                turn.finish();
            } else if (!claim.isGiven && session.claims.get(claim.ticket) == claim) {
                claim.stop(Failure.RELEASED);
            }
        }
    }

    private void hear(LocalQueue.Turn turn, Holder told) {
        turn.hear(told);
        trace.meet(told, isPool);
    }

    private void leaveJob(Session session, Claim claim, Failure why) {
        if (why.isLoss()) {
            holder = null; // If the wait ends before the cluster is back, the job is not known to be running.
        }
        if (claim != null && claim.mayBeGranted && (session.hasLapsed() || why.kind == Failure.Kind.UNAVAILABLE)) {
            session.withdrawRunLater(claim.ticket);
            claim.forget();
        }
    }

    private void explain(Session session, LocalQueue.Turn turn, Claim claim, long since) {
        if (outage != null) {
            outage.queuedIn = session;
        }
        if (!path.equals(Request.CAMPAIGN)) {
            session.all.explainer.add(turn, claim, since, earlier);
        }
    }

    /** When a caller asks who holds the key. At the deadline that would be too late, because the call must end then. */
    private long alarm() {
        long deadline = limit.deadline();
        return deadline == Clock.NEVER ? deadline : deadline - Math.min((deadline - Clock.now()) / 2, INQUIRY_TIME);
    }

    /** Waits in the local queue. It returns false if the timeout expires first. */
    private boolean awaitTurn(Session session, LocalQueue.Turn turn) throws InterruptedException {
        explain(session, turn, null, Clock.now());
        var ahead = turn.ahead();
        try {
            limit.awaitUntil(Clock.NEVER, turn.admitted, session.over);
        } finally {
            trace.meet(ahead.holder, isPool);
        }
        session.over.throwCause();
        if (turn.admitted.isSet()) {
            limit = limit.notBefore(Clock.now() + TURN_TIME);
            return true;
        } else if (!limit.hasTimedOut()) {
            throw limit.failure();
        }
        return false;
    }

    /** Ends a wait in the local queue with the key or its holder. Callers that time out together share one request. */
    private Claim inquire(Session session, LocalQueue.Turn turn) throws InterruptedException {
        turn.leave();
        long recently = Clock.now() - INQUIRY_TIME;
        var own = new Signal();
        try {
            if (!turn.isKnownBusy(recently)) {
                var inquiry = turn.shareInquiry(own);
                if (inquiry != own) {
                    firstResponse().await(inquiry);
                }
            }
            if (turn.isKnownBusy(recently)) {
                throw new BusyException(key, turn.lastHolder());
            }
            return claim(session, false);
        } finally {
            own.set();
        }
    }

    /** Asks under one ticket for as long as the claim is queued. */
    private ClaimAnswer pursue(Claim claim, LocalQueue.Turn turn, boolean queues, boolean wasInLine)
            throws InterruptedException {
        var session = claim.session;
        long alarm = Clock.NEVER;
        for (boolean isFirst = true;; isFirst = false) {
            var call = session.call(path, members);
            call.ticket = claim.ticket;
            call.key = key;
            call.isClaim = true;
            call.isPool = isPool;
            call.isHasty = !waits;
            var answer = ask(claim, call, queues, isFirst);
            if (answer.state != ClaimAnswer.State.QUEUED) {
                return answer;
            }
            claim.mayBeGranted = false;
            holder = answer.holder;
            hear(turn, holder);
            if (isFirst) {
                explain(session, turn, claim, claim.began);
            }
            if (isFirst && wasInLine) {
                // The two claims ahead need a grant and a release each, which takes longer under load.
                long roundTrip = Clock.now() - claim.began - call.wait;
                limit = limit.notBefore(Clock.now() + Math.min(4 * roundTrip, LAST_RESPONSE_TIME));
            }
            alarm = isFirst ? alarm() : alarm > Clock.now() ? alarm : Clock.NEVER;
            var grant = session.waits.awaitGrant(call, claim.over, limit, alarm);
            if (grant != null) {
                grant.poolSize = answer.poolSize;
                // The proxy that brings a grant may know less than the proxy that has queued the claim.
                grant.conflict = grant.conflict != null ? grant.conflict : answer.conflict;
                return grant;
            }
        }
    }

    private ClaimAnswer ask(Claim claim, Call call, boolean queues, boolean isFirst) throws InterruptedException {
        var session = claim.session;
        // Only the shared wait gets offers, which keep a dead waiter from being elected or quarantined.
        boolean needsOffer = hasQuarantine || path.equals(Request.CAMPAIGN);
        // Under load a request of its own would cost the claim more than it saves. It can also hide the holder.
        boolean isOwn = queues && isFirst && !needsOffer && !trace.isRecording() && !session.lane.isCrowded()
                && session.waits.own < Waits.OWN_MAX;
        long wait = isOwn ? Math.min(session.longestWait(), Clock.SECOND) : 0;
        if (holder == null) {
            // An answer before the deadline tells a key that is held from a cluster that is away.
            wait = Math.min(wait, (limit.deadline() - Clock.now()) / 4);
        }
        call.wait = queues ? Math.max(wait, Clock.MILLISECOND) : 0;
        var response = isFirst ? firstResponse() : limit;
        session.waits.own += isOwn ? 1 : 0;
        try {
            return session.proxies.ask(call, isOwn ? null : session.lane, claim.over, response).result();
        } finally {
            session.waits.own -= isOwn ? 1 : 0;
            claim.mayBeGranted = call.unheard > 0;
        }
    }

    /** A caller that has waited for a long time gets little extra time, so that its timeout holds in an outage. */
    private Limit firstResponse() {
        return limit.deadline() == Clock.NEVER ? limit
                : limit.notBefore(Math.max(respondBy, Clock.now() + LAST_RESPONSE_TIME));
    }
}
