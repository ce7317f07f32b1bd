package palisade;

/** The base class of Palisade's exceptions, which are all unchecked. The subclasses identify the common causes. */
public class PalisadeException extends RuntimeException {
    private static final long serialVersionUID = 1;

    PalisadeException(String message) {
        super(message);
    }
}
