package palisade;

/** The slot of a job has had all the tries that the call waits for, and none has succeeded. */
public final class GivenUpException extends PalisadeException {
    private static final long serialVersionUID = 1;

    GivenUpException(String message) {
        super(message);
    }
}
