package palisade;

/**
 * Thrown when the {@linkplain FenceAt takeover} of a new grant has failed. Your work has not run, and the call has
 * released what it had acquired. The cause is the resource's own error, such as an {@code SQLException}.
 */
public final class TakeoverException extends PalisadeException {
    private static final long serialVersionUID = 1;

    /** Whether a later grant can succeed without a change by an operator. */
    final boolean mayRecover;

    /** Creates the exception, for example in a test of your own code. */
    public TakeoverException(String message, Throwable cause) {
        this(message, cause, false);
    }

    TakeoverException(String message, Throwable cause, boolean mayRecover) {
        super(message);
        initCause(cause);
        this.mayRecover = mayRecover;
    }
}
