package palisade;

import java.util.List;
import java.util.Objects;
import java.util.Optional;
import java.util.function.Function;

/** A key that the cluster has given to this client. */
public abstract sealed class Grant extends Hold permits Lock, Leadership, Run {
    final Claim claim;
    /** The claim itself, or an inner level of it. */
    final Tenure tenure;

    Grant(Client client, Claim claim, Tenure tenure) {
        super(client, List.of(tenure));
        this.claim = claim;
        this.tenure = tenure;
    }

    /** {@return the key that was asked for} */
    public final String key() {
        return claim.key;
    }

    /** {@return the fencing token, in ASCII} Send it with every write to the resource. */
    public final String fence() {
        return claim.answer.fence;
    }

    /** {@return a number that rises with every grant of the key} */
    public final long epoch() {
        return claim.answer.epoch;
    }

    /** {@return the epoch below which nobody holds the key any more} */
    public final long barrier() {
        return claim.answer.barrier;
    }

    /** {@return the proof of the fence, if the cluster signs fences} */
    public final Optional<String> signature() {
        return Optional.ofNullable(claim.answer.signature);
    }

    /** {@return what an earlier holder had left at the time of the grant} */
    public final Optional<String> note() {
        return Optional.ofNullable(claim.answer.note);
    }

    /** Leaves up to 16 KiB for later holders. An empty note removes it. A shared lock cannot write it. */
    public final void setNote(String note) throws InterruptedException {
        writeAsHolder("/v1/notes/set", note);
    }

    final void writeAsHolder(String path, String value) throws InterruptedException {
        String members = Json.members("holds", claim.ticket, "value", Objects.requireNonNull(value));
        hub.perform(() -> {
            tenure.check();
            claim.writeWhileValid(path, members);
        });
    }

    /** Does {@link Client#write} only if this grant is still held. The keys must be in the shard of its key. */
    public final long write(Write write) throws InterruptedException {
        return client.write(write.ifHeld(this));
    }

    /** Does {@link Client#set} only if this grant is still held. */
    public final long set(String key, String value) throws InterruptedException {
        return write(new Write().set(key, value));
    }

    /** Does {@link Client#update(String, Function)} only if this grant is still held. */
    public final String update(String key, Function<Optional<String>, String> change) throws InterruptedException {
        return client.update(key, change, new Write().ifHeld(this));
    }
}
