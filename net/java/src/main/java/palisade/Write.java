package palisade;

import java.time.Duration;
import java.util.ArrayList;
import java.util.HexFormat;
import java.util.List;
import java.util.Map;
import java.util.Objects;

/**
 * An atomic write of up to 8 keys in one shard, with up to 8 conditions, called guards. {@link Client#write} applies
 * all changes if every guard is true, and otherwise applies none.
 *
 * <p>A write is immutable. Each method returns a modified copy.
 */
public final class Write {
    private final List<Map<String, Object>> changes;
    private final List<Map<String, Object>> fences;
    private final List<Map<String, Object>> revisions;
    /** The grant of each fence guard, or null if it was given as text. */
    private final List<Grant> grants;
    private final Duration timeout;

    /** Creates an empty write, without changes or guards. */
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

    /**
     * Returns a copy that also sets a lasting (persistent) key to a text of at most 16 KiB. An empty value is stored
     * like any other value, and does not delete the key.
     */
    public Write set(String key, String value) {
        return change(Map.of("key", key, "value", value));
    }

    /** Returns a copy that also sets a lasting (persistent) key to a binary value of at most 16 KiB. */
    public Write set(String key, byte[] value) {
        return change(Map.of("key", key, "value_hex", HexFormat.of().formatHex(value)));
    }

    /** Returns a copy that also sets an ephemeral key, which is deleted when the client's session ends. */
    public Write ephemeral(String key, String value) {
        return change(Map.of("key", key, "value", value, "ephemeral", true));
    }

    /** Returns a copy that also deletes a key. A missing key is not an error. */
    public Write delete(String key) {
        return change(Map.of("key", key, "delete", true));
    }

    /**
     * Returns a copy that requires a key to have this revision, as given by {@link Item#modified}. Revision 0 requires
     * that the key does not exist. If the guard is false, the write throws {@link ConflictException}.
     */
    public Write ifRevision(String key, long modified) {
        var guard = Map.<String, Object>of("key", key, "modified", Long.toUnsignedString(modified));
        return new Write(changes, fences, plus(revisions, guard), grants, timeout);
    }

    /**
     * Returns a copy that requires that this grant is still held. Otherwise, the write throws {@link LostException}.
     */
    public Write ifHeld(Grant grant) {
        return held(grant.fence(), grant);
    }

    /**
     * Returns a copy that requires that the grant with this fencing token is still held, by any client. Otherwise, the
     * write throws {@link LostException}.
     */
    public Write ifHeld(String fence) {
        return held(fence, null);
    }

    private Write held(String fence, Grant grant) {
        return new Write(changes, plus(fences, Map.of("fence", fence)), revisions, plus(grants, grant), timeout);
    }

    /**
     * Returns a copy that stops retrying after this time. By default, the client retries a write until the session is
     * lost.
     */
    public Write timeout(Duration longest) {
        return new Write(changes, fences, revisions, grants, Clock.notNegative(longest, "the timeout"));
    }

    /**
     * Returns whether a write that threw this exception has an unknown outcome. If the result is false, the write was
     * not applied. You can pass any exception, including an {@link InterruptedException} or a wrapped exception.
     */
    public static boolean mayHaveBeenApplied(Throwable thrown) {
        return Failure.chainOf(thrown)
                .anyMatch(cause -> cause instanceof UnavailableException outage && outage.isOutcomeUnknown());
    }

    long deadline() {
        return Clock.after(timeout);
    }

    boolean guards(String key) {
        return revisions.stream().anyMatch(guard -> guard.get("key").equals(key));
    }

    /** Throws if a grant is known to be over. A grant may be another client's, so this runs without the lock. */
    void checkGrants() {
        grants.stream().filter(Objects::nonNull).forEach(Grant::checkHeld);
    }

    long send(Sessions sessions, long deadline) throws InterruptedException {
        if (changes.isEmpty()) {
            throw new IllegalArgumentException("the write changes nothing; hint: call set, delete or ephemeral");
        }
        checkGrants();
        if (grants.stream().allMatch(Objects::isNull)) {
            sessions.proxies.isolation.check();
        }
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
        for (var change : changes) {
            if (change.containsKey("ephemeral")) {
                Entry.awaitRemoval(session.all, (String) change.get("key"), limit.or(session.over));
            }
        }
        try {
            return session.write(call, limit, new Signal()).result();
        } catch (Failure failure) {
            if (failure.is("guard_failed")) {
                throw falseGuard(failure.problem, session);
            } else if (failure.isOutcomeUnknown()) {
                throw UnavailableException.unknownOutcome(failure.getMessage());
            }
            // A key that is left over vanishes when its session expires.
            throw session.all.isLeftOver(failure) ? Failure.lost(failure.getMessage()) : failure;
        }
    }

    private PalisadeException falseGuard(Json problem, Session session) {
        long index = problem.get("guard").number();
        if (index >= fences.size()) {
            return new ConflictException(problem.get("key").text(), problem.get("modified").digits(0));
        }
        String why = "the cluster rejected a write with the fence "
                + Failure.unhinted(String.valueOf(fences.get((int) index).get("fence")))
                + "; hint: run `palisade history` with the key to see how the grant ended";
        var grant = grants.get((int) index);
        if (grant != null && grant.hub == session.proxies.hub) {
            grant.claim.force(Failure.lost(why));
        }
        return new LostException("the key is no longer held: " + why);
    }
}
