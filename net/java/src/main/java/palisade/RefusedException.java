package palisade;

/**
 * Thrown when a proxy or the cluster rejects a request. {@link #code()} identifies the error. The manual's page on the
 * HTTP API lists all codes.
 *
 * <p>With the code {@code other_cluster}, the client has sent no request, because its URLs lead to different clusters.
 */
public final class RefusedException extends PalisadeException {
    private static final long serialVersionUID = 1;

    private final String code;
    private final String causeCode;

    /** Creates the exception, for example in a test of your own code. */
    public RefusedException(String code, String message) {
        this(code, "", message);
    }

    /** Creates the exception with a {@link #causeCode()}. */
    public RefusedException(String code, String causeCode, String message) {
        super(message);
        this.code = code;
        this.causeCode = causeCode;
    }

    /** {@return the error code, such as {@code not_allowed} or {@code owned_by_other}} Codes never change. */
    public String code() {
        return code;
    }

    /**
     * {@return which cause of the code applies, such as {@code keys_per_session} for {@code limit_reached}} It is empty
     * if the response names none. Causes never change.
     */
    public String causeCode() {
        return causeCode;
    }
}
