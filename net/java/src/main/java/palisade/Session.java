package palisade;

import java.lang.System.Logger.Level;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.stream.Stream;

/** Keeps the lease on which a client's claims and keys in one shard depend. */
final class Session {
    final Sessions all;
    final Proxies proxies;
    final Family family;
    final Lane lane;
    /** Set when the client stops relying on the session. */
    final Signal over;
    /** Set when claims may be sent. */
    final Signal ready = new Signal();
    final LocalQueue localQueue = new LocalQueue();
    final Waits waits = new Waits(this);
    final Map<Long, Claim> claims = new HashMap<>();
    /** Null until the cluster has opened the session, as is the ID. */
    String handle;
    String id;

    /** A key of its shard. */
    private final String key;
    private final AbandonedWrites abandonedWrites;
    /** The tickets of interrupted locks with quarantine. Closing the session would release them. */
    private final Set<Long> quarantined = new HashSet<>();
    private volatile long ttl;
    /** When the latest renewal was sent that has succeeded, or the first attempt of the open. */
    private volatile long renewed = Clock.now();
    /** The open, and then the repeated renewal. */
    private Call leaseCall;
    private long tickets;
    private boolean isTieSettled;

    private record Opened(String handle, String id, long ttlMs, long shard) { }

    Session(Sessions all, Family family, Lane lane, AbandonedWrites abandonedWrites, String key) {
        this.all = all;
        this.family = family;
        this.lane = lane;
        this.abandonedWrites = abandonedWrites;
        this.key = key;
        proxies = all.proxies;
        ttl = all.ttl;
        over = proxies.hub.closed.child();
    }

    long nextTicket() {
        return ++tickets;
    }

    /** How long the lease may still be relied on. Once it is not positive, it never is again. */
    private long leaseLeft() {
        return renewed + ttl - Math.min(ttl / 10, Clock.SECOND) - Clock.now();
    }

    /** See {@link Tenure#peek}. */
    long peek() {
        return over.isSet() ? 0 : leaseLeft();
    }

    /** Reads the clock, and ends the session if its lease is over. It is 0 for a session that has ended. */
    long remaining() {
        long left = peek();
        if (left <= 0 && !over.isSet()) {
            lapse();
        }
        return Math.max(left, 0);
    }

    private void lapse() {
        try {
            end(new Failure(Failure.Kind.LAPSED, Failure.LAPSED.getMessage() + Tour.explainLapse(leaseCall)));
        } finally {
            over.set(Failure.LAPSED);
        }
    }

    boolean hasLapsed() {
        return over.isSet() && over.cause().kind == Failure.Kind.LAPSED;
    }

    /** Whether the session has ended, or its present renewal has failed so far. */
    boolean isFailing() {
        return over.isSet() || leaseCall.tour != null;
    }

    void leaveOldConnection() {
        leaseCall.flight.leaveOldConnection();
    }

    boolean isValid() {
        return handle != null && remaining() > 0;
    }

    /** Tells the cluster nothing, because the work may still be stopping. */
    void end(Failure cause) {
        if (!over.isSet()) {
            warn("lost", Stream.empty(), ": " + cause.getMessage());
            over.set(cause);
        }
    }

    /** Logs trouble with the keys that it affects. It is quiet, and returns false, if the session holds nothing. */
    private boolean warn(String what, Stream<Entry> entries, String why) {
        var keys = Stream.<Tenure>concat(claims.values().stream(), entries)
                .filter(held -> held.isGiven && !held.over.isSet()).map(held -> held.key).distinct().limit(10).toList();
        if (!keys.isEmpty()) {
            proxies.hub.log(Level.WARNING, what + " " + String.join(", ", keys) + why);
        }
        return !keys.isEmpty();
    }

    private Stream<Entry> entries() {
        return all.entries.values().stream().filter(entry -> entry.session == this);
    }

    private void watchLease() {
        long left = remaining();
        if (left > 0) {
            proxies.hub.after(Math.min(left, Clock.GLANCE), this::watchLease);
        }
        over.resume();
    }

    void open(Sessions.Shard expected) {
        var open = new Call(Request.OPEN, Json.members("secret", family.secret, "ttl_ms", ttl / Clock.MILLISECOND,
                "owner", all.owner, "key", key));
        leaseCall = open;
        open.isHasty = true;
        open.lease = this::leaseLeft;
        open.decode = body -> {
            var opened = new Opened(body.get("session").text(), body.get("session_id").text(),
                    body.get("ttl_ms").number(), body.get("shard").number(-1));
            Json.require(opened.handle.endsWith(family.secret) && opened.ttlMs > 0);
            return opened;
        };
        over.listen(() -> family.leave(this));
        watchLease();
        proxies.start(open, null, over).done.listen(() -> {
            if (open.done.cause() != null) {
                end(open.done.cause());
            } else {
                begin(open.reply.result(), expected);
            }
        });
    }

    private void begin(Opened opened, Sessions.Shard expected) {
        if (opened.shard != (expected.count() > 1 ? expected.number() : -1)) {
            all.forgetShards();
            end(Failure.lost("the cluster's shards have changed"));
            return;
        }
        handle = opened.handle;
        id = opened.id;
        ttl = Math.min(ttl / Clock.MILLISECOND, opened.ttlMs) * Clock.MILLISECOND;
        all.ids.add(id);
        renew();
        var tied = family.tie();
        tied.listenUntil(over, () -> {
            if (tied.cause() != null) {
                end(tied.cause());
            }
            isTieSettled = true;
            becomeReady();
        });
    }

    /** After a very late answer, the lease could end under the first grant. A renewal must then succeed first. */
    private void becomeReady() {
        if (isTieSettled && leaseLeft() > ttl / 3) {
            ready.set();
        }
    }

    long renewalInterval() {
        return ttl / 3;
    }

    private void renew() {
        var renewal = call(Request.RENEW, "");
        leaseCall = renewal;
        renewal.lease = this::leaseLeft;
        renewal.due = () -> renewed + renewalInterval();
        renewal.failing = () -> warn("cannot renew the session for", entries(), ", retrying: " + proxies.unavailable());
        renewal.decode = Session::lostTickets;
        renewal.repeat = (reply, sent) -> {
            lose(reply.result());
            if (leaseLeft() > 0) {
                renewed = sent;
                becomeReady();
            }
        };
        proxies.start(renewal, null, over);
    }

    private static List<Long> lostTickets(Json renewal) {
        var lost = new ArrayList<Long>();
        renewal.get("lost_tickets").list().forEach(ticket -> lost.add(ticket.number()));
        Json.require(!lost.contains(0L));
        return lost;
    }

    private void lose(List<Long> lostTickets) {
        for (long ticket : lostTickets) {
            quarantined.remove(ticket);
            // The client may have finished the ticket before.
            (claims.containsKey(ticket) ? claims.get(ticket) : new Claim(this, "", ticket, null)).force(Failure.FORCED);
        }
        if (!lostTickets.isEmpty()) {
            var lost = Set.copyOf(lostTickets);
            entries().forEach(entry -> entry.hearOf(lost));
        }
    }

    /** Sends an extra renewal to learn which keys were taken away. If it fails, a regular renewal will tell. */
    void askForLosses() throws InterruptedException {
        var renewal = call(Request.RENEW, "");
        renewal.decode = Session::lostTickets;
        var done = proxies.start(renewal, null, over).done;
        if (proxies.limit().awaitUntil(Clock.now() + proxies.patience(), done) && done.cause() == null) {
            lose(renewal.reply.result());
        }
    }

    void leaveToQuarantine(Claim claim) {
        quarantined.add(claim.ticket);
        proxies.hub.log(Level.WARNING, "the work under " + Failure.quoted(claim.key)
                + " was interrupted, so the key stays held, "
                + "and goes into quarantine when the session ends; "
                + "hint: check that the work has stopped, and then release the key by force");
    }

    /** Whether closing the session is certain to lift no quarantine. */
    boolean isClosable() {
        return quarantined.isEmpty() && !hasLapsed();
    }

    /** Frees the remaining claims of a session that is left to expire. */
    void freeEach() {
        List.copyOf(claims.keySet()).forEach(this::releaseLater);
    }

    /** Tells the cluster that the session is over, and tries for at most this long. */
    Signal close(long patience) {
        var call = call(Request.CLOSE, "");
        call.lease = this::leaseLeft;
        call.failing = () -> true; // The caller gets the error.
        proxies.hub.after(Math.min(leaseLeft(), patience), () -> call.abandon(new Failure(
                Failure.Kind.UNAVAILABLE, "cannot close the session, so it will expire" + proxies.failures())));
        return proxies.start(call, null, proxies.stopped).done;
    }

    /** Makes a call in the name of the session. */
    Call call(String path, String members) {
        var call = new Call(path, members);
        call.session = this;
        return call;
    }

    /** Finishes a ticket. The release goes on until it is answered or its life ends. */
    Call release(long ticket, Signal life) {
        return release(ticket, life, false);
    }

    Call release(long ticket, Signal life, boolean isOverheld) {
        var release = call(Request.RELEASE, "");
        release.ticket = ticket;
        release.isOverheld = isOverheld;
        return proxies.start(release, lane, life);
    }

    /**
     * Finishes a ticket in the background, although the lease has run out. After an outage, the cluster gives every
     * session a full TTL again, during which the ticket would block its key.
     */
    void releaseLater(long ticket) {
        all.lateReleases.add(life -> release(ticket, life), abandonedWrites.over);
    }

    /**
     * The same for a job's claim whose grant an outage may have swallowed. A release alone would count that grant as an
     * attempt. The cluster refuses the result if the claim holds nothing.
     */
    void withdrawRunLater(long claimed) {
        long ticket = nextTicket();
        all.lateReleases.add(life -> {
            var stop = call(Request.FINISH, Json.members("holds", claimed, "status", 1, "stopped", true));
            stop.ticket = ticket;
            stop.done.listen(() -> {
                if (!life.isSet()) {
                    releaseLater(claimed);
                }
            });
            return proxies.start(stop, lane, life);
        }, abandonedWrites.over);
    }

    /** Deletes a registered key in the background, whether or not the lease runs out. */
    Signal deleteLater(String registered) {
        long ticket = nextTicket();
        return all.lateReleases.add(life -> {
            var delete = call(Request.DELETE, Json.members("key", registered));
            delete.ticket = ticket;
            // A refusal leaves the ticket open, so a delayed attempt could still delete a later registration.
            delete.done.listen(() -> {
                if (delete.reply != null && delete.reply.refusal != null && !delete.reply.refusal.isLoss()) {
                    abandonedWrites.add(this, ticket);
                }
            });
            return proxies.start(delete, lane, life);
        }, abandonedWrites.over);
    }

    /** Sends a write under a new ticket, and sets the signal when the write can no longer take effect. */
    Reply write(Call write, Limit limit, Signal finished) throws InterruptedException {
        try {
            // The result of a job changes no key.
            if (!write.path.equals(Request.FINISH)) {
                abandonedWrites.await(limit, over);
            }
            write.ticket = nextTicket();
            return proxies.ask(write, lane, over, limit);
        } catch (Failure failure) {
            throw write.mayHaveBeenApplied(failure) ? failure.withUnknownOutcome() : failure;
        } catch (InterruptedException e) {
            if (write.flight == null) {
                throw e;
            }
            var unknown = UnavailableException.unknownOutcome("the thread was interrupted");
            throw (InterruptedException) new InterruptedException(unknown.getMessage()).initCause(unknown);
        } finally {
            finishTicket(write).listen(finished::set);
        }
    }

    private Signal finishTicket(Call write) {
        var why = write.isOver() ? write.done.cause() : Failure.CANCELLED;
        if (write.ticket == 0 || why == null || why.is("ticket_finished") || why.is("guard_failed")) {
            return Signal.past();
        }
        return write.unheard > 0 || write.mayHaveBeenApplied(why) ? abandonedWrites.add(this, write.ticket)
                : release(write.ticket, over).done;
    }

    /** How long a proxy may hold a request. */
    long longestWait() {
        return Math.min(ttl / 3, Clock.MINUTE);
    }
}
