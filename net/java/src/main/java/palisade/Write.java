package palisade;

import java.time.Duration;
import java.util.ArrayList;
import java.util.HexFormat;
import java.util.List;
import java.util.Map;
import java.util.Objects;

/**
 * Up to 8 changes of keys in one shard, with up to 8 guards. {@link Client#write} makes all changes or none. A write is
 * immutable: each method returns a changed copy.
 */
public final class Write {
    private final List<Map<String, Object>> changes;
    private final List<Map<String, Object>> fences;
    private final List<Map<String, Object>> revisions;
    /** The grant of each fence guard, or null if it was given as text. */
    private final List<Grant> grants;
    private final Duration timeout;

    /** Makes a write without changes or guards. */
    public Write() {
        this(List.of(), List.of(), List.of(), List.of(), null);
    }

    private Write(List<Map<String, Object>> changes, List<Map<String, Object>> fences,
            List<Map<String, Object>> revisions, List<Grant> grants, Duration timeout) {
        this.changes = changes;
        this.fences = fences;
        this.revisions = revisions;
        this.grants = grants;
        this.timeout = timeout;
    }

    private static <T> List<T> plus(List<T> list, T item) {
        var longer = new ArrayList<>(list);
        longer.add(item);
        return longer;
    }

    private Write change(Map<String, Object> change) {
        return new Write(plus(changes, change), fences, revisions, grants, timeout);
    }

    /** Sets a lasting key to a value of up to 16 KiB. An empty value is a value. */
    public Write set(String key, String value) {
        return change(Map.of("key", key, "value", value));
    }

    /** Sets a lasting key to bytes. */
    public Write set(String key, byte[] value) {
        return change(Map.of("key", key, "value_hex", HexFormat.of().formatHex(value)));
    }

    /** Sets an ephemeral key, which vanishes with the client's session. */
    public Write ephemeral(String key, String value) {
        return change(Map.of("key", key, "value", value, "ephemeral", true));
    }

    /** Deletes a key. A missing key is not an error. */
    public Write delete(String key) {
        return change(Map.of("key", key, "delete", true));
    }

    /** Requires that the key has this {@link Item#modified} revision, or is absent if that is 0. */
    public Write ifRevision(String key, long modified) {
        var guard = Map.<String, Object>of("key", key, "modified", Long.toUnsignedString(modified));
        return new Write(changes, fences, plus(revisions, guard), grants, timeout);
    }

    /** Requires that the grant is still held. */
    public Write ifHeld(Grant grant) {
        return held(grant.fence(), grant);
    }

    /** Requires that the grant with this fence is still held, by any client. */
    public Write ifHeld(String fence) {
        return held(fence, null);
    }

    private Write held(String fence, Grant grant) {
        return new Write(changes, plus(fences, Map.of("fence", fence)), revisions, plus(grants, grant), timeout);
    }

    /** Gives up after this time. By default a write is retried until the client's session is lost. */
    public Write timeout(Duration longest) {
        return new Write(changes, fences, revisions, grants, Clock.notNegative(longest, "the timeout"));
    }

    long deadline() {
        return Clock.after(timeout);
    }

    boolean guards(String key) {
        return revisions.stream().anyMatch(guard -> guard.get("key").equals(key));
    }

    /** Throws if a grant is known to be over. A grant may be another client's, so this runs without the lock. */
    void checkGrants() {
        grants.stream().filter(Objects::nonNull).forEach(Grant::check);
    }

    long send(Sessions sessions, long deadline) throws InterruptedException {
        if (changes.isEmpty()) {
            throw new IllegalArgumentException("the write changes nothing; hint: call set, delete or ephemeral");
        }
        checkGrants();
        // The server reports the first false guard, and a lost lock matters more than a conflict.
        var guards = new ArrayList<>(fences);
        guards.addAll(revisions);
        String members = Json.members("guards", guards, "changes", changes);
        var limit = sessions.proxies.limit().until(deadline);
        return sessions.proxies.hub.call(() -> sessions.run((String) changes.get(0).get("key"), false, limit,
                session -> sendOnce(session, session.call(Request.WRITE, members), limit)));
    }

    /** A {@link Failure} lets the caller send the write again, so it is thrown only if nothing was changed. */
    private long sendOnce(Session session, Call call, Limit limit) throws InterruptedException {
        // A write that was given up could arrive late, and undo this one.
        for (var stray : List.copyOf(session.strays)) {
            limit.await(stray);
        }
        var finished = new Signal();
        try {
            return session.write(call, limit, finished).result();
        } catch (Failure failure) {
            var outcome = failure.problem.get("outcome");
            if (failure.is("guard_failed")) {
                throw falseGuard(failure.problem, session);
            } else if (failure.is("ticket_finished") ? !outcome.is("refused") && !outcome.is("cancelled")
                    : call.unheard > 0 && failure.status != 409) {
                throw new UnavailableException(Failure.withHint(
                        "the write was not confirmed but may have been applied: " + failure.getMessage(),
                        "read the key before you retry"));
            }
            throw failure;
        } finally {
            if (call.unheard > 0 && !finished.isSet()) {
                session.strays.add(finished);
                finished.listen(() -> session.strays.remove(finished));
            }
        }
    }

    private PalisadeException falseGuard(Json problem, Session session) {
        long index = problem.get("guard").number();
        if (index >= fences.size()) {
            return new ConflictException(problem.get("key").text(), problem.get("modified").digits(0));
        }
        String why = "the cluster rejected a write with the fence " + fences.get((int) index).get("fence");
        var grant = grants.get((int) index);
        if (grant != null && grant.hub == session.proxies.hub) {
            grant.claim.force(Failure.lost(why));
        }
        return new LostException("the key is no longer held: " + why);
    }
}
