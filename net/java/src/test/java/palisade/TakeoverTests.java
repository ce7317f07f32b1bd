package palisade;

import static palisade.Suite.check;
import static palisade.Suite.client;
import static palisade.Suite.equal;
import static palisade.Suite.fails;
import static palisade.Suite.has;
import static palisade.Suite.lose;

import java.io.IOException;
import java.sql.SQLException;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.Consumer;
import palisade.Suite.Aside;

/** A grant takes over before its work runs, and is released if it cannot. */
final class TakeoverTests {
    private static final LockOptions FENCED = LockOptions.resourceOf(key -> key);

    private final String key = Suite.prefix() + "k";
    private final List<String> calls = new CopyOnWriteArrayList<>();
    private final FenceAt recorded = FenceAt.of((fence, cluster) -> calls.add(fence + " " + cluster));

    /** One way to get a grant and to work under it. */
    private interface Form {
        void run(Client client, String key, FenceAt fenceAt, Consumer<Grant> work) throws Exception;
    }

    private static Form locking(LockOptions options) {
        return (client, key, fenceAt, work) -> client.withLock(key, options.fenceAt(fenceAt), lock -> {
            work.accept(lock);
            return null;
        });
    }

    /** Each job has only one attempt, which a failed takeover must not use. */
    private static List<Form> forms() {
        return List.of(locking(FENCED), locking(FENCED.shared()), locking(FENCED.poolOf(1)),
                locking(FENCED.quarantine()), locking(LockOptions.advisory()), (client, key, fenceAt, work) -> {
                    try (var locks = client.lockAll(List.of(key), FENCED.fenceAt(fenceAt))) {
                        work.accept(locks.get(key));
                    }
                }, (client, key, fenceAt, work) -> {
                    var view = client.lockView(key, FENCED.fenceAt(fenceAt));
                    view.lockInterruptibly();
                    work.accept(view.grant());
                    view.unlock();
                }, (client, key, fenceAt, work) -> {
                    try (var leadership = client.campaign(key, "me", null, null, fenceAt)) {
                        work.accept(leadership);
                    }
                }, (client, key, fenceAt, work) ->
                        client.once(Job.of(key, "first").fenceAt(fenceAt).tries(1), work::accept),
                (client, key, fenceAt, work) -> client.onceAsync(Job.of(key, "first").fenceAt(fenceAt).tries(1),
                        run -> CompletableFuture.completedFuture(run).thenAccept(work)).get());
    }

    /** Checks that a form runs no work, and that another client then takes over and works. */
    private <E extends Exception> void failsInEveryForm(Class<E> type, Consumer<E> inspect, Suite.Action takeover)
            throws Exception {
        try (var client = client(); var other = client()) {
            for (var form : forms()) {
                String own = Suite.prefix() + "k";
                calls.clear();
                inspect.accept(fails(type, () -> form.run(client, own,
                        FenceAt.of((fence, cluster) -> {
                            takeover.run();
                        }), grant -> calls.add("work"))));
                equal(calls, List.of());
                check(!client.holds(own) && !Thread.interrupted(), "nothing is left behind");
                var grant = new CompletableFuture<Grant>();
                form.run(other, own, recorded, granted -> {
                    equal(calls, List.of(granted.fence() + " " + granted.cluster()));
                    grant.complete(granted);
                });
                check(grant.getNow(null).cluster().matches("[0-9a-f]{16}"), "the grant names its cluster");
            }
        }
    }

    void aFailureReleasesTheKeyAndRunsNoWork() throws Exception {
        var cause = new IOException("it is down");
        failsInEveryForm(TakeoverException.class, thrown -> {
            equal(thrown.getCause(), cause);
            has(thrown.getMessage(), "it is down");
        }, () -> {
            throw cause;
        });
    }

    void anInterruptReleasesTheKeyHoweverItIsReported() throws Exception {
        failsInEveryForm(InterruptedException.class, thrown -> { }, () -> Thread.currentThread().interrupt());
        failsInEveryForm(InterruptedException.class, thrown -> { }, () -> {
            throw new InterruptedException();
        });
        failsInEveryForm(InterruptedException.class, thrown -> { }, () -> {
            Thread.currentThread().interrupt();
            throw new SQLException("interrupted");
        });
    }

    void aLossDuringTheTakeoverIsReportedAsALoss() throws Exception {
        try (var client = client()) {
            var witness = client.lock(key + "/witness", FENCED);
            fails(LostException.class, () -> client.lock(key, FENCED.fenceAt((fence, cluster) -> {
                lose(witness);
            })));
        }
    }

    void aSetTakesOverInTheOrderOfItsKeysAndReleasesAllAfterAFailure() throws Exception {
        try (var client = client()) {
            var keys = List.of(key + "b", key + "c", key + "a");
            fails(TakeoverException.class, () -> client.lockAll(keys, FENCED.fenceAt((fence, cluster) ->
                    Integer.parseInt(fence.startsWith(key + "b") ? "none" : "1"))));
            try (var locks = client.lockAll(keys, FENCED.fenceAt(recorded))) {
                equal(calls,
                        keys.stream().sorted().map(locks::get).map(it -> it.fence() + " " + it.cluster()).toList());
            }
        }
    }

    void aReentryTakesOverOnlyAtNewResourcesAndItsFailureKeepsTheOuterLock() throws Exception {
        var database = new FakeDatabase("PostgreSQL");
        var options = FENCED.reentrant();
        try (var client = client(); var outer = client.lock(key, options.fenceAt(database.connection))) {
            database.isAutomatic = false;
            client.lock(key, options.fenceAt(database.connection).fenceAt(recorded)).close();
            client.lock(key, options.fenceAt(recorded)).close();
            equal(List.of(database.calls.size(), calls.size()), List.of(1, 1));
            database.failure = new SQLException("no");
            fails(TakeoverException.class, () -> client.lock(key, options.fenceAt(database.pool)));
            outer.check();
        }
    }

    void eachDatabaseGetsItsStatementAndABorrowedConnectionIsRestored() throws Exception {
        String mysql = "CALL palisade_take_over('%s %s')";
        try (var client = client()) {
            for (var kind : Map.of("PostgreSQL", "CALL palisade_take_over('%s', '%s')", "MySQL", mysql,
                    "MariaDB", mysql, "SQLite", "INSERT INTO palisade_take_over VALUES ('%s', '%s')").entrySet()) {
                var database = new FakeDatabase(kind.getKey());
                database.isAutomatic = false;
                try (var lock = client.lock(key, FENCED.fenceAt(database.pool))) {
                    equal(database.calls, List.of(kind.getValue().formatted(lock.fence(), lock.cluster()), "close"));
                }
                database.failure = new SQLException("superseded", "PF412");
                equal(fails(TakeoverException.class, () -> client.lock(key, FENCED.fenceAt(database.pool))).getCause(),
                        database.failure);
                equal(List.of(database.isAutomatic, database.calls.get(3)), List.of(false, "close"));
            }
            has(fails(TakeoverException.class, () -> client.lock(key, FENCED.fenceAt(new FakeDatabase("H2").pool))),
                    "`H2` is not PostgreSQL");
        }
    }

    void theCallersConnectionIsNeitherCommittedNorClosed() throws Exception {
        var database = new FakeDatabase("SQLite");
        try (var client = client()) {
            client.lock(key, FENCED.fenceAt(database.connection)).close();
            database.isAutomatic = false;
            has(fails(TakeoverException.class, () -> client.lock(key, FENCED.fenceAt(database.connection))),
                    "not in autocommit mode");
            equal(List.of(database.isAutomatic, database.calls.size()), List.of(false, 1));
        }
    }

    void onlyAnOutageOrANewerHolderMayPass() throws Exception {
        var database = new FakeDatabase("PostgreSQL");
        var wrapped = FenceAt.of((fence, cluster) -> {
            throw new IllegalStateException(database.failure);
        });
        try (var client = client()) {
            for (var state : Map.of("PF412", "+++", "55P03", "+++", "08006", "+-+", "PF409", "---", "42883", "---")
                    .entrySet()) {
                database.failure = new SQLException(state.getKey().replace("PF412", "superseded"), state.getKey());
                String outcomes = "";
                for (var at : List.of(FenceAt.of(database.pool), FenceAt.of(database.connection), wrapped)) {
                    var thrown = fails(TakeoverException.class, () -> client.lock(key, FENCED.fenceAt(at)));
                    outcomes += thrown.mayRecover ? "+" : "-";
                }
                equal(outcomes, state.getValue());
            }
        }
    }

    void aCandidateOutlastsAnOutageButNotARefusal() throws Exception {
        var attempts = new AtomicInteger();
        var flaky = FenceAt.of((fence, cluster) -> {
            calls.add("takeover");
            switch (attempts.incrementAndGet()) {
                case 1 -> throw new SQLException("it is down", "08001");
                case 2 -> { }
                default -> throw new SQLException("another cluster", "PF409");
            }
        });
        try (var client = client()) {
            var candidate = client.lead(key, "me", flaky, leadership -> calls.add("work"));
            has(fails(ExecutionException.class, candidate::await).getCause(), "another cluster");
            equal(calls, List.of("takeover", "takeover", "work", "takeover"));
            client.campaign(key, "successor", Duration.ZERO).close();
        }
    }

    void closingACandidateInterruptsItsTakeover() throws Exception {
        var begun = new CountDownLatch(1);
        try (var client = client()) {
            var candidate = client.lead(key, "me", null, FenceAt.of((fence, cluster) -> {
                begun.countDown();
                Thread.sleep(Long.MAX_VALUE);
            }), leadership -> CompletableFuture.completedFuture(calls.add("work")), null, null);
            begun.await();
            candidate.close();
            candidate.await();
            equal(calls, List.of());
            client.campaign(key, "successor").close();
        }
    }

    void theClientWorksDuringATakeover() throws Exception {
        try (var client = client()) {
            client.lock(key, FENCED.fenceAt((fence, cluster) -> {
                check(new Aside<>(() -> client.isLocked(key)).get(), "the key is held");
            })).close();
        }
    }

    /** Prints the failure of a takeover. */
    static final class Program {
        public static void main(String[] arguments) throws Exception {
            try (var client = Client.create()) {
                var job = Job.of(Suite.prefix(), "first").fenceAt((fence, cluster) -> Integer.parseInt("none"));
                client.lock(Suite.prefix(), LockOptions.advisory().fenceAt((fence, cluster) -> { })).close();
                System.out.println(fails(TakeoverException.class, () -> client.once(job, run -> { })));
            }
        }
    }

    void aRuntimeWithoutJdbcCanTakeOver() throws Exception {
        Suite.need("PALISADE_URL");
        has(Suite.launch(Program.class, "--limit-modules=java.base"), "cannot take over with the fence");
    }
}
