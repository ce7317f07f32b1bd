package palisade;

import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionStage;
import java.util.concurrent.Future;
import java.util.function.Function;

/**
 * A function that holds a lock during each call. The lock's key is computed from the argument. {@link Client#locked}
 * creates such a function.
 *
 * <p>If the function returns a future, the lock is held until that future has completed. For a plain
 * {@link CompletableFuture}, the call returns a new future that completes after the release, or fails with
 * {@link LostException}. For any other {@link Future} or {@link CompletionStage}, the call itself waits. A loss or an
 * interrupt ends that wait, but does not cancel the future or release the lock. The client logs a warning if the future
 * is still pending after 10 s. A lazy result, such as a {@code Mono}, causes an {@link IllegalArgumentException}.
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
        return run(argument, client.lock(key(argument), optionsOf.apply(argument).wrapped()));
    }

    /**
     * Calls the function under the lock, or skips the call if the key is busy. The call waits for the lock only if the
     * options have a timeout.
     *
     * @return the function's result, or an empty {@code Optional} if the call was skipped or the function returned null
     * @throws LostException if the lock was lost during the call
     */
    public Optional<R> skipIfBusy(A argument) throws E, InterruptedException {
        var lock = client.tryLock(key(argument), optionsOf.apply(argument).wrapped());
        return lock.isEmpty() ? Optional.empty() : Optional.ofNullable(run(argument, lock.get()));
    }

    private String key(A argument) {
        String key = keyOf.apply(argument);
        if (argument != null && key.contains("@") && key.contains(
                argument.getClass().getName() + "@" + Integer.toHexString(System.identityHashCode(argument)))) {
            throw new IllegalArgumentException("the key " + Failure.quoted(key)
                    + " contains an object's identity, which differs "
                    + "between processes; hint: build the key from a field such as an ID");
        }
        return key;
    }

    private R run(A argument, Lock lock) throws E, InterruptedException {
        return during(lock, held -> body.apply(argument, held));
    }

    /** Releases the lock when the block, and any future that it returns, has finished. */
    @SuppressWarnings("unchecked")
    static <R, E extends Exception> R during(Lock lock, Block<R, E> block) throws E, InterruptedException {
        R result;
        CompletableFuture<?> rest;
        try {
            result = block.apply(lock);
            rest = Futures.restOf(result);
        } catch (Throwable failure) {
            if (lock.claim.interruption != null) {
                lock.claim.isCutShort = true;
            }
            try (lock) {
                throw failure;
            }
        }
        if (lock.claim.hasQuarantine && lock.level.isFirst) {
            lock.claim.isComplete = true;
        }
        // Only for this exact class is a new future certain to be an R.
        if (result != null && result.getClass() == CompletableFuture.class) {
            return (R) Futures.closeAfter(lock, rest);
        }
        Futures.awaitAndClose(lock, rest);
        return result;
    }
}
