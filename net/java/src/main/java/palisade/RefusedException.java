package palisade;

/** A proxy or the cluster has refused the call. The manual's page on the HTTP API lists the codes. */
public final class RefusedException extends PalisadeException {
    private static final long serialVersionUID = 1;

    private final String code;

    RefusedException(String code, String message) {
        super(message);
        this.code = code;
    }

    /** {@return a code that never changes, such as {@code not_allowed} or {@code owned_by_other}} */
    public String code() {
        return code;
    }
}
