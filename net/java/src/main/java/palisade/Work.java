package palisade;

/**
 * What the application does while it holds a key.
 *
 * @param <G> the kind of grant
 * @param <E> the checked exception of the work, if it has one
 */
@FunctionalInterface
public interface Work<G extends Grant, E extends Exception> {
    /** Does the work. */
    void run(G grant) throws E, InterruptedException;
}
