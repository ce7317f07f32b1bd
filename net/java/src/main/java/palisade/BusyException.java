package palisade;

/** Thrown when a key is still held by another caller at the end of the call's timeout. */
public final class BusyException extends PalisadeException {
    private static final long serialVersionUID = 1;

    private final Holder holder;

    /** Creates the exception, for example in a test of your own code. */
    public BusyException(String key, Holder holder) {
        super(Failure.unhinted("`" + key + "` is held by "
                + (holder.owner().isEmpty() ? "session " + holder.sessionId() : holder.owner())
                + (holder.standing().equals("quarantined") ? ", in quarantine until an operator releases it" : "")));
        this.holder = holder;
    }

    /** {@return the most recent holder of the key that the client knew of} */
    public Holder holder() {
        return holder;
    }
}
