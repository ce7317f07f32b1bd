package palisade;

/** The lead of an election, until it is closed or lost. */
public final class Leadership extends Grant implements AutoCloseable {
    Leadership(Client client, Claim claim) {
        super(client, claim, claim);
    }

    /** Replaces the leader's value. */
    public void proclaim(String value) throws InterruptedException {
        writeAsHolder("/v1/elections/proclaim", value);
    }

    /** Resigns, so that the next candidate leads. It behaves as {@link Lock#close} does. */
    @Override
    public void close() {
        release();
    }
}
