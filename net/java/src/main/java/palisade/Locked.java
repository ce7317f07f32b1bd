package palisade;

import java.util.Optional;
import java.util.function.Function;

/**
 * A function that holds a lock during each call. The lock's key is computed from the argument. {@link Client#locked}
 * creates such a function.
 *
 * @param <A> the type of the argument
 * @param <R> the type of the result
 * @param <E> the checked exception that the function throws, if any
 */
public final class Locked<A, R, E extends Exception> {
    private final Client client;
    private final Function<A, String> keyOf;
    private final Function<A, LockOptions> optionsOf;
    private final Body<A, R, E> body;

    /**
     * The code that runs under the lock.
     *
     * @param <A> the type of the argument
     * @param <R> the type of the result
     * @param <E> the checked exception that the code throws, if any
     */
    @FunctionalInterface
    public interface Body<A, R, E extends Exception> {
        /** Computes the result for {@code argument} while {@code lock} is held. */
        R apply(A argument, Grant lock) throws E, InterruptedException;
    }

    Locked(Client client, Function<A, String> keyOf, Function<A, LockOptions> optionsOf, Body<A, R, E> body) {
        this.client = client;
        this.keyOf = keyOf;
        this.optionsOf = optionsOf;
        this.body = body;
    }

    /**
     * Waits for the lock, calls the function, releases the lock, and returns the function's result.
     *
     * @throws BusyException if the key is still held when the timeout in the options expires
     * @throws LostException if the lock was lost during the call
     */
    public R call(A argument) throws E, InterruptedException {
        try (var lock = client.lock(keyOf.apply(argument), optionsOf.apply(argument))) {
            return body.apply(argument, lock);
        }
    }

    /**
     * Calls the function under the lock, or skips the call if the key is busy. The call waits for the lock only if the
     * options have a timeout.
     *
     * @return the function's result, or an empty {@code Optional} if the call was skipped or the function returned null
     * @throws LostException if the lock was lost during the call
     */
    public Optional<R> skipIfBusy(A argument) throws E, InterruptedException {
        try (var lock = client.tryLock(keyOf.apply(argument), optionsOf.apply(argument)).orElse(null)) {
            return lock == null ? Optional.empty() : Optional.ofNullable(body.apply(argument, lock));
        }
    }
}
