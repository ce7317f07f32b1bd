package palisade;

/**
 * Thrown when a job's slot has not succeeded, and the call cannot start another attempt. Either the slot has used all
 * its attempts, or the {@linkplain Job#retryAfter(java.time.Duration) retry delay} would end after the call's timeout.
 */
public final class GivenUpException extends PalisadeException {
    private static final long serialVersionUID = 1;

    /** Creates the exception, for example in a test of your own code. */
    public GivenUpException(String message) {
        super(message);
    }
}
