package palisade;

/** Somebody else holds the key, and the call has waited for as long as it may. */
public final class BusyException extends PalisadeException {
    private static final long serialVersionUID = 1;

    private final Holder holder;

    BusyException(String key, Holder holder) {
        super("`" + key + "` is held by "
                + (holder.owner().isEmpty() ? "session " + holder.sessionId() : holder.owner()));
        this.holder = holder;
    }

    /** {@return who held the key when the client last heard} */
    public Holder holder() {
        return holder;
    }
}
