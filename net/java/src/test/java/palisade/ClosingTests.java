package palisade;

import static palisade.Suite.check;
import static palisade.Suite.client;
import static palisade.Suite.equal;
import static palisade.Suite.fails;
import static palisade.Suite.has;
import static palisade.Suite.lossOf;
import static palisade.Suite.until;

import java.time.Duration;
import java.util.EnumSet;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Executors;
import java.util.concurrent.FutureTask;
import java.util.concurrent.Semaphore;
import java.util.concurrent.locks.LockSupport;
import java.util.function.Function;
import palisade.Suite.Aside;

/** Closing waits for every form of block, and frees nothing under a block that continues. */
final class ClosingTests {
    private static final LockOptions ADVISORY = LockOptions.advisory();
    private static final long HOUR = 60 * Clock.MINUTE;

    private final Log log = new Log();

    private enum Form { CALLBACK, STAGE, FUTURE, CONFINED, SET, QUARANTINE, VIEW, JOB, ASYNC_JOB, LEADER, ASYNC_LEADER }

    /** A block that ignores all requests to stop. */
    private static final class Stubborn {
        final String key = Suite.prefix();
        final CompletableFuture<Void> end = new CompletableFuture<>();
        final CompletableFuture<Candidate> candidate = new CompletableFuture<>();
        final Aside<?> call;
        final Hold hold;

        Stubborn(Client client, Form form) throws Exception {
            var begun = new CompletableFuture<Hold>();
            call = new Aside<>(() -> {
                run(client, form, held -> {
                    begun.complete(held);
                    return end;
                });
                return null;
            });
            until(() -> begun.isDone() || call.isDone());
            if (!begun.isDone()) {
                call.get();
            }
            hold = begun.get();
        }

        private void run(Client client, Form form, Function<Hold, CompletableFuture<Void>> work) throws Exception {
            switch (form) {
                case CALLBACK -> client.withLock(key, ADVISORY, lock -> work.apply(lock).join());
                case STAGE -> client.withLock(key, ADVISORY, work::apply).get();
                case FUTURE -> client.withLock(key, ADVISORY, lock -> {
                    var task = new FutureTask<>(() -> null);
                    work.apply(lock).thenRun(task);
                    return task;
                });
                case CONFINED, QUARANTINE -> {
                    var options = form == Form.CONFINED ? ADVISORY.confined() : ADVISORY.quarantine();
                    try (var lock = client.lock(key, options)) {
                        work.apply(lock).join();
                    }
                }
                case SET -> {
                    try (var locks = client.lockAll(List.of(key, key + 2), ADVISORY.confined())) {
                        work.apply(locks).join();
                    }
                }
                case VIEW -> {
                    var view = client.lockView(key, ADVISORY);
                    view.lock();
                    work.apply(view.grant()).join();
                    view.unlock();
                }
                case JOB -> client.once(Job.of(key, "v1"), run -> work.apply(run).join());
                case ASYNC_JOB -> client.onceAsync(Job.of(key, "v1"), work::apply).get();
                default -> {
                    candidate.complete(form == Form.LEADER ? client.lead(key, "me", term -> work.apply(term).join())
                            : client.leadAsync(key, "me", work::apply));
                    candidate.get().await();
                }
            }
        }
    }

    /** The leader's work exits, and so waits for the hook that waits for the work. */
    static final class ExitingLeader {
        public static void main(String[] arguments) throws Exception {
            var client = client();
            var isHooked = new CompletableFuture<Integer>();
            var candidate = client.lead(Suite.prefix(), "me", leadership -> System.exit(isHooked.get()));
            Runtime.getRuntime().addShutdownHook(new Thread(() -> {
                candidate.close(Clock.MILLISECOND);
                client.closing.close(HOUR); // This work has had its time.
            }));
            isHooked.complete(0);
            candidate.await();
        }
    }

    private Client lasting() {
        return Client.builder().ttl(Duration.ofHours(1)).logger(log).build();
    }

    private static Aside<?> closeAside(Client client) {
        return new Aside<>(Executors.callable(() -> client.closing.close(HOUR)));
    }

    void everyFormOfBlockCanFinishWhileItsClientCloses() throws Exception {
        try (var other = client()) {
            for (var form : Form.values()) {
                var client = lasting();
                var plain = client.lock(Suite.prefix(), ADVISORY);
                var feed = client.watch(plain.key());
                var waiter = new Aside<>(() -> client.lock(plain.key(), ADVISORY));
                until(() -> other.describe(plain.key()).waiting() == 1);
                var block = new Stubborn(client, form);
                check(!block.hold.shouldStop(), form + " is told too early");
                var closes = List.of(closeAside(client), closeAside(client));
                until(client.hub.closing::isSet);
                if (!(block.hold instanceof Run)) {
                    waiter.fails(IllegalStateException.class);
                    fails(IllegalStateException.class, () -> until(() -> feed.next() == null));
                }
                if (form == Form.ASYNC_LEADER) {
                    has(lossOf(block.hold), "closing");
                }
                plain.set(plain.key(), "written");
                check(block.hold.isValid() && (block.hold instanceof Run || block.hold.shouldStop()),
                        form + " is not valid and told");
                check(closes.stream().noneMatch(Aside::isDone), form + " was not awaited");
                block.end.complete(null);
                block.call.get();
                waiter.fails(IllegalStateException.class);
                for (var close : closes) {
                    close.get();
                }
                check(!other.isLocked(block.key) && !other.isLocked(plain.key()), form + " has left a key held");
            }
        }
    }

    void workThatReturnsAfterItsListenerWasToldHasNotSucceeded() throws Exception {
        try (var other = client()) {
            for (var form : EnumSet.complementOf(EnumSet.of(Form.LEADER, Form.ASYNC_LEADER))) {
                var client = lasting();
                var block = new Stubborn(client, form);
                var close = closeAside(client);
                has(lossOf(block.hold), "closing");
                block.end.complete(null);
                var failure = block.call.fails(Exception.class);
                check(Failure.chainOf(failure).anyMatch(LostException.class::isInstance), form + ": " + failure);
                close.get();
                check(!other.isLocked(block.key), form + " has left its key held");
                if (form == Form.JOB || form == Form.ASYNC_JOB) {
                    check(other.once(Job.of(block.key, "v1").tries(1), run -> { }), form + " counts as done");
                }
            }
        }
    }

    void aJobThatStopsForTheListenerOfAnOuterLockIsNotDone() throws Exception {
        var job = Job.of(Suite.prefix(), "v1");
        try (var other = client(); var client = lasting()) {
            fails(LostException.class, () -> client.withLock(Suite.prefix(), ADVISORY, lock -> client.once(job, run -> {
                client.closing.close(HOUR);
                lossOf(lock);
            })));
            check(other.once(job, run -> { }), "the job counts as done");
        }
    }

    void nothingIsFreedUntilABlockThatOutlastsClosingEnds() throws Exception {
        try (var other = client()) {
            for (var form : Form.values()) {
                var client = lasting();
                var plain = client.lock(Suite.prefix(), ADVISORY);
                var block = new Stubborn(client, form);
                client.closing.close(0);
                has(log.await("still running"), block.key);
                if (List.of(Form.STAGE, Form.FUTURE, Form.ASYNC_JOB, Form.ASYNC_LEADER).contains(form)) {
                    until(block.call::isDone);
                }
                fails(LostException.class, plain::close);
                check(!block.hold.isValid() && other.isLocked(block.key) && other.isLocked(plain.key()), form.name());
                block.end.complete(null);
                until(() -> !other.isLocked(block.key) && !other.isLocked(plain.key()));
            }
        }
    }

    void closingACandidateGivesUpOnItsWorkAndSparesOtherKeys() throws Exception {
        try (var other = client(); var client = lasting(); var plain = client.lock(Suite.prefix(), ADVISORY)) {
            for (var form : List.of(Form.LEADER, Form.ASYNC_LEADER)) {
                var block = new Stubborn(client, form);
                block.candidate.get().close(0);
                has(log.await("still running"), block.key);
                check(!block.hold.isValid() && other.isLocked(block.key) && plain.isValid(), form.name());
                block.end.complete(null);
                until(() -> !other.isLocked(block.key));
            }
        }
    }

    void aClosedCandidateDoesNotLeadPermanently() throws Exception {
        try (var other = client(); var client = Client.builder().ttl(Duration.ofSeconds(3)).logger(log).build()) {
            var block = new Stubborn(client, Form.LEADER);
            block.candidate.get().close(0);
            other.campaign(block.key, "successor");
        }
    }

    void aLeaderCanExitAlthoughAHookClosesIt() throws Exception {
        Suite.need("PALISADE_URL");
        Suite.launch("java", ExitingLeader.class);
    }

    void aRunThatClosingStopsUsesNoAttempt() throws Exception {
        var job = Job.of(Suite.prefix(), "v1").tries(2);
        for (int replica = 0; replica < 3; replica++) {
            try (var client = client()) {
                equal(fails(LostException.class, () -> client.once(job, run -> {
                    client.closing.close(HOUR);
                    throw lossOf(run);
                })).getSuppressed().length, 0);
            }
        }
    }

    void aJobThatReturnsBecauseItShouldStopIsNotDone() throws Exception {
        var job = Job.of(Suite.prefix(), "v1");
        try (var other = client(); var client = lasting()) {
            fails(LostException.class, () -> client.once(job, run -> {
                client.closing.close(HOUR);
                until(run::shouldStop);
            }));
            check(other.once(job.tries(1), run -> { }), "the job counts as done");
        }
    }

    void aJobThatSwallowsItsLeadersInterruptIsNotDone() throws Exception {
        var job = Job.of(Suite.prefix(), "v1");
        try (var other = client(); var client = lasting()) {
            client.lead(Suite.prefix(), "me", leadership -> client.once(job, run -> {
                closeAside(client);
                fails(InterruptedException.class, new Semaphore(0)::acquire);
            })).await();
            check(other.once(job.tries(1), run -> { }), "the job counts as done");
        }
    }

    void aJobCanLockWhileClosingButFailsWithItsNestedCalls() throws Exception {
        try (var other = client()) {
            for (String nested : List.of("nothing", "job", "feed", "campaign")) {
                var client = lasting();
                String key = Suite.prefix();
                var feed = client.watch(key);
                var call = new Aside<>(() -> client.once(Job.of(key, "v1"), run -> {
                    client.closing.close(HOUR);
                    equal(client.withLock(key + 1, ADVISORY, Lock::shouldStop), false);
                    switch (nested) {
                        case "job" -> fails(IllegalStateException.class,
                                () -> client.once(Job.of(key + 2, "v1"), inner -> { }));
                        case "feed" -> fails(IllegalStateException.class, feed::next);
                        case "campaign" -> fails(IllegalStateException.class, () -> client.campaign(key + 2, "me"));
                        default -> { }
                    }
                }));
                if (nested.equals("nothing")) {
                    call.get();
                } else {
                    call.fails(LostException.class);
                }
                equal(other.once(Job.of(key, "v1"), run -> { }), !nested.equals("nothing"));
            }
        }
    }

    void aBlockThatIsGrantedDuringACloseIsToldToStopOnlyAfterTheLastJob() throws Exception {
        try (var other = client(); var client = lasting()) {
            String key = Suite.prefix();
            var busy = other.lockAll(List.of(key + 2, key + 3), ADVISORY);
            var job = new Stubborn(client, Form.JOB);
            var set = new Aside<>(() -> client.lockAll(List.of(key + 1, key + 2), ADVISORY.confined()));
            var single = new Aside<>(() -> client.lock(key + 3, ADVISORY.quarantine()));
            until(() -> other.describe(key + 2).waiting() + other.describe(key + 3).waiting() == 2);
            closeAside(client);
            until(client.hub.closing::isSet);
            busy.close();
            try (var locks = set.get(); var lock = single.get()) {
                check(!locks.shouldStop() && !lock.shouldStop(), "a block that may be the job's is told to stop");
                job.end.complete(null);
                job.call.get();
                check(locks.shouldStop() && lock.shouldStop(), "a block is not told to stop");
            }
        }
    }

    void aBlockThatWaitsForANestedLockEndsAfterTheLastJobWithoutRepeatingIt() throws Exception {
        try (var other = client(); var client = lasting(); var busy = other.lock(Suite.prefix(), ADVISORY)) {
            var job = new Stubborn(client, Form.JOB);
            var block = new Aside<>(
                    () -> client.withLock(Suite.prefix(), ADVISORY, outer -> client.lock(busy.key(), ADVISORY)));
            until(() -> other.describe(busy.key()).waiting() == 1);
            var close = closeAside(client);
            until(client.hub.closing::isSet);
            client.lock(Suite.prefix(), ADVISORY).close();
            job.end.complete(null);
            job.call.get();
            block.fails(IllegalStateException.class);
            close.get();
        }
    }

    void aJobCallFromAPoolFailsInTimeForTheOuterJobToStop() throws Exception {
        var client = lasting();
        String key = Suite.prefix();
        fails(LostException.class, () -> client.once(Job.of(key, "v1"), run -> {
            client.closing.close(2 * Clock.SECOND);
            new Aside<>(() -> client.once(Job.of(key + 2, "v1"), inner -> { })).fails(IllegalStateException.class);
            equal(client.hub.get(client.hub.closed::isSet), false);
        }));
    }

    void onlyABlockThatTheLeadersInterruptEndsKeepsItsQuarantine() throws Exception {
        try (var other = client()) {
            for (boolean isHandle : List.of(false, true)) {
                for (String reaction : List.of("throws", "catches", "ignores")) {
                    var client = lasting();
                    String key = Suite.prefix();
                    client.lock(key + "plain", ADVISORY);
                    client.register(key + "entry", "me");
                    var begun = new CompletableFuture<Void>();
                    Block<Void, Exception> block = lock -> {
                        begun.complete(null);
                        awaitInterrupt(reaction);
                        return null;
                    };
                    client.lead(key + "leader", "me", leadership -> {
                        if (isHandle) {
                            try (var lock = client.lock(key, ADVISORY.quarantine())) {
                                block.apply(lock);
                            }
                        } else {
                            client.withLock(key, ADVISORY.quarantine(), block);
                        }
                        client.get(key); // Throws if the interrupt is still pending.
                    });
                    begun.get();
                    client.closing.close(HOUR);
                    until(() -> !other.isLocked(key + "plain") && other.get(key + "entry").isEmpty());
                    equal(other.isLocked(key), reaction.equals("throws"));
                    if (reaction.equals("throws")) {
                        has(log.await("quarantine"), key);
                    }
                }
            }
        }
    }

    private static void awaitInterrupt(String reaction) throws InterruptedException {
        while (!Thread.currentThread().isInterrupted()) {
            LockSupport.park();
        }
        if (!reaction.equals("ignores") && Thread.interrupted() && reaction.equals("throws")) {
            throw new InterruptedException();
        }
    }
}
