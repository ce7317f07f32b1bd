package palisade;

/** A key is no longer held, and may belong to somebody else by now. The message says why. */
public final class LostException extends PalisadeException {
    private static final long serialVersionUID = 1;

    LostException(String message) {
        super(message);
    }
}
