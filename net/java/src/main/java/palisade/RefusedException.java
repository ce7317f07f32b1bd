package palisade;

/**
 * Thrown when a proxy or the cluster rejects a request. {@link #code()} identifies the cause. The manual's page on the
 * HTTP API lists all codes.
 */
public final class RefusedException extends PalisadeException {
    private static final long serialVersionUID = 1;

    private final String code;

    /** Creates the exception, for example in a test of your own code. */
    public RefusedException(String code, String message) {
        super(message);
        this.code = code;
    }

    /** {@return the error code, such as {@code not_allowed} or {@code owned_by_other}} Codes never change. */
    public String code() {
        return code;
    }
}
