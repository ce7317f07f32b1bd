package palisade;

import java.util.List;
import java.util.Objects;

/** An ephemeral key of this client. It exists until it is closed, or until the session is lost. */
public final class Registration extends Hold implements AutoCloseable {
    private final Entry entry;

    Registration(Client client, Entry entry) {
        super(client, List.of(entry));
        this.entry = entry;
    }

    /** {@return the key} */
    public String key() {
        return entry.key;
    }

    /** Replaces the value. */
    public void set(String value) throws InterruptedException {
        String members = Json.members("key", entry.key, "value", Objects.requireNonNull(value));
        hub.perform(() -> entry.writeWhileValid("/v1/keys/put", members));
    }

    /** Deletes the key. It behaves as {@link Lock#close} does. */
    @Override
    public void close() {
        release();
    }
}
