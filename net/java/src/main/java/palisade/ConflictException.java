package palisade;

/** A key does not have the revision that a write has required. Nothing was changed. */
public final class ConflictException extends PalisadeException {
    private static final long serialVersionUID = 1;

    private final String key;
    private final long modified;

    ConflictException(String key, long modified) {
        super("`" + key + "` " + (modified == 0 ? "is absent" : "has revision " + Long.toUnsignedString(modified))
                + ", so nothing was written: read the key again");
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
