package palisade;

/**
 * Thrown when a key is no longer held. Stop the work that the key protected, because another client may already hold
 * the key. The message gives the cause.
 */
public final class LostException extends PalisadeException {
    private static final long serialVersionUID = 1;

    /** See {@link Failure#lapsedAt}. */
    final transient long lapsedAt;

    /** Creates the exception, for example in a test of your own code. */
    public LostException(String message) {
        this(message, Long.MIN_VALUE);
    }

    LostException(String message, long lapsedAt) {
        super(message);
        this.lapsedAt = lapsedAt;
    }
}
