package palisade;

/**
 * Tells a job's wait for the cluster from its wait behind a running job. It warns of a lasting outage, and ends that
 * outage's wait when the job's next slot is due.
 */
final class OutageWatch {
    /** Null until the call has been queued. */
    Session queuedIn;

    private final Proxies proxies;
    private final String key;
    private final boolean waits;
    private final Signal overdue = new Signal();
    private long nextSlot;
    private long since;
    private boolean hasWarned;
    private Timer.Task timer;

    interface Step<T> {
        T run(Limit limit) throws InterruptedException;
    }

    OutageWatch(Proxies proxies, String key, boolean waits) {
        this.proxies = proxies;
        this.key = key;
        this.waits = waits;
    }

    /** Runs one step of the call. */
    <T> T during(Limit limit, long next, Step<T> step) throws InterruptedException {
        if (!waits) {
            return step.run(limit);
        }
        nextSlot = next;
        queuedIn = null;
        since = Clock.now();
        timer = proxies.hub.after(Clock.GLANCE, this::check);
        try {
            return step.run(limit.or(overdue));
        } finally {
            timer.cancel();
        }
    }

    private void check() {
        long now = Clock.now();
        since = queuedIn != null && !queuedIn.isFailing() ? Clock.NEVER : Math.min(since, now);
        if (!hasWarned && now - since >= 2 * proxies.routeTime) {
            hasWarned = true;
            proxies.hub.log(System.Logger.Level.WARNING,
                    "job " + Failure.quoted(key) + " is waiting for the cluster" + proxies.failures());
        }
        // A failover or an election must not end a call that has waited behind a long run.
        if (now >= nextSlot && now - since >= proxies.patience()) {
            overdue.set(new Failure(Failure.Kind.UNAVAILABLE, "the cluster is unavailable, and the next slot of job "
                    + Failure.quoted(key) + " is due" + proxies.failures()));
        }
        timer = proxies.hub.after(Clock.GLANCE, this::check);
    }
}
