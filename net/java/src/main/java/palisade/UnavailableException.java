package palisade;

/**
 * Thrown when the cluster does not respond in time through any proxy. If the call was a write, the write may have been
 * applied.
 */
public final class UnavailableException extends PalisadeException {
    private static final long serialVersionUID = 1;

    UnavailableException(String message) {
        super(message);
    }
}
