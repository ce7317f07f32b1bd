package palisade;

import static palisade.Suite.check;
import static palisade.Suite.client;
import static palisade.Suite.equal;
import static palisade.Suite.fails;
import static palisade.Suite.has;
import static palisade.Suite.lose;
import static palisade.Suite.until;

import java.time.Duration;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.FutureTask;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.Function;
import java.util.stream.Stream;
import palisade.Suite.Aside;

/** A grant lasts as long as the work that the client runs under it. */
final class WorkTests {
    private static final LockOptions REENTRANT = LockOptions.advisory().reentrant();

    private final String key = Suite.prefix() + "k";

    private <R> R wrapped(Client client, Function<Grant, R> body) throws InterruptedException {
        return client.locked((String id) -> id, id -> REENTRANT, (id, lock) -> body.apply(lock)).call(key);
    }

    void aFutureTakesTheLockFromItsThreadAndOutlastsACancel() throws Exception {
        try (var client = client()) {
            var work = new CompletableFuture<String>();
            wrapped(client, lock -> work).cancel(true);
            check(!client.holds(key) && client.tryLock(key, REENTRANT).isEmpty(), "the thread is a stranger now");
            work.complete("done");
            var lost = wrapped(client, lock -> work.thenRun(() -> lose(lock)));
            equal(fails(ExecutionException.class, lost::get).getCause().getClass(), LostException.class);
        }
    }

    void aWrapperWaitsForOtherKindsOfFuture() throws Exception {
        var task = new FutureTask<>(() -> "done");
        var stage = new CompletableFuture<String>();
        try (var client = client()) {
            for (var work : Map.<Object, Runnable>of(task, task, stage.minimalCompletionStage(),
                    () -> stage.complete("done")).entrySet()) {
                var begun = new CompletableFuture<Grant>();
                var call = new Aside<>(() -> wrapped(client, lock -> {
                    begun.complete(lock);
                    return work.getKey();
                }));
                var lock = begun.get();
                check(client.tryLock(key, REENTRANT).isEmpty() && lock.isValid(), "the work has the lock");
                work.getValue().run();
                check(call.get() == work.getKey() && !lock.isValid(), "the caller gets its own future");
            }
        }
    }

    void anInterruptOrALossEndsTheWaitForAFutureButNotItsWork() throws Exception {
        try (var client = client()) {
            var task = new FutureTask<>(() -> "done");
            fails(InterruptedException.class, () -> wrapped(client, lock -> {
                Thread.currentThread().interrupt();
                return task;
            }));
            check(client.tryLock(key, REENTRANT).isEmpty(), "the work has the lock");
            task.run();
            var next = new FutureTask<>(() -> "done");
            fails(LostException.class, () -> wrapped(client, lock -> {
                lose(lock);
                return next;
            }));
            next.run();
        }
    }

    void aTermLastsUntilItsFutureEndsOrTheLeadershipIsLost() throws Exception {
        try (var client = client()) {
            var terms = new LinkedBlockingQueue<Leadership>();
            var work = new CompletableFuture<Void>();
            var candidate = client.leadAsync(key, "me", leadership -> {
                terms.add(leadership);
                return work.copy();
            });
            lose(terms.take());
            terms.take().proclaim("still me");
            var failure = new Exception("of the work");
            work.completeExceptionally(failure);
            equal(fails(ExecutionException.class, candidate::await).getCause(), failure);
            check(terms.isEmpty() && !client.isLocked(key), "it has resigned and stopped");
        }
    }

    void aLeaderWhoseFutureIsDiscardedGetsAWarning() throws Exception {
        Suite.need("PALISADE_URL");
        var log = new Log();
        try (var client = Client.builder().logger(log).build()) {
            client.lead(key, "me", leadership -> {
                new CompletableFuture<>().thenRun(() -> { });
            });
            has(log.await("return that future"), key);
        }
    }

    void aRunThatIsInterruptedOrCanceledIndirectlyUsesNoAttempt() throws Exception {
        try (var client = client()) {
            var job = Job.of(key, "v1").tries(2);
            for (int round = 0; round < 2; round++) {
                fails(IllegalStateException.class, () -> client.once(job, run -> {
                    throw new IllegalStateException(new InterruptedException());
                }));
                var work = new CompletableFuture<Void>();
                var ran = client.onceAsync(job, run -> work);
                work.cancel(true);
                fails(ExecutionException.class, ran::get);
            }
            check(client.once(job, run -> { }), "the slot can still run");
        }
    }

    void aWrapperRejectsAKeyThatDiffersBetweenProcesses() throws Exception {
        try (var client = client()) {
            var wrapped = client.locked((Object id) -> key + id, id -> REENTRANT, (id, lock) -> id);
            has(fails(IllegalArgumentException.class, () -> wrapped.call(new Object())), "between processes");
            equal(wrapped.call("ann@cafe"), "ann@cafe");
        }
    }

    void aLeaderThatClosesItsClientLeadsUntilItReturns() throws Exception {
        try (var other = client()) {
            var client = Client.builder().ttl(Duration.ofHours(1)).build();
            // Enough to reach another shard, if the cluster has one.
            var keys = Stream.concat(Stream.of(key + "/entry"), Stream.generate(Suite::prefix).limit(8)).toList();
            for (String registered : keys) {
                client.register(registered, "me");
            }
            var checked = new AtomicBoolean();
            client.lead(key, "me", leadership -> {
                client.close();
                Thread.interrupted();
                check(other.isLocked(key), "the work still leads");
                for (String held : keys) {
                    check(other.get(held).isPresent(), "the work may rely on any key");
                }
                checked.set(true);
            }).await();
            check(checked.get(), "a key was released while the work ran");
            for (String registered : keys) {
                until(() -> other.get(registered).isEmpty());
            }
            until(() -> !other.isLocked(key));
        }
    }

    void aCandidateOutlastsAWrappedOutageAndAnErrorAfterALoss() throws Exception {
        try (var client = client()) {
            var terms = new AtomicInteger();
            var candidate = client.lead(key, "me", leadership -> {
                if (terms.incrementAndGet() == 1) {
                    throw new ExecutionException(new UnavailableException("test"));
                } else if (terms.get() == 2) {
                    lose(leadership);
                }
                throw new AssertionError("term " + terms);
            });
            has(fails(ExecutionException.class, candidate::await).getCause(), "term 3");
        }
    }

    void anotherLeaseThatRunsOutIsAnOutageOnlyForTheTermAtThatTime() throws Exception {
        try (var client = client(); var other = client()) {
            var inner = other.lock(key + "/lock", REENTRANT);
            var terms = new AtomicInteger();
            var candidate = client.lead(key, "me", leadership -> {
                check(terms.incrementAndGet() <= 2, "an old loss is no outage");
                inner.hub.run(() -> inner.claim.session.end(new Failure(Failure.Kind.LAPSED, "test")));
                inner.check();
            });
            equal(fails(ExecutionException.class, candidate::await).getCause().getClass(), LostException.class);
            equal(terms.get(), 2);
        }
    }
}
