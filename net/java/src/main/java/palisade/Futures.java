package palisade;

import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionStage;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.function.Consumer;

/**
 * Keeps a grant until work that has returned a future has finished. The work's future is never canceled: it would be
 * done immediately, and nothing would tell when its work has really ended.
 */
final class Futures {
    private static final long WARNING_TIME = 10 * Clock.SECOND;

    private Futures() {
    }

    /**
     * Hands the grant from this thread to the work, and afterwards calls {@code end} with the work's failure or null.
     * The result is a separate future, which completes after that call, or fails as soon as the grant is lost.
     */
    static <T> CompletableFuture<T> holdUntil(Grant grant, CompletionStage<T> work, Consumer<Throwable> end) {
        var result = new CompletableFuture<T>();
        var isDone = new AtomicBoolean();
        work.whenComplete((value, failure) -> isDone.set(true));
        var level = grant.level;
        grant.hub.run(() -> {
            level.handOff();
            level.over.listen(() -> {
                if (level.over.cause() != Failure.RELEASED && !isDone.get()) {
                    var loss = level.loss();
                    grant.hub.tell(() -> result.completeExceptionally(loss));
                }
            });
        });
        // The end waits for the cluster, and the completing thread may be an event loop.
        work.whenComplete((value, failure) -> grant.hub.tell(() -> {
            var thrown = failure;
            try {
                end.accept(failure);
            } catch (Throwable e) {
                if (failure == null) {
                    thrown = e;
                } else {
                    failure.addSuppressed(e);
                }
            }
            if (thrown == null) {
                result.complete(value);
            } else {
                result.completeExceptionally(thrown);
            }
        }));
        return result;
    }

    /** Closes a lock after the future that a wrapped function has returned, perhaps without meaning to wait for it. */
    static <T> CompletableFuture<T> closeAfter(Lock lock, CompletionStage<T> work) {
        var hub = lock.hub;
        var warning = hub.after(WARNING_TIME, () -> hub.log(System.Logger.Level.WARNING, Failure.quoted(lock.key())
                + " is still held, because the function has returned a future that is pending after 10 s; "
                + "hint: to release the lock when the function returns, wrap the future in another object"));
        hub.run(() -> lock.level.over.listen(warning::cancel));
        return holdUntil(lock, work, failure -> lock.close());
    }

    /** Waits if the result is a future, and closes the lock. After an interrupt, the future keeps the lock. */
    static void awaitAndClose(Lock lock, Object result) throws InterruptedException {
        var end = endOf(lock.hub, result);
        if (end == null || end.isDone()) {
            lock.close();
            return;
        }
        try {
            closeAfter(lock, end).get();
        } catch (ExecutionException e) {
            if (e.getCause() instanceof RuntimeException failure) {
                failure.fillInStackTrace();
                throw failure;
            }
            throw (Error) e.getCause();
        }
    }

    /** Returns null if there is nothing to wait for. The caller gets the work's failure from the work's own future. */
    private static CompletableFuture<?> endOf(Hub hub, Object result) {
        if (result instanceof CompletionStage<?> stage) {
            var end = new CompletableFuture<Void>();
            stage.whenComplete((value, failure) -> end.complete(null));
            return end;
        } else if (result instanceof Future<?> future && !future.isDone()) {
            return CompletableFuture.runAsync(() -> Hub.uninterruptibly(() -> {
                try {
                    return future.get();
                } catch (ExecutionException | RuntimeException e) {
                    return null;
                }
            }), hub::tell);
        }
        return null;
    }
}
