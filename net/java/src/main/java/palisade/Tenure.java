package palisade;

/** The state behind a {@link Hold}: something that lasts until it is given up or lost. */
abstract class Tenure {
    /** Only a registration changes its session, and has none before its first put. */
    Session session;
    final String key;
    /** Its cause is {@link Failure#RELEASED}, a loss, or the end of the client. */
    final Signal over;
    /** The application has it, and no longer waits for it. */
    boolean isGiven;
    /** Set while no write can take effect. */
    Signal idle = Signal.past();

    private Signal givenUp;

    Tenure(Session session, String key, Signal life) {
        this.session = session;
        this.key = key;
        over = life.child();
    }

    /** Tells the cluster, and returns what to wait for. */
    abstract Signal giveUp();

    /** How long what it depends on stays valid. */
    long lease() {
        return session.remaining();
    }

    /**
     * Returns the remaining time without the lock. Only a positive result is certain, because a renewal may just be
     * extending the lease.
     */
    long peek() {
        return over.isSet() ? 0 : session.peek();
    }

    /** Reads the clock. It is 0 once the tenure is over. */
    final long remaining() {
        long lease = lease();
        return over.isSet() ? 0 : lease;
    }

    /** Reads the clock, and returns why the tenure is over, or null. */
    final Failure cause() {
        remaining();
        return over.cause();
    }

    /** What the application is told when it uses the tenure after its end, or after the signal of a close. */
    final LostException loss() {
        return loss(Failure.CLOSED);
    }

    /** The same after a signal with this cause. */
    final LostException loss(Failure signal) {
        var why = over.isSet() ? over.cause() : signal;
        return new LostException(Failure.quoted(key) + " is no longer held: " + why.getMessage(), why.lapsedAt);
    }

    final void check() {
        if (cause() != null) {
            throw loss();
        }
    }

    /** Ends the tenure, and only then lets the cluster give the key to another. */
    final Signal stop(Failure why) {
        remaining();
        over.set(why);
        return tell();
    }

    private Signal tell() {
        if (givenUp == null) {
            givenUp = giveUp();
        }
        return givenUp;
    }

    final void lose(Failure why) {
        if (isGiven && !over.isSet()) {
            session.proxies.hub.log(System.Logger.Level.WARNING, "lost " + Failure.quoted(key) + ": "
                    + why.getMessage());
        }
        over.set(why);
        tell();
    }

    /** Gives up a tenure that the cluster has ended. */
    void force(Failure why) {
        remaining();
        lose(why);
    }

    /**
     * Makes one write at a time. One that was given up holds up the next until its ticket is finished, or it could
     * arrive late and undo the next.
     */
    final void write(String path, String members, Limit limit) throws InterruptedException {
        while (true) {
            while (!idle.isSet()) {
                limit.await(idle);
            }
            idle = new Signal();
            var write = session.call(path, members);
            try {
                session.write(write, limit, idle);
                return;
            } catch (Failure failure) {
                if (!failure.is("ticket_finished") || !Long.valueOf(write.ticket).equals(
                        failure.problem.get("ticket").value())) {
                    throw failure;
                } else if (failure.problem.get("outcome").is("done")) {
                    return;
                }
                // The real answer was missed, and a new ticket gets it again.
            }
        }
    }

    /** Writes for as long as the tenure lasts. */
    final void writeWhileValid(String path, String members) throws InterruptedException {
        check();
        try {
            write(path, members, new Limit(session.proxies, over));
        } catch (Failure failure) {
            if (failure.is("ticket_finished")) {
                force(Failure.FORCED);
            }
            throw afterFailedWrite(failure);
        }
    }

    /** Returns what to throw. The end of the tenure matters more than the write's own failure. */
    final RuntimeException afterFailedWrite(Failure failure) {
        if (cause() == null) {
            return failure;
        }
        return failure.isOutcomeUnknown() ? Failure.lost(loss().getMessage()).withUnknownOutcome() : loss();
    }
}
