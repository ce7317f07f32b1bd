package palisade;

import java.util.List;
import java.util.Objects;

/**
 * An ephemeral key that {@link Client#register} created. If the session ends or the key is deleted, the client puts the
 * key again. If another client replaces the key, this client logs a warning, and puts the key again once it is free.
 *
 * <p>The registration stays valid meanwhile, and {@link #remaining} is practically unlimited. A registration is lost
 * only if its session is evicted or reported dead, if a permission is refused, or if the client closes.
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
     * Replaces the key's value. A value can be at most 16 KiB. If this call fails because the cluster is unavailable or
     * the key is taken, the client still keeps the value, and puts it as soon as possible.
     *
     * @throws LostException if the registration is no longer held
     */
    public void set(String value) throws InterruptedException {
        Objects.requireNonNull(value);
        hub.perform(() -> entry.set(value));
    }

    /**
     * Deletes the key, unless another client has taken it. The call waits for the cluster as {@link Lock#close} does.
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
