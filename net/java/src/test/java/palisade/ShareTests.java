package palisade;

import static palisade.FakeProxy.problem;
import static palisade.Suite.check;
import static palisade.Suite.client;
import static palisade.Suite.equal;
import static palisade.Suite.fails;
import static palisade.Suite.has;
import static palisade.Suite.lossOf;
import static palisade.Suite.until;

import java.time.Duration;
import java.util.List;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.LinkedBlockingQueue;
import palisade.Suite.Aside;

/** A member holds the places that the cluster advises, and frees none under running work. */
final class ShareTests {
    private static final LockOptions ADVISORY = LockOptions.advisory();
    private static final String PLACE = "200 {'state':'granted','ticket':%d,'key':'k#0','fence':'k#0@1/1','epoch':'1'}";

    private final String key = Suite.prefix() + "pool";
    private final Log log = new Log();
    private final LinkedBlockingQueue<Lock> started = new LinkedBlockingQueue<>();
    private final CountDownLatch mayReturn = new CountDownLatch(1);

    /** A new pool waits for a tenth of the TTL, and a new member settles after a TTL. */
    private Client.Builder brisk() {
        Suite.need("PALISADE_URL");
        return Client.builder().ttl(Duration.ofSeconds(5)).logger(log);
    }

    private static Aside<Void> share(Client client, String pool, int size, LockOptions options,
            Work<Lock, Exception> work) {
        return new Aside<>(() -> {
            client.share(pool, size, options, work);
            return null;
        });
    }

    private void untilTold(Lock place) throws Exception {
        started.add(place);
        lossOf(place);
    }

    private void untilAllowed(Lock place) throws Exception {
        started.add(place);
        mayReturn.await();
    }

    private static String advice(int take, int free, String giveBack, int unassigned) {
        return "200 {'take':%d,'free':%d,'give_back':[%s],'of':7,'unassigned':%d,'next_ms':10}"
                .formatted(take, free, giveBack, unassigned);
    }

    /** It grants the membership and then answers as given. */
    private static FakeProxy proxy(String advice, String answer) throws Exception {
        return new FakeProxy().script(Request.SHARE, advice).script(Request.ACQUIRE, FakeProxy.GRANTED, answer);
    }

    private static void awaitAsks(FakeProxy proxy) throws Exception {
        int asks = proxy.sent(Request.SHARE, "key").size();
        until(() -> proxy.sent(Request.SHARE, "key").size() > asks + 3);
    }

    private long logged(String part) {
        return log.lines.stream().filter(line -> line.contains(part)).count();
    }

    private Claim membershipOf(Client client) {
        return client.hub.get(() -> client.sessions.grants()
                .filter(claim -> claim.key.equals(key) && claim.answer.place < 0).findAny().orElseThrow());
    }

    void aPlaceMovesWithItsNoteAfterItsWorkHasReturned() throws Exception {
        Set<String> takeovers = ConcurrentHashMap.newKeySet();
        var options = LockOptions.resource("test://" + key).fenceAt((fence, cluster) -> takeovers.add(fence));
        Work<Lock, Exception> work = place -> {
            untilTold(place);
            place.setNote("from " + place.epoch());
            place.set(key + "/checkpoint", "saved");
            place.check();
        };
        try (var first = brisk().build(); var second = brisk().build()) {
            share(first, key, 2, options, work);
            var places = List.of(started.take(), started.take());
            share(second, key, 2, options, work);
            var moved = started.take();
            var old = places.stream().filter(place -> place.place().equals(moved.place())).findAny().orElseThrow();
            equal(moved.note(), Optional.of("from " + old.epoch()));
            equal(places.stream().filter(Lock::isValid).count(), 1L);
            equal(second.get(key + "/checkpoint").map(Item::value), Optional.of("saved"));
            equal(takeovers, Set.of(places.get(0).fence(), places.get(1).fence(), moved.fence()));
            equal(List.copyOf(log.lines), List.of());
        }
    }

    void aMemberTakesManyPlacesUpToItsCeiling() throws Exception {
        try (var client = brisk().build()) {
            share(client, key, 200, ADVISORY.maxPlaces(150), this::untilTold);
            until(() -> started.size() == 150);
            has(log.await("no member may take"), " 50 ");
            equal(client.describe(key).holding(), 150L);
        }
    }

    void aCloseEndsTheMembershipFirstAndWaitsForTheWorkWithoutAGrace() throws Exception {
        try (var client = brisk().closeGrace(Duration.ofHours(1)).build(); var other = client()) {
            var graced = client.lock(key + "/lock", ADVISORY);
            var sharing = share(client, key, 1, ADVISORY, this::untilAllowed);
            var place = started.take();
            var membership = membershipOf(client);
            var closing = new Aside<>(() -> {
                client.closing.close(Closing.STOP_TIME);
                return null;
            });
            lossOf(place);
            until(() -> client.hub.get(() -> !membership.session.claims.containsValue(membership)));
            check(graced.isValid() && !sharing.isDone(), "the close is in its grace");
            place.setNote("saved");
            equal(other.tryLock(key, ADVISORY.poolOf(1)), Optional.empty());
            mayReturn.countDown();
            sharing.get();
            try (var next = other.lock(key, ADVISORY.poolOf(1))) {
                equal(next.note(), Optional.of("saved"));
            }
            graced.close();
            closing.get();
            equal(List.copyOf(log.lines), List.of());
        }
    }

    void anInterruptLeavesThePoolAndTheClientCanJoinAgain() throws Exception {
        try (var client = brisk().build()) {
            for (int i = 0; i < 2; i++) {
                var sharing = share(client, key, 1, ADVISORY, this::untilTold);
                started.take();
                sharing.thread.interrupt();
                sharing.fails(InterruptedException.class);
                equal(client.describe(key).holding(), 0L);
            }
            equal(List.copyOf(log.lines), List.of());
        }
    }

    void aMemberJoinsAgainAfterALapseAndFreesWhatItsOldSessionHas() throws Exception {
        try (var client = brisk().build()) {
            share(client, key, 1, ADVISORY, this::untilTold);
            var old = started.take();
            var membership = membershipOf(client);
            client.hub.run(() -> old.claim.session.end(Failure.LAPSED));
            var next = started.take();
            check(next.epoch() > old.epoch() && next.claim.session == membershipOf(client).session, "a new session");
            until(() -> client.hub.get(membership.session.claims::isEmpty));
        }
    }

    void aLostPlaceStopsOnlyItsOwnWork() throws Exception {
        try (var client = brisk().build()) {
            share(client, key, 2, ADVISORY, this::untilTold);
            var lost = started.take();
            var kept = started.take();
            Suite.post(client, "/v1/locks/force-release", "key", key, "epoch", Long.toString(lost.epoch()),
                    "reason", "a test");
            equal(started.take().place(), lost.place());
            check(kept.isValid() && !lost.isValid(), "one place was lost");
        }
    }

    void anEvictionEndsTheCallAfterItsWork() throws Exception {
        try (var client = brisk().build(); var other = client()) {
            var sharing = share(client, key, 1, ADVISORY, this::untilAllowed);
            var place = started.take();
            Suite.post(other, "/v1/sessions/report-dead", "session_id", place.claim.session.id, "evidence", "a test");
            lossOf(place);
            check(!sharing.isDone(), "the work is still running");
            mayReturn.countDown();
            sharing.fails(LostException.class);
        }
    }

    void badArgumentsAreRefused() throws Exception {
        try (var client = brisk().build()) {
            client.lock(key, ADVISORY.poolOf(3)).close();
            for (int size : List.of(-1, 0, 2, 4)) {
                fails(RefusedException.class, () -> client.share(key, size, ADVISORY, this::untilTold));
            }
            fails(RefusedException.class, () -> client.share(key, 3, ADVISORY.maxPlaces(0), this::untilTold));
            for (var options : List.of(ADVISORY.shared(), ADVISORY.quarantine())) {
                fails(IllegalArgumentException.class, () -> client.share(key, 3, options, this::untilTold));
            }
            fails(IllegalArgumentException.class, () -> ADVISORY.stopTimeout(Duration.ofSeconds(-1)));
        }
    }

    void workThatEndsOnItsOwnIsLoggedAndItsPlaceStillCounts() throws Exception {
        for (String end : List.of("failed: java.lang.AssertionError", "returned before")) {
            try (var proxy = proxy(advice(1, 1, "", 0), PLACE.formatted(2));
                    var client = proxy.builder().logger(log).build()) {
                long began = Clock.now();
                share(client, "k", 7, ADVISORY, place -> check(end.startsWith("returned"), "bad record"));
                has(log.await(end), "place 0 of `k`");
                until(() -> proxy.sent(Request.RELEASE, "ticket").equals(List.of(2L)));
                awaitAsks(proxy);
                check(proxy.sent(Request.ACQUIRE, "ticket").size() == 2 || Clock.now() - began > 5 * Clock.SECOND,
                        "the member pauses");
            }
        }
    }

    void workThatDoesNotStopLosesItsPlace() throws Exception {
        try (var proxy = proxy(advice(1, 1, "", 0), PLACE.formatted(2));
                var client = proxy.builder().logger(log).build()) {
            var sharing = share(client, "k", 7, ADVISORY.stopTimeout(Duration.ofMillis(20)), this::untilAllowed);
            var place = started.take();
            proxy.script(Request.SHARE, advice(0, 0, "0", 0));
            has(log.await("did not stop in time"), "place 0");
            until(() -> proxy.sent(Request.RELEASE, "overheld").equals(List.of(true)));
            fails(LostException.class, () -> place.setNote("late"));
            sharing.thread.interrupt();
            sharing.fails(InterruptedException.class);
        } finally {
            mayReturn.countDown();
        }
    }

    void aMemberRequestsOnlyFreePlacesWithoutWaitingAndWithThePresentSize() throws Exception {
        try (var proxy = proxy(advice(1, 0, "", 2), problem(409, "limit_reached", ""));
                var client = proxy.builder().logger(log).build()) {
            var sharing = share(client, "k", 3, ADVISORY, this::untilTold);
            awaitAsks(proxy);
            equal(proxy.sent(Request.ACQUIRE, "member"), List.of(true));
            proxy.script(Request.SHARE, advice(1, 1, "", 2));
            until(() -> proxy.sent(Request.ACQUIRE, "of").size() > 3 && logged("cannot take a place") > 0);
            equal(proxy.sent(Request.ACQUIRE, "of").subList(0, 3), List.of(3L, 7L, 7L));
            check(proxy.sent(Request.ACQUIRE, "wait_ms").stream().allMatch(wait -> wait == null), "it never waits");
            equal(List.of(logged("cannot take a place"), logged("no member may take")), List.of(1L, 1L));
            proxy.script(Request.ACQUIRE, problem(403, "not_allowed", ""));
            equal(sharing.fails(RefusedException.class).code(), "not_allowed");
            check(proxy.sent(Request.RELEASE, "ticket").contains(1L), "the membership is released");
        }
    }

    void aDenialOrAFailedQuestionIsNotLogged() throws Exception {
        String held = problem(409, "held", ",'holder':{'session_id':'0-2','owner':'rival','epoch':'1'}");
        try (var proxy = proxy(advice(1, 1, "", 0), held); var client = proxy.builder().logger(log).build()) {
            proxy.script(Request.SHARE, problem(429, "busy", ""), advice(1, 1, "", 0));
            var sharing = share(client, "k", 7, ADVISORY, this::untilTold);
            until(() -> proxy.sent(Request.ACQUIRE, "ticket").contains(4L));
            check(!sharing.isDone(), "the member continues");
            equal(logged("`k`"), 0L);
        }
    }

    void aMembershipThatWasReleasedByForceIsJoinedAgainWhileTheWorkContinues() throws Exception {
        try (var proxy = proxy(advice(1, 1, "", 0), PLACE.formatted(2));
                var client = proxy.builder().logger(log).build()) {
            share(client, "k", 3, ADVISORY, this::untilTold);
            var place = started.take();
            proxy.script(Request.ACQUIRE, FakeProxy.GRANTED.replace("'ticket':1", "'ticket':3"));
            proxy.script(Request.SHARE, problem(409, "ticket_finished", ""), advice(1, 0, "", 0));
            until(() -> proxy.sent(Request.SHARE, "ticket").contains(3L));
            equal(proxy.sent(Request.ACQUIRE, "of"), List.of(3L, 7L, 3L));
            check(place.isValid(), "the work continues");
        }
    }

    void aMemberJoinsAPoolThatHasShrunkWithItsPresentSize() throws Exception {
        try (var proxy = proxy("", FakeProxy.GRANTED.replace("'ticket':1", "'ticket':2"));
                var client = proxy.builder().logger(log).build()) {
            proxy.script(Request.SHARE, advice(0, 0, "", 0), problem(409, "ticket_finished", ""), advice(0, 0, "", 0));
            share(client, "k", 9, ADVISORY, this::untilTold);
            until(() -> proxy.sent(Request.SHARE, "ticket").contains(2L));
            equal(proxy.sent(Request.ACQUIRE, "of"), List.of(9L, 7L));
        }
    }

    void onlyATakeoverThatCannotSucceedEndsTheCall() throws Exception {
        for (String why : List.of("superseded", "not prepared")) {
            try (var proxy = proxy(advice(1, 1, "", 0), PLACE.formatted(2));
                    var client = proxy.builder().logger(log).build()) {
                var options = LockOptions.resource("test://k").fenceAt((fence, cluster) -> {
                    throw new IllegalStateException(why);
                });
                var sharing = share(client, "k", 7, options, this::untilTold);
                if (why.equals("superseded")) {
                    log.await(why);
                    awaitAsks(proxy);
                } else {
                    has(sharing.fails(TakeoverException.class), why);
                    equal(Set.copyOf(proxy.sent(Request.RELEASE, "ticket")), Set.of(1L, 2L));
                }
            }
        }
    }

    void aMemberThatStartsInAnOutageKeepsTrying() throws Exception {
        try (var proxy = proxy(advice(1, 1, "", 0), PLACE.formatted(2)).script(Request.CLUSTER_ID, "503 <html>");
                var client = proxy.builder().logger(log).build()) {
            client.proxies.routeTime = 50 * Clock.MILLISECOND;
            proxy.script("/v1/keys/shard", "503 <html>");
            share(client, "k", 7, ADVISORY, this::untilTold);
            log.await("cannot join `k`");
            proxy.unscript(Request.CLUSTER_ID).script("/v1/keys/shard", "200 {'shard':0,'shards':1}");
            check(started.take().isValid(), "the member has joined");
        }
    }
}
