package palisade;

/**
 * Thrown when a key is no longer held. Stop the work that the key protected, because another client may already hold
 * the key. The message gives the cause.
 */
public final class LostException extends PalisadeException {
    private static final long serialVersionUID = 1;

    LostException(String message) {
        super(message);
    }
}
