package palisade;

import java.util.List;
import java.util.Objects;

/**
 * An ephemeral key that {@link Client#register} created. The key exists until the registration is closed or the session
 * is lost.
 */
public final class Registration extends Hold implements AutoCloseable {
    private final Entry entry;

    Registration(Client client, Entry entry) {
        super(client, List.of(entry));
        this.entry = entry;
    }

    /** {@return the registered key} */
    public String key() {
        return entry.key;
    }

    /**
     * Replaces the key's value. A value can be at most 16 KiB.
     *
     * @throws LostException if the registration is no longer held
     */
    public void set(String value) throws InterruptedException {
        String members = Json.members("key", entry.key, "value", Objects.requireNonNull(value));
        hub.perform(() -> entry.writeWhileValid("/v1/keys/put", members));
    }

    /**
     * Deletes the key, and waits for the cluster's confirmation. If the thread is interrupted, the deletion continues
     * in the background and the thread keeps its interrupt status. A second call deletes nothing.
     *
     * @throws LostException if the registration was already lost
     */
    @Override
    public void close() {
        release();
    }
}
