package palisade;

/** No proxy of the cluster has answered in time. A write may have been applied. */
public final class UnavailableException extends PalisadeException {
    private static final long serialVersionUID = 1;

    UnavailableException(String message) {
        super(message);
    }
}
