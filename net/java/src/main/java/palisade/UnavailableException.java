package palisade;

/**
 * Thrown when the cluster does not respond in time through any proxy. If the call was a write,
 * {@link Write#mayHaveBeenApplied} tells whether the outcome is unknown.
 */
public final class UnavailableException extends PalisadeException {
    private static final long serialVersionUID = 1;

    private final boolean isOutcomeUnknown;

    /** Creates the exception, for example in a test of your own code. */
    public UnavailableException(String message) {
        this(message, false);
    }

    /** Creates the exception, and sets what {@link Write#mayHaveBeenApplied} returns for it. */
    public UnavailableException(String message, boolean mayHaveBeenApplied) {
        super(message);
        isOutcomeUnknown = mayHaveBeenApplied;
    }

    static UnavailableException unknownOutcome(String why) {
        return new UnavailableException(Failure.withHint(
                "the write was not confirmed but may have been applied: " + why,
                "the write can still arrive, so retry only if it is guarded or safe to repeat"), true);
    }

    boolean isOutcomeUnknown() {
        return isOutcomeUnknown;
    }
}
