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
     * Deletes the key, and waits at most 10 s for the cluster's confirmation. After that time or an interrupt, the
     * deletion continues in the background. The thread keeps its interrupt status. A second call deletes nothing.
     *
     * @throws LostException if the registration was already lost
     */
    @Override
    public void close() {
        release();
    }

    @Override
    public String toString() {
        return "Registration[key=" + key() + "]";
    }
}
