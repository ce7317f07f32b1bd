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
import java.util.Set;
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

    private enum Form {
        CALLBACK, STAGE, FUTURE, HANDLE, SET, QUARANTINE, VIEW, JOB, ASYNC_JOB, LEADER, ASYNC_LEADER
    }

    private static final Set<Form> LEADERS = EnumSet.of(Form.LEADER, Form.ASYNC_LEADER);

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
                case HANDLE, QUARANTINE -> {
                    var options = form == Form.HANDLE ? ADVISORY : ADVISORY.quarantine();
                    try (var lock = client.lock(key, options)) {
                        work.apply(lock).join();
                    }
                }
                case SET -> {
                    try (var locks = client.lockAll(List.of(key, key + 2), ADVISORY)) {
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
            var candidate = client.lead(Suite.prefix(), "me", leadership -> {
                System.exit(isHooked.get());
            });
            Runtime.getRuntime().addShutdownHook(new Thread(() -> {
                candidate.close(Clock.MILLISECOND);
                client.closing.close(HOUR); // This work has had its time.
            }));
            isHooked.complete(0);
            candidate.await();
        }
    }

    private Client.Builder lasting() {
        return Client.builder().ttl(Duration.ofHours(1)).closeGrace(Duration.ofHours(1)).logger(log);
    }

    private Client withoutGrace() {
        return lasting().closeGrace(Duration.ZERO).build();
    }

    private static Aside<?> closeAside(Client client) {
        return new Aside<>(Executors.callable(() -> client.closing.close(HOUR)));
    }

    void everyFormOfBlockCanFinishWhileItsClientCloses() throws Exception {
        try (var other = client()) {
            for (var form : Form.values()) {
                var client = lasting().build();
                var feed = client.watch(Suite.prefix());
                var block = new Stubborn(client, form);
                var closes = List.of(closeAside(client), closeAside(client));
                until(client.hub.closing::isSet);
                client.set(block.key + "checkpoint", "written");
                equal(block.hold.shouldStop(), LEADERS.contains(form));
                check(closes.stream().noneMatch(Aside::isDone), form + " was not awaited");
                block.end.complete(null);
                block.call.get();
                fails(IllegalStateException.class, () -> until(() -> feed.next() == null));
                for (var close : closes) {
                    close.get();
                }
                check(!other.isLocked(block.key), form + " has left its key held");
            }
        }
    }

    void workThatReturnsAfterTheSignalHasNotSucceeded() throws Exception {
        try (var other = client()) {
            for (var form : EnumSet.complementOf(EnumSet.copyOf(LEADERS))) {
                var client = withoutGrace();
                var block = new Stubborn(client, form);
                var close = closeAside(client);
                has(lossOf(block.hold), "closing");
                fails(LostException.class, block.hold::check);
                if (block.hold instanceof Grant grant) {
                    grant.set(block.key + "checkpoint", "written");
                }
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

    void theGraceEndsAlthoughABlockIsOpen() throws Exception {
        var client = lasting().closeGrace(Duration.ofMillis(1)).build();
        var block = new Stubborn(client, Form.HANDLE);
        var close = closeAside(client);
        lossOf(block.hold);
        block.end.complete(null);
        block.call.fails(LostException.class);
        close.get();
    }

    void nothingIsFreedUntilABlockThatOutlastsClosingEnds() throws Exception {
        try (var other = client()) {
            for (var form : Form.values()) {
                var client = withoutGrace();
                var entry = client.register(Suite.prefix(), "me");
                var block = new Stubborn(client, form);
                client.closing.close(0);
                has(log.await("still running"), block.key);
                if (List.of(Form.STAGE, Form.FUTURE, Form.ASYNC_JOB, Form.ASYNC_LEADER).contains(form)) {
                    until(block.call::isDone);
                }
                check(!block.hold.isValid() && other.isLocked(block.key), form.name());
                check(other.get(entry.key()).isPresent(), form.name());
                block.end.complete(null);
                until(() -> !other.isLocked(block.key) && other.get(entry.key()).isEmpty());
            }
        }
    }

    void aLostLockDelaysACloseOnlyWithACallbackOrQuarantine() throws Exception {
        for (var form : List.of(Form.HANDLE, Form.VIEW, Form.CALLBACK, Form.QUARANTINE)) {
            var client = lasting().build();
            var block = new Stubborn(client, form);
            Suite.lose((Grant) block.hold);
            var close = closeAside(client);
            until(client.hub.closing::isSet);
            equal(client.hub.get(client.hub.closed::isSet), form == Form.HANDLE || form == Form.VIEW);
            block.end.complete(null);
            close.get();
        }
    }

    void aCloseNeitherAwaitsNorFreesTheLocksOfItsOwnThread() throws Exception {
        try (var other = client()) {
            var client = lasting().build();
            try (var lock = client.lock(Suite.prefix(), ADVISORY)) {
                client.close();
                has(log.await("still holds"), lock.key());
                check(lock.isValid() && other.isLocked(lock.key()), "the lock has not had its grace");
            }
            until(client.proxies.stopped::isSet);
        }
    }

    void closingACandidateGivesUpOnItsWorkAndSparesOtherKeys() throws Exception {
        try (var other = client(); var client = lasting().build(); var plain = client.lock(Suite.prefix(), ADVISORY)) {
            for (var form : LEADERS) {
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
            other.campaign(block.key, "successor").close();
        }
    }

    void aLeaderCanExitAlthoughAHookClosesIt() throws Exception {
        Suite.need("PALISADE_URL");
        Suite.launch(ExitingLeader.class);
    }

    void aJobThatClosesItsClientDoesNotWaitForALeaderAndIsDone() throws Exception {
        var job = Job.of(Suite.prefix(), "v1");
        var leads = new Semaphore(0);
        try (var other = client()) {
            var client = lasting().build();
            client.lead(Suite.prefix() + "/leader", "v", leadership -> {
                leads.release();
                new Semaphore(0).acquire();
            });
            leads.acquire();
            check(client.once(job, run -> {
                client.close();
            }), "the job has not run");
            check(!other.once(job, run -> { }), "the job has run again");
        }
    }

    void aJobThatFailsInTheGraceUsesAnAttempt() throws Exception {
        var job = Job.of(Suite.prefix(), "v1");
        try (var other = client(); var client = lasting().build()) {
            fails(ArithmeticException.class, () -> client.once(job, run -> {
                client.closing.close(HOUR);
                throw new ArithmeticException();
            }));
            fails(GivenUpException.class, () -> other.once(job.tries(1), run -> { }));
        }
    }

    void aJobThatSwallowsItsLeadersInterruptIsNotDone() throws Exception {
        var job = Job.of(Suite.prefix(), "v1");
        try (var other = client(); var client = withoutGrace()) {
            client.lead(Suite.prefix(), "me", leadership -> client.once(job, run -> {
                closeAside(client);
                fails(InterruptedException.class, new Semaphore(0)::acquire);
            })).await();
            check(other.once(job.tries(1), run -> { }), "the job counts as done");
        }
    }

    void onlyABlockThatTheLeadersInterruptEndsKeepsItsQuarantine() throws Exception {
        interruptLeaders(false);
        interruptLeaders(true);
    }

    private void interruptLeaders(boolean byClient) throws Exception {
        try (var other = client()) {
            for (boolean isHandle : List.of(false, true)) {
                for (String reaction : List.of("throws", "catches", "ignores")) {
                    var client = withoutGrace();
                    String key = Suite.prefix();
                    client.register(key + "entry", "me");
                    var begun = new CompletableFuture<Void>();
                    Block<Void, Exception> block = lock -> {
                        begun.complete(null);
                        awaitInterrupt(reaction);
                        return null;
                    };
                    var candidate = client.lead(key + "leader", "me", leadership -> {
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
                    if (!byClient) {
                        candidate.close();
                    }
                    client.closing.close(HOUR);
                    until(() -> other.get(key + "entry").isEmpty());
                    // A handle that is closed after the signal throws, which can hide an exception of the work.
                    boolean staysHeld = reaction.equals("throws") || (isHandle && byClient);
                    equal(other.isLocked(key), staysHeld);
                    if (staysHeld) {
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
