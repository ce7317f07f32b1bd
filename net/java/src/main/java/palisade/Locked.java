package palisade;

import java.util.Optional;
import java.util.function.Function;

/**
 * A function that runs under a lock whose key comes from its argument. {@link Client#locked} makes one.
 *
 * @param <A> the argument
 * @param <R> the result
 * @param <E> the checked exception of the function, if it has one
 */
public final class Locked<A, R, E extends Exception> {
    private final Client client;
    private final Function<A, String> keyOf;
    private final Function<A, LockOptions> optionsOf;
    private final Body<A, R, E> body;

    /**
     * What runs under the lock.
     *
     * @param <A> the argument
     * @param <R> the result
     * @param <E> the checked exception, if there is one
     */
    @FunctionalInterface
    public interface Body<A, R, E extends Exception> {
        /** Does the work. */
        R apply(A argument, Grant lock) throws E, InterruptedException;
    }

    Locked(Client client, Function<A, String> keyOf, Function<A, LockOptions> optionsOf, Body<A, R, E> body) {
        this.client = client;
        this.keyOf = keyOf;
        this.optionsOf = optionsOf;
        this.body = body;
    }

    /** Takes the lock as {@link Client#lock} does, calls the function, and releases the lock. */
    public R call(A argument) throws E, InterruptedException {
        try (var lock = client.lock(keyOf.apply(argument), optionsOf.apply(argument))) {
            return body.apply(argument, lock);
        }
    }

    /** Takes the lock as {@link Client#tryLock} does. The result is empty if the call was skipped or returned null. */
    public Optional<R> skipIfBusy(A argument) throws E, InterruptedException {
        try (var lock = client.tryLock(keyOf.apply(argument), optionsOf.apply(argument)).orElse(null)) {
            return lock == null ? Optional.empty() : Optional.ofNullable(body.apply(argument, lock));
        }
    }
}
