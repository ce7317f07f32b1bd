package palisade;

import java.util.Objects;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.CompletionStage;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.function.Consumer;
import java.util.regex.Pattern;
import java.util.stream.Stream;

/**
 * Keeps a grant until work that has returned a future has finished. The work's future is never canceled: it would be
 * done immediately, and nothing would tell when its work has really ended.
 */
final class Futures {
    private static final long WARNING_TIME = 10 * Clock.SECOND;
    private static final CompletableFuture<?> FINISHED = CompletableFuture.completedFuture(null);
    /** The types of work that starts only when somebody subscribes. The client does not depend on their libraries. */
    private static final Pattern LAZY = Pattern.compile("java\\.util\\.concurrent\\.Flow\\$Publisher"
            + "|org\\.reactivestreams\\.Publisher|io\\.smallrye\\.mutiny\\.Uni"
            + "|io\\.reactivex\\..*(Completable|Maybe|Observable|Single)Source");
    private static final ClassValue<Boolean> IS_LAZY = new ClassValue<>() {
        @Override
        protected Boolean computeValue(Class<?> type) {
            return LAZY.matcher(type.getName()).matches() || Stream.of(type.getInterfaces()).anyMatch(this::get)
                    || (type.getSuperclass() != null && get(type.getSuperclass()));
        }
    };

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

    /** Waits for the rest of the work, if any, and closes the lock. After an interrupt, the work keeps the lock. */
    static void awaitAndClose(Lock lock, CompletableFuture<?> rest) throws InterruptedException {
        if (rest == null || rest.isDone()) {
            lock.close();
            return;
        }
        try {
            // The caller gets the work's failure from the work's own future.
            await(closeAfter(lock, rest.handle((value, failure) -> null)));
        } catch (RuntimeException failure) {
            failure.fillInStackTrace();
            throw failure;
        }
    }

    /** Runs the work, and returns its {@linkplain #restOf rest}. */
    static <G extends Grant, E extends Exception> CompletableFuture<?> start(Work<G, E> work, G grant)
            throws E, InterruptedException {
        if (work instanceof Work.Returning<G, E> returning) {
            return restOf(returning.start(grant));
        }
        work.run(grant);
        return null;
    }

    /** Returns a future with the outcome of a result that is unfinished work, or null for an ordinary value. */
    static CompletableFuture<?> restOf(Object result) {
        if (!(result instanceof CompletionStage || result instanceof Future)) {
            if (result != null && IS_LAZY.get(result.getClass())) {
                throw new IllegalArgumentException("the work has returned a " + result.getClass().getName()
                        + ", which would run only after the release; hint: return a future, as Mono.toFuture() does");
            }
            return null;
        }
        var end = new CompletableFuture<>();
        if (result instanceof CompletionStage<?> stage) {
            stage.whenComplete((value, failure) -> settle(end, value, failure));
        } else if (((Future<?>) result).isDone()) {
            relay((Future<?>) result, end);
        } else {
            Hub.daemon("future", () -> relay((Future<?>) result, end)).start();
        }
        return end;
    }

    private static void relay(Future<?> future, CompletableFuture<Object> end) {
        Hub.uninterruptibly(() -> {
            try {
                settle(end, future.get(), null);
            } catch (ExecutionException | RuntimeException e) {
                settle(end, null, e instanceof ExecutionException && e.getCause() != null ? e.getCause() : e);
            }
            return null;
        });
    }

    /** The value of a future can be unfinished too. */
    private static void settle(CompletableFuture<Object> end, Object value, Throwable failure) {
        if (failure != null) {
            end.completeExceptionally(failure);
        } else {
            CompletableFuture.completedFuture(value)
                    .thenCompose(inner -> Objects.requireNonNullElse(restOf(inner), FINISHED))
                    .handle((any, e) -> e == null ? end.complete(value) : end.completeExceptionally(e));
        }
    }

    /** Completes with the work's failure or null, and with null as soon as one of the signals is set. */
    static CompletableFuture<Throwable> failureOf(CompletableFuture<?> rest, Hub hub, Signal... ends) {
        var failure = new CompletableFuture<Throwable>();
        var over = new Signal();
        hub.run(() -> Stream.of(ends).forEach(end -> end.listenUntil(over, () -> failure.complete(null))));
        rest.whenComplete((value, e) -> {
            failure.complete(e instanceof CompletionException && e.getCause() != null ? e.getCause() : e);
            hub.run(over::set);
        });
        return failure;
    }

    /** Throws the failure of the future, if there is a future. Only a checked exception is wrapped. */
    static void await(CompletableFuture<?> rest) throws InterruptedException {
        try {
            if (rest != null) {
                rest.get();
            }
        } catch (ExecutionException e) {
            switch (e.getCause()) {
                case RuntimeException unchecked -> throw unchecked;
                case Error error -> throw error;
                default -> throw new CompletionException(e.getCause());
            }
        }
    }
}
