package palisade;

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
}
