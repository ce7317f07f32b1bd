package palisade;

/** One term as the leader of an election. The term lasts until the leadership is closed or lost. */
public final class Leadership extends Grant implements AutoCloseable {
    Leadership(Client client, Claim claim) {
        super(client, client.reentry.add(claim, null, false));
        level.open(Blocks.Kind.LEADER, false);
    }

    /**
     * Replaces the value that this leader publishes.
     *
     * @throws LostException if the leadership is no longer held
     */
    public void proclaim(String value) throws InterruptedException {
        writeAsHolder("/v1/elections/proclaim", value);
    }

    /**
     * Resigns, so that the next candidate can lead. The call waits for the cluster as {@link Lock#close} does.
     *
     * @throws LostException if the leadership was already lost, so your work may have overlapped with another leader's
     */
    @Override
    public void close() {
        release();
    }
}
