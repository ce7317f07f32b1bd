package palisade;

/** The base class of Palisade's exceptions, which are all unchecked. The subclasses identify the common causes. */
public class PalisadeException extends RuntimeException {
    private static final long serialVersionUID = 1;

    /** Creates the exception, for example in a test of your own code. */
    public PalisadeException(String message) {
        super(message);
    }
}
