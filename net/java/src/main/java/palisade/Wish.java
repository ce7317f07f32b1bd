package palisade;

/** What a caller asks for, in whichever session. */
final class Wish {
    /** How long before its deadline a caller that waits asks who holds the key, at most. */
    private static final long INQUIRY_TIME = 500 * Clock.MILLISECOND;

    boolean isShared;
    boolean isPool;

    private final String path;
    private final String key;
    private final String members;
    private final boolean waits;
    private final Limit limit;
    /** Who was last heard to hold the key, or null. */
    private Holder holder;

    Wish(String path, String key, String members, boolean waits, Limit limit) {
        this.path = path;
        this.key = key;
        this.members = members + Json.members("key", key);
        this.waits = waits;
        this.limit = waits ? limit : limit.patient(false);
    }

    /** Asks until the key is granted, or the answer says that the slot of a job is over. */
    Claim obtain(Sessions sessions) throws InterruptedException {
        try {
            return sessions.run(key, waits, limit, session -> claim(session, waits));
        } catch (Failure failure) {
            if (failure.is("held")) {
                throw new BusyException(key, Holder.of(failure.problem.get("holder")));
            } else if (limit.hasTimedOut() && holder != null) {
                throw new BusyException(key, holder);
            }
            throw failure;
        }
    }

    /** Waits for its turn, asks under a new ticket, and finishes that ticket unless it gets a grant. */
    private Claim claim(Session session, boolean queues) throws InterruptedException {
        var turn = session.lines.join(key, isShared || isPool, queues);
        boolean wasInLine = !turn.admitted.isSet();
        Claim claim = null;
        try {
            var early = wasInLine ? awaitTurn(session, turn) : null;
            if (early != null) {
                return early;
            }
            claim = new Claim(session, key, session.nextTicket(), turn);
            claim.answer = pursue(claim, turn, queues);
            if (claim.answer.state != ClaimAnswer.State.GRANTED) {
                claim.forget();
            } else if (claim.cause() != null) {
                throw claim.cause();
            } else {
                turn.hold(new Holder(session.id, session.all.owner, claim.answer.epoch, isShared));
                claim.isGiven = true;
            }
            return claim;
        } catch (Failure failure) {
            // In an outage, the latest holder that any caller has heard of says nothing about the key.
            if ((holder != null || wasInLine) && !session.proxies.isInOutage && turn.lastHolder() != null) {
                holder = turn.lastHolder();
            }
            if (failure.is("held")) {
                turn.hear(Holder.of(failure.problem.get("holder")));
            }
            if (claim != null && (failure.is("held") || failure.is("ticket_finished"))) {
                claim.forget();
            }
            throw failure;
        } finally {
            session.all.explainer.forget(turn);
            if (claim == null) {
                turn.leave();
            } else if (!claim.isGiven && session.claims.get(claim.ticket) == claim) {
                claim.stop(Failure.RELEASED);
            }
        }
    }

    private void explain(Session session, Lines.Turn turn, Claim claim, long since) {
        if (!path.equals(Request.CAMPAIGN)) {
            session.all.explainer.add(turn, claim, since);
        }
    }

    /** When a caller asks who holds the key. At the deadline that would be too late, because the call must end then. */
    private long alarm() {
        long deadline = limit.deadline();
        return deadline == Clock.NEVER ? deadline : deadline - Math.min((deadline - Clock.now()) / 2, INQUIRY_TIME);
    }

    /** Waits in the session's line. It returns null when it is admitted, or what an inquiry has got before that. */
    private Claim awaitTurn(Session session, Lines.Turn turn) throws InterruptedException {
        explain(session, turn, null, Clock.now());
        long alarm = alarm();
        // Callers whose deadlines are close together share one inquiry.
        if (!limit.awaitUntil(alarm, turn.admitted, session.over) && !limit.isOver()
                && turn.mayInquire(limit.deadline() - alarm)) {
            try {
                return claim(session, false);
            } catch (Failure failure) {
                session.over.throwCause();
            }
        }
        limit.await(turn.admitted, session.over);
        session.over.throwCause();
        return null;
    }

    /** Asks under one ticket for as long as the claim is queued. */
    private ClaimAnswer pursue(Claim claim, Lines.Turn turn, boolean queues) throws InterruptedException {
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
            holder = answer.holder;
            turn.hear(holder);
            if (isFirst) {
                explain(session, turn, claim, claim.began);
            }
            alarm = isFirst ? alarm() : alarm > Clock.now() ? alarm : Clock.NEVER;
            var grant = session.proxies.isPlain() ? null : session.waits.awaitGrant(call, claim.over, limit, alarm);
            if (grant != null) {
                grant.poolSize = answer.poolSize;
                return grant;
            }
        }
    }

    private ClaimAnswer ask(Claim claim, Call call, boolean queues, boolean isFirst) throws InterruptedException {
        var session = claim.session;
        boolean isPlain = queues && session.proxies.isPlain();
        // Under load a request of its own would cost the claim more than it saves.
        boolean isOwn = queues && !isPlain && isFirst && !session.lane.isCrowded() && session.waits.own < Waits.OWN_MAX;
        long wait = isPlain ? session.longestWait() : isOwn ? Math.min(session.longestWait(), Clock.SECOND) : 0;
        if (holder == null) {
            // An answer before the deadline tells a key that is held from a cluster that is away.
            wait = Math.min(wait, (limit.deadline() - Clock.now()) / 4);
        }
        call.wait = queues ? Math.max(wait, Clock.MILLISECOND) : 0;
        session.waits.own += isOwn ? 1 : 0;
        try {
            return session.proxies.ask(call, isPlain || isOwn ? null : session.lane, claim.over, limit).result();
        } finally {
            session.waits.own -= isOwn ? 1 : 0;
        }
    }
}
