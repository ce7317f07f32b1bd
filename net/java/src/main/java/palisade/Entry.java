package palisade;

import java.lang.System.Logger.Level;
import java.nio.charset.StandardCharsets;
import java.util.HashSet;
import java.util.Set;

/** A registered key. It belongs to the client, which puts it again whenever the key or its session is gone. */
final class Entry extends Tenure {
    private static final int VALUE_BYTES_MAX = 16 << 10;
    /** Each watch is a connection. Further registrations of a client learn of a loss at their next renewal. */
    private static final int WATCHES_MAX = 16;

    private final Sessions sessions;
    private final Hub hub;
    /** Lets a put take the key over from an earlier session of this registration. */
    private final String number = Long.toString(Family.RANDOM.nextLong(Long.MAX_VALUE) + 1);
    /** The sessions that may own the key. The cluster can keep a session that the client has lost. */
    private final Set<Session> owners = new HashSet<>();
    /** The latest value, as a member of a request. */
    private String value;
    /** The ticket of the last confirmed put in the present session, or 0. */
    private long ticket;
    /** The latest put, which may be in flight. Null once its key is known to be lost. */
    private Call latest;
    /** Another put is needed. */
    private boolean isStale;
    /** The log says that the key is missing. */
    private boolean isMissing;
    /** Set while no task puts the key in the background. */
    private Signal restored = Signal.past();
    /** Set if the key has become free since that task's latest put began. */
    private Signal freed = new Signal();

    private Entry(Sessions sessions, String key, String value) {
        super(null, key, sessions.proxies.hub.closed);
        this.sessions = sessions;
        this.value = value;
        hub = sessions.proxies.hub;
    }

    /** Makes the first put, which replaces the key of any other session. */
    static Entry register(Sessions sessions, String key, String value) throws InterruptedException {
        String member = memberOf(value);
        for (var old = sessions.entries.get(key); old != null; old = sessions.entries.get(key)) {
            sessions.proxies.hub.closed.throwCause();
            if (old.cause() == null) {
                throw new RefusedException("owned_by_other",
                        "this client has already registered " + Failure.quoted(key)
                                + "; hint: call set on that registration");
            }
            awaitRemoval(sessions, key, sessions.proxies.limit().patient(false));
        }
        var entry = new Entry(sessions, key, member);
        sessions.entries.put(key, entry);
        try {
            entry.put(false);
            entry.isGiven = true;
            entry.restore();
            entry.watch();
            return entry;
        } finally {
            if (!entry.isGiven) {
                entry.stop(Failure.RELEASED); // The put may have taken effect.
            }
        }
    }

    /** The cluster may be unable to refuse a value now, and the key could then never return. */
    private static String memberOf(String value) {
        if (value.getBytes(StandardCharsets.UTF_8).length > VALUE_BYTES_MAX) {
            throw new RefusedException("bad_request", "a value can be at most 16 KiB");
        }
        return Json.members("value", value);
    }

    /** Waits for a closed registration whose delete is still on its way, and would undo a write of the key. */
    static void awaitRemoval(Sessions sessions, String key, Limit limit) throws InterruptedException {
        var old = sessions.entries.get(key);
        if (old != null && old.cause() != null) {
            limit.await(old.stop(Failure.RELEASED));
        }
    }

    @Override
    long lease() {
        return Clock.NEVER;
    }

    @Override
    long peek() {
        return over.isSet() ? 0 : Clock.NEVER;
    }

    /** Keeps the value even if this put fails. */
    void set(String next) throws InterruptedException {
        check();
        value = memberOf(next);
        isStale = true;
        try {
            put(false);
        } catch (Failure failure) {
            throw afterFailedWrite(failure.kind == Failure.Kind.UNAVAILABLE ? failure.withUnknownOutcome() : failure);
        } finally {
            restore();
        }
    }

    private void put(boolean waits) throws InterruptedException {
        var limit = new Limit(sessions.proxies, over);
        try {
            sessions.run(key, waits, limit, in -> {
                putIn(in, limit);
                return null;
            });
        } catch (Failure failure) {
            if (failure.is("not_allowed")) {
                lose(failure);
            }
            throw failure;
        }
    }

    /** Makes one put at a time, with the value that is the latest when its turn comes. */
    private void putIn(Session in, Limit limit) throws InterruptedException {
        while (!idle.isSet()) {
            limit.or(in.over).await(idle);
        }
        limit.or(in.over).checkStops();
        if (session != in) {
            session = in;
            ticket = 0;
            in.over.listenUntil(over, () -> outlive(in.over.cause()));
        }
        var put = in.call("/v1/keys/put",
                value + Json.members("key", key, "registration", number, "replace", isGiven ? null : true));
        latest = put;
        owners.add(in);
        isStale = false;
        idle = new Signal();
        try {
            in.write(put, limit, idle);
        } catch (Failure failure) {
            if (!failure.is("ticket_finished") || !failure.problem.get("outcome").is("done")) {
                isStale = true;
                throw failure;
            }
        } catch (InterruptedException e) {
            isStale = true;
            throw e;
        }
        owners.retainAll(Set.of(in));
        if (latest == put) {
            ticket = put.ticket;
            if (isMissing) {
                isMissing = false;
                hub.log(Level.INFO, Failure.quoted(key) + " is registered again");
            }
        }
    }

    /** Handles the end of the present session. */
    private void outlive(Failure why) {
        if (isGiven && why.isEviction()) {
            lose(why);
        } else if (isGiven && why != Failure.CLOSED) {
            miss(why.getMessage());
        } else {
            isStale = true;
        }
    }

    /** Takes the lost tickets of the present session. */
    void hearOf(Set<Long> lost) {
        if (!over.isSet() && (lost.contains(ticket) || (latest != null && lost.contains(latest.ticket)))) {
            ticket = 0;
            latest = null;
            miss("another session has replaced or deleted the key; hint: give each instance its own key");
        }
    }

    /** A renewal would report a displacement only after the successor may have gone, and the key with it. */
    private void watch() {
        if (sessions.watchingEntries == WATCHES_MAX) {
            return;
        }
        sessions.watchingEntries++;
        // A stale listing could lack the first put.
        String members = Json.members("key", key, "consistency", "linearizable");
        var absence = new Inbox.Absence(() -> {
            if (!over.isSet() && !hub.stopping.isSet()) {
                miss("the key was deleted, or another instance has replaced and left it");
                freed.set();
            }
        });
        new Watcher<>(sessions.proxies, members, "", absence, over, true).over.listen(() -> sessions.watchingEntries--);
    }

    private void miss(String why) {
        if (!isMissing) {
            isMissing = true;
            hub.log(Level.WARNING, "registering " + Failure.quoted(key) + " again as soon as possible: " + why);
        }
        isStale = true;
        restore();
    }

    /** Puts the key in the background until the cluster has the latest value. */
    private void restore() {
        if (!isGiven || !isStale || !restored.isSet()) {
            return;
        }
        restored = hub.task(() -> {
            while (isStale && !over.isSet()) {
                freed = new Signal();
                try {
                    put(true);
                } catch (Failure failure) {
                    new Limit(sessions.proxies, over).awaitUntil(Clock.now() + session.renewalInterval(), freed);
                }
            }
        });
    }

    @Override
    Signal giveUp() {
        var deleted = new Signal();
        // A put that is still on its way would bring the key back.
        idle.listen(() -> {
            var deletes = owners.stream().filter(owner -> !owner.over.isSet() || owner.hasLapsed())
                    .map(owner -> owner.deleteLater(key)).toList();
            Signal.all(deletes).listen(() -> {
                if (!hub.closed.isSet()) {
                    sessions.entries.remove(key, this);
                }
                // After any other failure, the key is gone or belongs to someone else.
                deleted.set(deletes.stream().map(Signal::cause).filter(why -> why != null && why.is("not_allowed"))
                        .findAny().orElse(null));
            });
        });
        return deleted;
    }

    /** Deletes the key from the sessions that a close leaves to expire. */
    void free() {
        owners.stream().filter(owner -> !owner.isClosable()).forEach(owner -> owner.deleteLater(key));
    }
}
