package palisade.test;

import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.function.Predicate;

/** What a name stands for: a claim, a key, a stream, a candidate or other work. */
final class Thing {
    final CompletableFuture<Object> made = new CompletableFuture<>();
    final CompletableFuture<Void> told = new CompletableFuture<>();
    final CompletableFuture<Void> ended = new CompletableFuture<>();
    /** How steered work is to end. */
    final LinkedBlockingQueue<String> orders = new LinkedBlockingQueue<>();
    /** The command that has given the name. */
    Future<?> task;
    /** The thread that has called a wrapper or a job, or null. */
    volatile Thread caller;
    /** What a stream or some work has shown. */
    private final List<Object> shown = new ArrayList<>();
    private Exception failure;

    synchronized void show(Object value) {
        shown.add(value);
        notifyAll();
    }

    synchronized void fail(Exception e) {
        failure = e;
        ended.completeExceptionally(e);
        notifyAll();
    }

    /** Waits until something has been shown and the condition is true. */
    synchronized List<Object> await(Predicate<List<Object>> isSo) throws Exception {
        while (shown.isEmpty() || !isSo.test(shown)) {
            if (failure != null) {
                throw failure;
            }
            wait();
        }
        return List.copyOf(shown);
    }

    <T> T as(Class<T> type) throws InterruptedException, ExecutionException {
        return type.cast(made.get());
    }
}
