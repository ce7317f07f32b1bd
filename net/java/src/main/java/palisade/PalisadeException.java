package palisade;

/** A call has failed. The subclasses tell the usual reasons apart. */
public class PalisadeException extends RuntimeException {
    private static final long serialVersionUID = 1;

    PalisadeException(String message) {
        super(message);
    }
}
