package palisade;

import java.lang.System.Logger.Level;
import java.util.HashSet;
import java.util.List;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.stream.Stream;

/** A member of a pool. It holds as many places as the cluster tells it to, and has no rule of balance. */
final class Member {
    /** How many places are requested concurrently. */
    private static final int REQUESTS_MAX = 64;
    private static final Failure GIVEN_BACK = Failure.lost("the member must give the place back");

    private final Client client;
    private final Hub hub;
    private final String key;
    private final String resource;
    private final LockOptions.Settings settings;
    private final Work<Lock, Exception> work;
    /** Its cause is a close, an interrupt or an error. */
    private final Signal leaving;
    private final Limit limit;
    /** The places that are requested, running, stopping or resting. */
    private final Set<Place> places = new HashSet<>();
    /** The latest membership, or null. */
    private Claim membership;
    /** The takeover that has ended the member, or null. */
    private TakeoverException failedTakeover;
    private final long askedSize;
    private long size;
    /** How many more places to request before the next answer. */
    private long wanted;
    private int requests;
    private long unassigned;
    private boolean hasWarnedOfLimit;

    private record Share(long take, long free, List<Long> giveBack, long size, long unassigned, long nextMs) {
        static Share of(Json body) {
            return new Share(body.get("take").number(), body.get("free").number(),
                    body.get("give_back").list().stream().map(Json::number).toList(), body.get("of").number(),
                    body.get("unassigned").number(), body.get("next_ms").number());
        }
    }

    Member(Client client, String key, int size, String resource, LockOptions.Settings settings,
            Work<Lock, Exception> work) {
        this.client = client;
        this.key = key;
        this.size = size;
        askedSize = size;
        this.resource = resource;
        this.settings = settings;
        this.work = work;
        hub = client.hub;
        leaving = hub.closing.child();
        limit = new Limit(client.proxies, leaving);
    }

    /** Returns when the client closes. */
    void run() throws InterruptedException {
        try {
            while (true) {
                join();
                follow();
                limit.pause(Clock.backoff(1));
            }
        } catch (Failure failure) {
            leaving.set(failure);
        } finally {
            leaving.set(Failure.CANCELLED);
            long end = Clock.now() + Hold.RELEASE_TIME;
            var released = membership == null ? Signal.past() : membership.stop(Failure.RELEASED);
            var done = Signal.all(places.stream().map(place -> place.done).toList());
            hub.insist(() -> {
                client.proxies.limit().awaitUntil(Clock.NEVER, done);
                client.proxies.limit().awaitUntil(end, released);
            });
        }
        if (failedTakeover != null) {
            throw failedTakeover;
        } else if (leaving.cause() != Failure.CLOSED) {
            throw leaving.cause();
        }
    }

    private Wish wish(Limit until, String members) {
        return new Wish(Request.ACQUIRE, key, members + LockOptions.members(resource, size), true, until);
    }

    private void join() throws InterruptedException {
        // The cluster refuses a size above the present one, and a restore can undo an enlargement.
        size = Math.min(askedSize, size);
        var wish = wish(limit, Json.members("member", true, "max_places", settings.maxPlaces));
        wish.isShared = true;
        while (true) {
            try {
                var joined = client.sessions.run(key, true, limit, wish::tryIn);
                // The others' shares must have grown by the time that the places are free.
                leaving.listenUntil(joined.over, () -> joined.stop(Failure.RELEASED));
                membership = joined;
                return;
            } catch (Failure failure) {
                if (failure.kind != Failure.Kind.UNAVAILABLE) {
                    throw failure;
                }
                hub.log(Level.WARNING, "cannot join " + Failure.quoted(key) + ", retrying: " + failure.getMessage());
                limit.pause(5 * Clock.SECOND);
            }
        }
    }

    /** Does what the cluster advises until the membership is over. The client retries a question through an outage. */
    private void follow() throws InterruptedException {
        while (membership.cause() == null) {
            var ask = membership.session.call(Request.SHARE, Json.members("key", key));
            ask.ticket = membership.ticket;
            ask.decode = Share::of;
            try {
                Share share = client.proxies.ask(ask, membership.session.lane, membership.over, limit).result();
                apply(share);
                limit.awaitUntil(Clock.now() + share.nextMs * Clock.MILLISECOND, membership.over);
            } catch (Failure failure) {
                if (failure.is("ticket_finished")) {
                    membership.force(Failure.FORCED);
                } else if (membership.cause() == null) {
                    throw failure;
                }
            }
        }
        if (membership.cause().isEviction()) {
            throw membership.cause();
        }
        membership.stop(Failure.RELEASED); // After an outage, the cluster may still have the session.
    }

    private void apply(Share share) {
        size = share.size;
        if (share.unassigned > 0 && unassigned == 0) {
            hub.log(Level.WARNING, "no member may take " + share.unassigned + " of the places of "
                    + Failure.quoted(key) + "; hint: start more members, or raise maxPlaces");
        }
        unassigned = share.unassigned;
        var surplus = new HashSet<>(share.giveBack);
        places.stream().filter(place -> surplus.contains((long) place.number))
                .forEach(place -> place.stop.set(GIVEN_BACK));
        wanted = Math.min(share.take - places.size(), share.free);
        request();
    }

    /** Each place is requested in the thread that will run its work, because that thread is the lock's holder. */
    private void request() {
        for (; wanted > 0 && requests < REQUESTS_MAX && !membership.over.isSet(); wanted--, requests++) {
            var place = new Place(client, leaving);
            var under = membership;
            hub.threads.create("place", () -> occupy(place, under)).start();
            places.add(place);
            place.done.listen(() -> places.remove(place));
        }
    }

    private void occupy(Place place, Claim under) {
        try {
            if (Hub.uninterruptibly(() -> hub.call(() -> acquire(place, under)))) {
                place.serve(this::takeOverAndWork);
            }
        } finally {
            hub.run(place.done::set);
        }
    }

    private CompletableFuture<?> takeOverAndWork(Lock lock) throws Exception {
        try {
            settings.fenceAt.takeOver(List.of(lock));
        } catch (TakeoverException failed) {
            if (failed.mayRecover) {
                throw failed;
            }
            hub.run(() -> {
                failedTakeover = failed;
                leaving.set(Failure.CANCELLED);
            });
            return null;
        }
        return Futures.start(work, lock);
    }

    private boolean acquire(Place place, Claim under) throws InterruptedException {
        var wish = wish(limit.or(under.over), "");
        wish.isPool = true;
        try {
            var claim = wish.tryIn(under.session);
            client.holdings.warnOfConflict(claim);
            place.begin(claim, resource, settings);
            return true;
        } catch (Failure failure) {
            wanted = 0;
            if (failure.is("limit_reached") && !hasWarnedOfLimit) {
                hasWarnedOfLimit = true;
                hub.log(Level.WARNING,
                        "cannot take a place of " + Failure.quoted(key) + ", retrying: " + failure.getMessage());
            } else if (under.cause() == null && !failure.isLoss()
                    && Stream.of("held", "limit_reached", "ticket_finished").noneMatch(failure::is)) {
                leaving.set(failure);
            }
            return false;
        } finally {
            requests--;
            hub.after(0, this::request);
        }
    }
}
