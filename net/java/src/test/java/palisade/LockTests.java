package palisade;

import static palisade.Suite.check;
import static palisade.Suite.client;
import static palisade.Suite.equal;
import static palisade.Suite.fails;
import static palisade.Suite.has;
import static palisade.Suite.lose;
import static palisade.Suite.lossOf;
import static palisade.Suite.until;

import java.io.IOException;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.stream.IntStream;
import palisade.Suite.Aside;

/** What the conformance suite cannot ask of a driver. */
final class LockTests {
    private static final LockOptions ADVISORY = LockOptions.advisory();

    private final String prefix = Suite.prefix();
    private final String key = prefix + "k";

    void onlyTheThreadThatHoldsALockEntersItAgain() throws Exception {
        try (var client = client()) {
            var outer = client.lock(key, ADVISORY);
            var inner = client.lock(key, ADVISORY.reentrant());
            equal(inner.fence(), outer.fence());
            check(client.tryLock(key, ADVISORY).isEmpty(), "re-entrance is off by default");
            equal(new Aside<>(() -> List.of(client.holds(key), client.tryLock(key, ADVISORY.reentrant()))).get(),
                    List.of(false, Optional.empty()));
            inner.close();
            inner.close();
            check(!inner.isValid() && outer.isValid() && client.holds(key) && client.isLocked(key), "the outer holds");
            fails(LostException.class, () -> inner.setNote("late"));
            outer.close();
            check(!client.holds(key) && !client.isLocked(key), "the outer has released the key");
        }
    }

    void readersThatAreGrantedTogetherAllGetTheirInnerLocks() throws Exception {
        try (var client = client(); var rival = client()) {
            var writer = rival.lock(key, ADVISORY);
            var readers = IntStream.range(0, 400).mapToObj(number -> new Aside<>(() ->
                    client.withLock(key, ADVISORY.shared(), lock -> {
                        client.lockAll(List.of(key + number + "a", key + number + "b"), ADVISORY).close();
                        return number;
                    }))).toList();
            until(() -> client.describe(key).waiting() == readers.size());
            writer.close();
            for (var reader : readers) {
                reader.get();
            }
        }
    }

    void aSharedLockIsNotEnteredAsAnExclusiveOne() throws Exception {
        try (var client = client(); var shared = client.lock(key, ADVISORY.shared())) {
            has(fails(IllegalStateException.class, () -> client.lock(key, ADVISORY.reentrant())), "different options");
            equal(client.lock(key, ADVISORY.shared().reentrant()).fence(), shared.fence());
        }
    }

    void quarantineIsRejectedWhereItWouldHaveNoEffect() throws Exception {
        fails(IllegalArgumentException.class, () -> ADVISORY.quarantine().maxHold(Duration.ofHours(1)));
        fails(IllegalArgumentException.class, () -> ADVISORY.maxHold(Duration.ofHours(1)).quarantine());
        try (var client = client(); var outer = client.lock(key, ADVISORY)) {
            has(fails(IllegalStateException.class, () -> client.lock(outer.key(), ADVISORY.reentrant().quarantine())),
                    "quarantine");
        }
    }

    void aLossReachesAllLevelsAndIsNotHiddenByANewGrant() throws Exception {
        try (var client = client()) {
            var outer = client.lock(key, ADVISORY.reentrant());
            var inner = client.lock(key, ADVISORY.reentrant());
            lose(outer);
            has(lossOf(inner), "the test");
            fails(LostException.class, () -> client.lock(key, ADVISORY.reentrant()));
            fails(LostException.class, inner::close);
            equal(fails(LostException.class, () -> {
                try (outer) {
                    outer.check();
                }
            }).getSuppressed().length, 1);
            check(client.lock(key, ADVISORY.reentrant()).epoch() > outer.epoch(), "a new grant");
        }
    }

    void theLongestHoldEndsOnlyItsOwnLock() throws Exception {
        try (var client = client(); var other = client.lock(prefix + "other", ADVISORY)) {
            var lock = client.lock(key, ADVISORY.maxHold(Duration.ofMillis(50)));
            try (var next = client.lock(key, ADVISORY)) {
                check(!lock.isValid() && next.isValid() && other.isValid(), "only the first is lost");
            }
            has(lossOf(lock), "maximum hold time");
            fails(LostException.class, lock::close);
        }
    }

    void anInterruptedThreadStillReleasesItsLock() throws Exception {
        try (var client = client()) {
            var lock = client.lock(key, ADVISORY);
            Thread.currentThread().interrupt();
            lock.close();
            fails(InterruptedException.class, () -> client.lock(key, ADVISORY));
            until(() -> !client.isLocked(key));
        }
    }

    void severalKeysAreTakenInTheOrderOfTheirBytesOrNotAtAll() throws Exception {
        var keys = List.of(prefix + "\ud83d\udd12", prefix + "\uff21", prefix + "a", prefix + "a");
        try (var client = client()) {
            try (var last = client.lock(keys.get(0), ADVISORY)) {
                var busy = fails(BusyException.class, () -> client.lockAll(keys, ADVISORY.timeout(Duration.ZERO)));
                equal(busy.holder().epoch(), last.epoch());
                check(!client.holds(keys.get(1)) && !client.holds(keys.get(2)), "it keeps none");
            }
            try (var locks = client.lockAll(keys, ADVISORY)) {
                equal(locks.grants().stream().map(Grant::key).toList(), List.of(keys.get(2), keys.get(1), keys.get(0)));
            }
            check(!client.isLocked(keys.get(0)) && !client.isLocked(keys.get(2)), "it releases all");
            has(fails(IllegalArgumentException.class, () -> client.lockAll(keys, LockOptions.resource("r"))), "own");
            fails(IllegalArgumentException.class, () -> client.lockAll(List.of(), ADVISORY));
        }
    }

    void severalKeysAreTakenAgainIfAnEarlierOneIsLost() throws Exception {
        try (var client = client(); var rival = client()) {
            var last = rival.lock(prefix + "b", ADVISORY);
            var anchor = client.lock(key, ADVISORY);
            var all = new Aside<>(() -> client.lockAll(List.of(prefix + "a", prefix + "b"), ADVISORY));
            until(() -> rival.describe(prefix + "b").waiting() == 1);
            long first = rival.describe(prefix + "a").epoch();
            lose(anchor);
            last.close();
            check(all.get().isValid() && all.get().get(prefix + "a").epoch() > first, "it has begun again");
            all.get().close();
        }
    }

    void aWrappedFunctionLocksTheKeyOfItsArgumentAndMaySkip() throws Exception {
        try (var client = client()) {
            Locked<String, Boolean, IOException> wrapped = client.locked(id -> prefix + id, id -> ADVISORY,
                    (id, lock) -> {
                        if (id.equals("bad")) {
                            throw new IOException();
                        }
                        return client.holds(prefix + id);
                    });
            try (var held = client.lock(key, ADVISORY)) {
                equal(List.of(wrapped.skipIfBusy("k"), wrapped.skipIfBusy("free"), held.isValid()),
                        List.of(Optional.empty(), Optional.of(true), true));
            }
            equal(wrapped.call("k"), true);
            fails(IOException.class, () -> wrapped.call("bad"));
            check(!client.isLocked(prefix + "bad"), "an exception releases the lock");
        }
    }

    private static Optional<Leader> leaderOf(Leadership term, String value) {
        return Optional.of(new Leader(value, "test", term.epoch(), "", term.claim.session.id, "live"));
    }

    void aCandidateIsInterruptedByALossAndCampaignsAgain() throws Exception {
        var terms = new LinkedBlockingQueue<Leadership>();
        var steps = new LinkedBlockingQueue<String>();
        var leaders = new LinkedBlockingQueue<Optional<Leader>>();
        try (var client = client()) {
            var candidate = client.lead(key, "me", leadership -> {
                try {
                    terms.add(leadership);
                    Thread.sleep(Long.MAX_VALUE);
                } finally {
                    steps.add("returned");
                }
            }, loss -> steps.add("lost"), leaders::add);
            lose(terms.take());
            var leader = leaderOf(terms.take(), "me");
            until(() -> leaders.take().equals(leader));
            candidate.close();
            candidate.await();
            equal(List.copyOf(steps), List.of("returned", "lost", "returned"));
            equal(client.leader(key), Optional.empty());
        }
    }

    void aLeadershipIsLostAfterItsLongestHold() throws Exception {
        var longest = Duration.ofMillis(50);
        var losses = new LinkedBlockingQueue<LostException>();
        try (var client = client()) {
            fails(IllegalArgumentException.class, () -> client.campaign(key, "me", null, Duration.ZERO));
            has(lossOf(client.campaign(key, "me", null, longest)), "maximum hold time");
            var candidate = client.lead(key, "me", longest, leadership -> {
                Thread.sleep(Long.MAX_VALUE);
            }, losses::add, null);
            for (int term = 0; term < 2; term++) {
                has(losses.take(), "maximum hold time");
            }
            candidate.close();
        }
    }

    void aCandidateStopsAtAnExceptionOfItsWorkOrARefusal() throws Exception {
        try (var client = client()) {
            var epochs = new ArrayList<Long>();
            var failing = client.lead(key, "me", leadership -> {
                if (epochs.add(leadership.epoch()) && epochs.size() == 2) {
                    throw new IOException("second term");
                }
            });
            has(fails(ExecutionException.class, failing::await).getCause(), "second term");
            check(epochs.get(1) > epochs.get(0) && client.leader(key).isEmpty(), "it has resigned twice");
            client.lock(prefix + "lock", ADVISORY);
            var refused = client.lead(prefix + "lock", "me", leadership -> { });
            has(fails(ExecutionException.class, refused::await).getCause(), "class_mismatch");
        }
    }

    void anObserverSeesEachLeaderAndValueOnce() throws Exception {
        try (var client = client(); var leaders = client.observe(key)) {
            equal(leaders.next(), Optional.empty());
            try (var leadership = client.campaign(key, "a")) {
                fails(BusyException.class, () -> client.campaign(key, "other", Duration.ZERO));
                leadership.proclaim("a");
                leadership.setNote("no change of the leader");
                equal(leaders.next(), leaderOf(leadership, "a"));
                leadership.proclaim("b");
                equal(leaders.next(), client.leader(key));
            }
            equal(leaders.next(), Optional.empty());
            equal(client.note(key), Optional.of("no change of the leader"));
        }
    }

    void aJobPassesItsExceptionOnAndRecordsEachRun() throws Exception {
        try (var client = client()) {
            var job = Job.of(key, "v1").tries(1);
            fails(IOException.class, () -> client.once(job, run -> {
                throw new IOException();
            }));
            fails(GivenUpException.class, () -> client.once(job, run -> { }));
            check(client.once(Job.of(key, "v2"), run -> { }), "it runs");
            until(() -> client.runs(key).stream().map(run -> run.slot() + " " + run.state()).toList()
                    .equals(List.of("v2 done", "v1 failed")));
            fails(LostException.class, () -> client.once(Job.of(key, "v3"), Suite::lose));
        }
    }
}
