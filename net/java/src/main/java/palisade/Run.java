package palisade;

import java.util.Objects;
import java.util.concurrent.CancellationException;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionStage;
import java.util.concurrent.Future;
import java.util.concurrent.atomic.AtomicReference;
import java.util.function.Function;

/** One run of a job's slot. {@link Client#once} passes the run to your work, and releases it afterward. */
public final class Run extends Grant {
    /** How long a thread that is interrupted waits for the result to be recorded. */
    private static final long GRACE = 2 * Clock.SECOND;

    private final String slot;
    /** Whether a stopped run keeps its attempt. */
    private boolean mayStop;

    Run(Client client, Claim claim, String slot, boolean mayStop) {
        super(client, client.reentry.add(claim, null, true));
        this.slot = slot;
        this.mayStop = mayStop;
        level.open(Blocks.Kind.JOB, true);
    }

    /** {@return the name of the slot that is running, such as {@code 2026-10-25} for the slot {@code day}} */
    public String slot() {
        return slot;
    }

    <E extends Exception> void perform(Work<Run, E> work) throws E, InterruptedException {
        CompletableFuture<?> rest;
        try {
            var started = Futures.start(work, this);
            rest = started == null || started.state() == Future.State.SUCCESS ? null : started;
            // Work that was told to stop may be only half done. The interrupt of a close has its own error.
            if (rest == null && Thread.currentThread().isInterrupted() && !hub.stopping.isSet()
                    && Thread.interrupted()) {
                throw new InterruptedException("the job's thread was interrupted before its work returned");
            }
        } catch (Throwable failure) {
            recordFailure(failure, isInterrupt(failure) || Thread.currentThread().isInterrupted());
            throw failure;
        }
        if (rest == null) {
            record(0, false);
            return;
        }
        var call = performAsync(run -> rest);
        try {
            Futures.await(call);
        } finally {
            call.cancel(false); // After an interrupt, the run lasts until its future ends, and counts as stopped.
        }
    }

    /** Ends a run whose work has not started. Even a job with only one attempt can then run again. */
    void abandon(Throwable failure) {
        mayStop = true;
        recordFailure(failure, true);
    }

    private void recordFailure(Throwable failure, boolean isStopped) {
        try {
            record(1, isStopped);
        } catch (RuntimeException unrecorded) {
            failure.addSuppressed(unrecorded);
        }
    }

    CompletableFuture<Boolean> performAsync(Function<Run, ? extends CompletionStage<?>> work) {
        var call = new AtomicReference<>(new CompletableFuture<Boolean>());
        // `getNow` throws if the caller has canceled the call or let it time out, so the work may be only half done.
        var done = CompletableFuture.completedFuture(this)
                .thenCompose(run -> Futures.restOf(Objects.requireNonNull(work.apply(run), "the work's future"))
                        .thenApply(any -> call.get().getNow(true)));
        call.set(Futures.holdUntil(this, done, failure -> {
            if (failure == null) {
                record(0, false);
            } else {
                record(1, isInterrupt(failure) || failure.getCause() instanceof CancellationException);
            }
        }));
        return call.get();
    }

    private static boolean isInterrupt(Throwable failure) {
        return Failure.chainOf(failure).anyMatch(InterruptedException.class::isInstance);
    }

    private void record(int status, boolean isStopped) {
        // The hub's lock orders the end of the work and the signal of a close.
        hub.run(() -> {
            if (claim.cause() != null) {
                claim.stop(Failure.RELEASED);
                level.block.end(Signal.past());
                throw claim.loss();
            }
            boolean isLate = hub.stopping.isSet();
            level.over.set(isLate ? Failure.CLOSED : Failure.RELEASED);
            claim.over.set(Failure.RELEASED);
            // Work that is asked to stop can fail in any way, and a deployment must not use up the attempts.
            var recorded = hub.task(() -> finish(isLate ? 1 : status, mayStop && (isStopped || isLate)));
            level.block.end(recorded);
            awaitRecord(recorded, isStopped || isLate);
            if (isLate && status == 0) {
                throw level.loss();
            }
        });
    }

    private void awaitRecord(Signal recorded, boolean isStopped) {
        try {
            if (!isStopped) {
                hub.perform(() -> await(recorded, Clock.NEVER));
                return;
            }
        } catch (InterruptedException e) {
            Thread.currentThread().interrupt();
        }
        long end = Clock.now() + GRACE;
        hub.insist(() -> await(recorded, end));
    }

    private void await(Signal recorded, long end) throws InterruptedException {
        client.proxies.limit().until(end).await(recorded);
        recorded.throwCause();
    }

    /** Records the result, which also releases the job. It tries for as long as the session lives. */
    private void finish(int status, boolean isStopped) throws InterruptedException {
        try {
            claim.write(Request.FINISH, Json.members("holds", claim.ticket, "status", status, "stopped", isStopped),
                    new Limit(client.proxies, claim.session.over));
        } catch (Failure failure) {
            // Nothing but an earlier attempt of this write can have released the grant.
            if (!failure.is("ticket_finished") || !failure.problem.get("outcome").is("released")) {
                claim.stop(Failure.RELEASED);
                throw failure.is("ticket_finished") ? Failure.lost("the run ended before its result was recorded")
                        : failure;
            }
        }
        claim.forget();
    }
}
