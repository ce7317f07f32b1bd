package palisade;

import java.util.List;
import java.util.Objects;
import java.util.Optional;
import java.util.function.Function;

/**
 * One acquisition of a key by this client: a lock, a leadership or a run of a job. Each grant has its own fencing
 * token.
 */
public abstract sealed class Grant extends Hold permits Lock, Leadership, Run {
    final Claim claim;
    final Reentry.Level level;
    private final String cluster;

    /**
     * The note that a holder has saved for later holders of a key.
     *
     * @param value the value as text. Bytes that are not valid UTF-8 are replaced
     * @param valueHex the value in hexadecimal if the value is not valid UTF-8, and otherwise empty
     * @param epoch the epoch of the grant that wrote the note
     */
    public record Note(String value, String valueHex, long epoch) {
        static Note of(Json json) {
            return new Note(json.content(), json.get("value_hex").text(""), json.get("epoch").digits(0));
        }
    }

    Grant(Client client, Reentry.Level level) {
        super(client, List.of(level));
        this.level = level;
        claim = level.claim;
        cluster = client.proxies.identity.answering;
    }

    /** {@return the key that was requested} */
    public final String key() {
        return claim.key;
    }

    /**
     * {@return the fencing token, as ASCII text} Send the fence with every write to the protected resource. This method
     * does not check the grant, so it still returns the fence after a loss, unlike {@link #checkedFence}.
     */
    public final String fence() {
        return claim.answer.fence;
    }

    /**
     * {@return the fencing token, if the grant is still valid}
     *
     * @throws LostException if the grant was lost or released
     */
    public final String checkedFence() {
        check();
        return fence();
    }

    /** {@return the ID of the cluster that gave this grant, as 16 hexadecimal digits} A takeover names this ID. */
    public final String cluster() {
        return cluster;
    }

    /** {@return the number of this grant, which increases with every grant of the key} */
    public final long epoch() {
        return claim.answer.epoch;
    }

    /** {@return the epoch below which every grant of the key has ended} */
    public final long barrier() {
        return claim.answer.barrier;
    }

    /** {@return the cluster's signature of the fence, or empty if the cluster does not sign fences} */
    public final Optional<String> signature() {
        return Optional.ofNullable(claim.answer.signature);
    }

    /**
     * {@return the note that an earlier holder saved, as it was at the time of this grant, or empty if there was none}
     */
    public final Optional<String> note() {
        return noteDetails().map(Note::value);
    }

    /** {@return the same note as {@link #note}, with the epoch of its writer} */
    public final Optional<Note> noteDetails() {
        return Optional.ofNullable(claim.answer.note);
    }

    /**
     * Saves a durable note of at most 16 KiB for later holders of the key. An empty value removes the note. The holder
     * of a shared lock cannot write the note.
     *
     * @throws LostException if this grant is no longer held
     */
    public final void setNote(String note) throws InterruptedException {
        writeAsHolder("/v1/notes/set", note);
    }

    final void writeAsHolder(String path, String value) throws InterruptedException {
        String members = Json.members("holds", claim.ticket, "value", Objects.requireNonNull(value));
        hub.perform(() -> {
            level.check();
            claim.writeWhileValid(path, members);
        });
    }

    /**
     * Applies a write atomically if this grant is still held, and returns the write's revision. The write's keys must
     * be in the same shard as this grant's key.
     *
     * @throws LostException if this grant is no longer held. Nothing was changed
     * @throws ConflictException if a key does not have the required revision
     * @throws UnavailableException if the cluster did not confirm the write, which may have been applied
     */
    public final long write(Write write) throws InterruptedException {
        return client.write(write.ifHeld(this));
    }

    /** Calls {@link Client#set} under the conditions of {@link #write}. */
    public final long set(String key, String value) throws InterruptedException {
        return write(new Write().set(key, value));
    }

    /** Calls {@link Client#update(String, Function)} under the conditions of {@link #write}. */
    public final String update(String key, Function<Optional<String>, String> change) throws InterruptedException {
        return client.update(key, change, new Write().ifHeld(this));
    }

    @Override
    public final String toString() {
        return getClass().getSimpleName() + "[key=" + key() + ", fence=" + fence() + "]";
    }
}
