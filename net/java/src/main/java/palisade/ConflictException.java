package palisade;

/** Thrown when a key does not have the revision that a write requires. The write changed nothing. */
public final class ConflictException extends PalisadeException {
    private static final long serialVersionUID = 1;

    private final String key;
    private final long modified;

    /** Creates the exception, for example in a test of your own code. */
    public ConflictException(String key, long modified) {
        super("nothing was written, because " + Failure.quoted(key) + " "
                + (modified == 0 ? "does not exist" : "has revision " + Long.toUnsignedString(modified))
                + "; hint: read the key again and retry");
        this.key = key;
        this.modified = modified;
    }

    /** {@return the first key whose revision did not match} */
    public String key() {
        return key;
    }

    /** {@return the current revision of the conflicting key, or 0 if the key does not exist} */
    public long modified() {
        return modified;
    }
}
