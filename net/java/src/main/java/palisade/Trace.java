package palisade;

import java.util.Locale;
import java.util.concurrent.atomic.AtomicBoolean;

/**
 * Reports one call's wait, and then its hold, to {@link Telemetry}. The client does this for its own locks and jobs, so
 * only an adapter needs this class: one that queues callers itself, or that builds its locks from keys.
 */
public final class Trace {
    /** Reports nothing. */
    public static final Trace NONE = new Trace(null, null);
    private static final boolean HAS_API = hasApi();

    /** A tracer may block, so it never runs under the hub's lock. Both fields are null for {@link #NONE}. */
    private final Hub hub;
    private final Telemetry.Spans spans;
    private final AtomicBoolean isWaiting = new AtomicBoolean(true);
    /** The first holder that the caller has met, and the caller itself once it has the key. */
    private volatile Holder holder;
    private volatile Holder self;
    /** If set: the call whose holder is this call's too, once that is known. */
    private Trace ahead;
    private boolean isPool;

    /** How a wait has ended. */
    public enum Outcome {
        /** The hold begins. */
        GRANTED,
        /** The key is held by another caller. */
        BUSY,
        /** The job's slot needs no run. */
        DONE,
        /** The caller was interrupted. */
        CANCELED,
        /** Any other failure. */
        ERROR
    }

    private Trace(Hub hub, Telemetry.Spans spans) {
        this.hub = hub;
        this.spans = spans;
    }

    private static boolean hasApi() {
        try {
            Class.forName("io.opentelemetry.api.GlobalOpenTelemetry", false, Trace.class.getClassLoader());
            return true;
        } catch (ClassNotFoundException e) {
            return false;
        }
    }

    /** Begins the wait for a lock. To let the client continue that wait, use {@link LockOptions#traced}. */
    public static Trace ofLock(Client client, String key) {
        return begin(client, key, "lock");
    }

    /** Begins the wait for a job. */
    public static Trace ofJob(Client client, String key) {
        return begin(client, key, "job");
    }

    private static Trace begin(Client client, String key, String kind) {
        var telemetry = client.telemetry != null || !HAS_API ? client.telemetry : Telemetry.global();
        if (telemetry == null) {
            return NONE;
        }
        var spans = telemetry.new Spans(key, kind);
        client.hub.outside(spans::beginWait);
        return new Trace(client.hub, spans);
    }

    boolean isRecording() {
        return spans != null && spans.isRecording;
    }

    /** Records that the caller queues behind another call for the same exclusive lock, which waits or holds. */
    public void queueBehind(Trace other) {
        if (spans != null) {
            holder = other.self;
            ahead = other;
        }
    }

    /** Takes a holder, or null. */
    void meet(Holder met, boolean isOfPool) {
        if (spans != null && holder == null) {
            var earlier = ahead == null ? null : ahead.holder != null ? ahead.holder : ahead.self;
            holder = earlier != null ? earlier : met;
            isPool = isOfPool;
        }
    }

    /** Ends the wait, unless it has ended. After {@link Outcome#GRANTED}, you must call {@link #endHold}. */
    public void endWait(Outcome outcome) {
        endWait(outcome, null);
    }

    /** Ends the wait with the outcome that this exception stands for, unless the wait has ended. */
    public void fail(Throwable thrown) {
        if (thrown instanceof BusyException busy) {
            meet(busy.holder(), isPool);
        }
        boolean isCanceled = thrown == Failure.CANCELLED
                || Failure.chainOf(thrown).anyMatch(InterruptedException.class::isInstance);
        endWait(isCanceled ? Outcome.CANCELED : thrown instanceof BusyException ? Outcome.BUSY : Outcome.ERROR);
    }

    /** Ends the wait, and reports a hold for as long as the claim lasts. */
    void grant(Claim claim) {
        endWait(Outcome.GRANTED, claim);
    }

    private void endWait(Outcome outcome, Claim claim) {
        if (spans == null || !isWaiting.getAndSet(false)) {
            return;
        }
        meet(null, isPool);
        ahead = null; // The calls for a busy key would form an endless chain.
        self = claim == null ? null : Holder.of(claim, false);
        hub.defer(() -> {
            spans.endWait(outcome.name().toLowerCase(Locale.ROOT), holder, isPool);
            if (outcome == Outcome.GRANTED) {
                spans.beginHold(claim == null ? null : claim.answer);
            }
            if (claim != null) {
                hub.run(() -> claim.over.listen(() -> endHoldOf(claim)));
            }
        });
    }

    private void endHoldOf(Claim claim) {
        if (claim.over.cause() == Failure.RELEASED) {
            // Work that ends after the signal of a close ends as if its lock were lost.
            endHold(hub.stopping.isSet());
        } else {
            hub.tell(() -> spans.endHold(true)); // This may be the thread that renews the other leases.
        }
    }

    /** Ends the hold, unless it has ended. */
    public void endHold(boolean isLost) {
        if (spans != null) {
            hub.defer(() -> spans.endHold(isLost));
        }
    }
}
