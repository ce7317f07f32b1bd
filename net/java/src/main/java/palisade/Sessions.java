package palisade;

import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.stream.Stream;

/** The sessions and lanes of a client, by shard. */
final class Sessions {
    /** The client remembers the shards of at most this many keys. */
    private static final int KEYS_KEPT = 10_000;

    final Proxies proxies;
    final long ttl;
    final String owner;
    final boolean isTied;
    final Explainer explainer;
    final LateReleases lateReleases = new LateReleases();
    /** For calls that a proxy answers alone. */
    final Lane lookups;
    /** For reads that need every shard, and for stale reads. */
    final Lane lists;
    /** Of all sessions that this client has opened. */
    final Set<String> ids = new HashSet<>();
    /** The registrations by key, until their deletes are answered. */
    final Map<String, Entry> entries = new HashMap<>();
    /** How many registrations watch their keys. */
    int watchingEntries;
    /** The family that new sessions join, or null. */
    Family family;

    private final Map<Long, Session> latest = new HashMap<>();
    private final Map<Long, Lane> lanes = new HashMap<>();
    private final Map<Long, Lane> slotLanes = new HashMap<>();
    private final Map<Long, AbandonedWrites> abandonedWrites = new HashMap<>();
    private final Map<String, Shard> shards = new HashMap<>();
    private boolean hasOneShard;

    record Shard(long number, long count) { }

    interface Task<T> {
        T run(Session session) throws InterruptedException;
    }

    Sessions(Proxies proxies, long ttl, String owner, boolean isTied, String holding) {
        this.proxies = proxies;
        this.ttl = ttl;
        this.owner = owner;
        this.isTied = isTied;
        explainer = new Explainer(this, holding);
        lookups = new Lane(proxies);
        lists = new Lane(proxies);
        proxies.identity.onMove = () -> {
            forgetShards();
            latest.values().forEach(session -> session.end(Failure.lost("the cluster was restored or replaced")));
            abandonedWrites.values().forEach(writes -> writes.over.set(Failure.CANCELLED));
            abandonedWrites.clear();
        };
    }

    /**
     * Runs a task in the session of a key. It runs the task again if the session is lost before the task has got
     * anything, or is of another shard. If the call waits, an outage does not end it.
     */
    <T> T run(String key, boolean waits, Limit limit, Task<T> task) throws InterruptedException {
        int misses = 0;
        for (int round = 0;; round++) {
            var session = sessionOf(key, waits, limit.patient(waits));
            try {
                return task.run(session);
            } catch (Failure failure) {
                if (failure.is("other_shard") && misses++ < 3) {
                    forgetShards();
                } else if (!failure.isLoss() && !failure.is("ticket_finished")) {
                    throw failure;
                }
            }
            limit.pause(Clock.backoff(round));
        }
    }

    /** The open session that takes a key. It opens one if there is none, or if the last is lost. */
    private Session sessionOf(String key, boolean waits, Limit limit) throws InterruptedException {
        for (int round = 0;; round++) {
            try {
                var session = presentOrNew(shardOf(key, limit), key);
                if (!session.ready.isSet()
                        && !limit.awaitResponse(0, session::leaveOldConnection, session.ready, session.over)) {
                    throw limit.failure();
                }
                session.remaining();
                session.over.throwCause();
                return session;
            } catch (Failure failure) {
                // An open that outlasts its lease begins again, because the lease counts from its first attempt.
                if (!failure.isLoss() && !(waits && proxies.isReached && failure.kind == Failure.Kind.UNAVAILABLE)) {
                    throw failure;
                }
            }
            limit.pause(Clock.backoff(Math.min(round, 3)));
        }
    }

    Shard shardOf(String key, Limit limit) throws InterruptedException {
        var shard = hasOneShard ? new Shard(0, 1) : shards.get(key);
        if (shard != null) {
            return shard;
        }
        var lookup = new Call("/v1/keys/shard", Json.members("key", key));
        lookup.isHasty = true;
        lookup.decode = body -> {
            Json.require(body.get("shard").number() < body.get("shards").number());
            return new Shard(body.get("shard").number(), body.get("shards").number());
        };
        shard = proxies.ask(lookup, lookups, proxies.hub.closed, limit).result();
        if (shards.size() >= KEYS_KEPT) {
            shards.clear();
        }
        shards.put(key, shard);
        hasOneShard = shard.count == 1;
        return shard;
    }

    /** The locks, leaderships and runs that the application has. */
    Stream<Claim> grants() {
        return latest.values().stream().flatMap(session -> session.claims.values().stream())
                .filter(claim -> claim.isGiven && !claim.over.isSet());
    }

    Lane laneOf(Shard shard) {
        return lanes.computeIfAbsent(shard.number, unused -> new Lane(proxies));
    }

    /** A request for a slot has a header of its own, so it goes alone. It needs the shard of the job's record. */
    Lane slotLaneOf(Shard shard) {
        return slotLanes.computeIfAbsent(shard.number, unused -> new Lane(proxies, 1));
    }

    private Session presentOrNew(Shard shard, String key) {
        proxies.hub.closed.throwCause();
        var old = latest.get(shard.number);
        if (old != null && old.remaining() > 0) {
            return old;
        }
        // A secret that has been used in a shard would find the old session there.
        if (family == null || (old != null && old.family == family)) {
            family = new Family(this);
        }
        var abandoned = abandonedWrites.computeIfAbsent(shard.number, unused -> new AbandonedWrites(proxies.hub));
        var session = new Session(this, family, laneOf(shard), abandoned, key);
        latest.put(shard.number, session);
        family.join(session);
        session.open(shard);
        return session;
    }

    /** Is for a cluster whose shards are not as the client thought. It may have used its secret in any of them. */
    void forgetShards() {
        shards.clear();
        hasOneShard = false;
        family = null;
    }

    /** The latest sessions that the cluster may still have. */
    List<Session> validOrLapsed() {
        return latest.values().stream().filter(session -> session.isValid() || session.hasLapsed()).toList();
    }

    List<Session> valid() {
        return latest.values().stream().filter(Session::isValid).toList();
    }

    /** Whether a write was refused for an ephemeral key that is left over from a lost session of this client. */
    boolean isLeftOver(Failure refusal) {
        return refusal.is("owned_by_other") && ids.contains(refusal.problem.get("session_id").value());
    }
}
