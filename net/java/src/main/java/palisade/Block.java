package palisade;

/**
 * Your code that {@link Client#withLock} runs under a lock.
 *
 * @param <R> the type of the result
 * @param <E> the checked exception that the code throws, if any
 */
@FunctionalInterface
public interface Block<R, E extends Exception> {
    /** Computes a result, which can be null, while {@code lock} is held. */
    R apply(Lock lock) throws E, InterruptedException;
}
