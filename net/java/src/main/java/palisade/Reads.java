package palisade;

import java.util.ArrayList;
import java.util.HashSet;
import java.util.List;
import java.util.Locale;
import java.util.Objects;
import java.util.Optional;
import java.util.function.Function;

/**
 * The read operations, at one consistency level. A {@link Client} reads linearizably, and {@link Client#reads} selects
 * another level. A read does not need a session.
 *
 * <p>If the cluster does not respond, a read throws {@link UnavailableException}. The time limit is 5 s times the
 * number of the cluster's addresses, and at least 10 s.
 */
public sealed class Reads permits Client {
    final Sessions sessions;
    final Proxies proxies;
    final Hub hub;

    private final Consistency consistency;

    /** How recent the result of a read must be. */
    public enum Consistency {
        /** The read reflects every change that was acknowledged before the read began. */
        LINEARIZABLE,
        /** The read is linearizable if the nodes' clocks can be trusted. The nodes need {@code lease_reads}. */
        LEASE,
        /** The result can be out of date, but the read works without a leader. */
        STALE
    }

    private record Page<T>(List<T> items, boolean hasMore, long revision) { }

    Reads(Sessions sessions, Consistency consistency) {
        this.sessions = sessions;
        this.consistency = Objects.requireNonNull(consistency);
        proxies = sessions.proxies;
        hub = proxies.hub;
    }

    /** Returns the state of a lock, an election or a job, including the holders and the number of waiters. */
    public final Description describe(String key) throws InterruptedException {
        return hub.call(() -> read("/v1/locks/describe", key, proxies.limit(), Description::of));
    }

    /** Returns whether any client holds the lock. The result can be out of date by the time you use it. */
    public final boolean isLocked(String key) throws InterruptedException {
        return describe(key).holding() > 0;
    }

    /** Returns the leader of an election, or an empty {@code Optional} if there is no leader. */
    public final Optional<Leader> leader(String key) throws InterruptedException {
        return hub.call(() -> read("/v1/elections/leader", key, proxies.limit(), optional("leader", Leader::of)));
    }

    /** Returns the note that a holder of the key has saved, or an empty {@code Optional} if there is no note. */
    public final Optional<String> note(String key) throws InterruptedException {
        return noteDetails(key).map(Grant.Note::value);
    }

    /** Returns the note of a key with the epoch of its writer, or an empty {@code Optional} if there is no note. */
    public final Optional<Grant.Note> noteDetails(String key) throws InterruptedException {
        return hub.call(() -> read("/v1/notes/get", key, proxies.limit(), optional("note", Grant.Note::of)));
    }

    /** Returns a lasting or ephemeral key, or an empty {@code Optional} if the key does not exist. */
    public final Optional<Item> get(String key) throws InterruptedException {
        return hub.call(() -> get(key, proxies.limit()));
    }

    final Optional<Item> get(String key, Limit limit) throws InterruptedException {
        return read("/v1/keys/get", key, limit, optional("item", Item::of));
    }

    /**
     * Returns the lasting and ephemeral keys with a prefix, ordered by key. The list shows one moment of each shard. A
     * long list may need a watch for that. If the watch is rejected, the client logs a warning and reads page by page.
     */
    public final List<Item> list(String prefix) throws InterruptedException {
        return pages("/v1/keys/list", "prefix", prefix, Item::of, Item::key,
                () -> Listing.read(proxies, prefix, consistency == Consistency.STALE));
    }

    /** Returns the latest run of each recorded slot of a job, newest first. */
    public final List<SlotRun> runs(String key) throws InterruptedException {
        return pages("/v1/jobs/runs", "key", key, SlotRun::of, run -> Long.toUnsignedString(run.epoch()), () -> null);
    }

    private static <T> Function<Json, Optional<T>> optional(String name, Function<Json, T> decode) {
        return body -> body.has(name) ? Optional.of(decode.apply(body.get(name))) : Optional.empty();
    }

    /** When two pages first differ in their revision, it returns the result of {@code atOneMoment} unless null. */
    private <T> List<T> pages(String path, String field, String key, Function<Json, T> decode,
            Function<T, String> nameOf, Hub.Blocking<List<T>> atOneMoment) throws InterruptedException {
        var revisions = new HashSet<Long>();
        var all = new ArrayList<T>();
        for (boolean hasMore = true; hasMore;) {
            String after = all.isEmpty() ? null : nameOf.apply(all.get(all.size() - 1));
            var call = call(path, key, Json.members(field, key, "limit", 1000, "after", after), body -> {
                Json.require(body.has("more"));
                return new Page<>(body.get("items").list().stream().map(decode).toList(), body.get("more").flag(),
                        body.get("revision").digits());
            });
            call.answerBytesMax = Request.LIST_BYTES_MAX;
            Page<T> page = hub.call(() -> ask(call, field.equals("key"), proxies.limit()));
            var whole = revisions.add(page.revision) && revisions.size() == 2 ? atOneMoment.get() : null;
            if (whole != null) {
                return whole;
            }
            all.addAll(page.items);
            hasMore = page.hasMore;
        }
        return all;
    }

    private <T> T read(String path, String key, Limit limit, Function<Json, T> decode) throws InterruptedException {
        return ask(call(path, key, Json.members("key", key), decode), true, limit);
    }

    private Call call(String path, String key, String members, Function<Json, ?> decode) {
        var call = new Call(path, members + Json.members("consistency", consistency.name().toLowerCase(Locale.ROOT)));
        call.key = key;
        call.isHasty = true;
        call.answerBytesMax = Request.READ_BYTES_MAX;
        call.decode = body -> {
            body.get("consistency").text();
            body.get("revision").digits();
            return decode.apply(body);
        };
        return call;
    }

    /** A stale read needs no leader, so it must not wait with the calls of its shard, which do. */
    private <T> T ask(Call call, boolean isOfOneShard, Limit given) throws InterruptedException {
        proxies.isolation.check();
        var limit = given.patient(false);
        var lane = isOfOneShard && consistency != Consistency.STALE
                ? sessions.laneOf(sessions.shardOf(call.key, limit)) : sessions.lists;
        return proxies.ask(call, lane, hub.closed, limit).result();
    }
}
