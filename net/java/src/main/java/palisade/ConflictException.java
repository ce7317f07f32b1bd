package palisade;

/** A key does not have the revision that a write has required. Nothing was changed. */
public final class ConflictException extends PalisadeException {
    private static final long serialVersionUID = 1;

    private final String key;
    private final long modified;

    ConflictException(String key, long modified) {
        super("nothing was written, because `" + key + "` "
                + (modified == 0 ? "does not exist" : "has revision " + Long.toUnsignedString(modified))
                + "; hint: read the key again and retry");
        this.key = key;
        this.modified = modified;
    }

    /** {@return the first key whose guard was false} */
    public String key() {
        return key;
    }

    /** {@return the present revision of that key, or 0 if it is absent} */
    public long modified() {
        return modified;
    }
}
