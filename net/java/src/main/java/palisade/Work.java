package palisade;

import java.util.concurrent.CompletionStage;
import java.util.concurrent.Future;

/**
 * Your code that runs while a key is held, such as a leader's work or a job.
 *
 * @param <G> the type of the grant
 * @param <E> the checked exception that the code throws, if any
 */
@FunctionalInterface
public interface Work<G extends Grant, E extends Exception> {
    /** Runs the work under {@code grant}. Send the grant's fencing token with every write to the resource. */
    void run(G grant) throws E, InterruptedException;

    /**
     * Work with a result. If that is a {@link CompletionStage} or a {@link Future}, the work lasts until the future
     * completes, and fails if the future fails. A lazy result, such as a {@code Flow.Publisher} or a {@code Mono},
     * fails the work with {@link IllegalArgumentException}. Any other result is ignored, so the work itself must wait
     * for a thread or a process that it starts.
     *
     * <p>Java chooses this type for every lambda without braces, so write {@code run -> { method(); }} to call a method
     * that returns {@code void}.
     *
     * @param <G> the type of the grant
     * @param <E> the checked exception that the code throws, if any
     */
    @FunctionalInterface
    interface Returning<G extends Grant, E extends Exception> extends Work<G, E> {
        /** Runs or starts the work under {@code grant}. */
        Object start(G grant) throws E, InterruptedException;

        @Override
        default void run(G grant) throws E, InterruptedException {
            Futures.await(Futures.restOf(start(grant)));
        }
    }
}
