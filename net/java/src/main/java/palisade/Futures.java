package palisade;

import java.util.concurrent.CancellationException;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionStage;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import java.util.function.Consumer;

/** Keeps a grant until work that has returned a future has finished. */
final class Futures {
    private Futures() {
    }

    /**
     * Hands the grant from this thread to the work, and afterwards calls {@code end} with the work's failure or null.
     * The result is a separate future, because canceling a future completes it without stopping its work.
     */
    static <T> CompletableFuture<T> holdUntil(Grant grant, CompletionStage<T> work, Consumer<Throwable> end) {
        var result = new CompletableFuture<T>();
        grant.hub.run(grant.level::handOff);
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

    /** Waits if the result is any kind of future. An interrupt does not stop the work, so the wait continues too. */
    static void await(Object result) {
        if (result instanceof CompletionStage<?> stage) {
            var done = new CompletableFuture<Void>();
            stage.whenComplete((value, failure) -> done.complete(null));
            done.join();
        } else if (result instanceof Future<?> future) {
            Hub.uninterruptibly(() -> {
                try {
                    return future.get();
                } catch (ExecutionException | CancellationException e) {
                    return null; // The caller gets the failure from the future.
                }
            });
        }
    }
}
