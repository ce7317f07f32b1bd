package palisade;

import static palisade.Suite.check;
import static palisade.Suite.client;
import static palisade.Suite.equal;
import static palisade.Suite.fails;
import static palisade.Suite.has;
import static palisade.Suite.until;

import java.io.IOException;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Flow;
import java.util.concurrent.Future;
import java.util.concurrent.SubmissionPublisher;
import java.util.function.Function;
import java.util.function.Supplier;
import palisade.Suite.Aside;

/** Every call that runs work waits for a future that the work returns, and refuses a lazy result. */
final class FutureTests {
    private static final LockOptions ADVISORY = LockOptions.advisory();
    private static final Flow.Publisher<String> LAZY = subscriber -> { };

    /** Runs the work once, and throws its failure. */
    private interface Form {
        void run(Client client, String key, Supplier<Object> work) throws Exception;
    }

    private static final Form JOB = (client, key, work) -> client.once(Job.of(key, "v1"), run -> work.get());
    private static final Form TAKEOVER = (client, key, work) ->
            client.lock(key, LockOptions.resource(key).fenceAt((fence, cluster) -> work.get())).close();
    private static final Form LOCK = (client, key, work) -> {
        Object result = client.withLock(key, ADVISORY, lock -> work.get());
        while (result instanceof Future<?> future) {
            result = (future instanceof CompletableFuture<?> stage ? stage.toCompletableFuture() : future).get();
        }
    };
    private static final Form LEADER = (client, key, work) -> client.lead(key, "me", term -> work.get()).await();

    /** Each presents a future in another way. */
    private static final List<Function<CompletableFuture<Object>, Object>> KINDS = List.of(
            future -> future, CompletableFuture::minimalCompletionStage, CompletableFuture::completedFuture,
            future -> new Aside<>(future::get));

    private static boolean isCausedBy(Throwable thrown, Object cause) {
        return Failure.chainOf(thrown).anyMatch(link -> link == cause || link.getClass() == cause);
    }

    /** Returns when the work has returned its result, and the call waits. */
    private static Aside<Void> begin(Form form, Client client, String key, Object result) throws Exception {
        var begun = new CompletableFuture<Thread>();
        var call = new Aside<Void>(() -> {
            form.run(client, key, () -> {
                begun.complete(Thread.currentThread());
                return result;
            });
            return null;
        });
        var thread = begun.get();
        until(() -> call.isDone() || thread.getState() == Thread.State.WAITING);
        check(client.isLocked(key) && !call.isDone(), "the call has not waited");
        return call;
    }

    void theFailureOfAFutureIsTheFailureOfItsWork() throws Exception {
        try (var client = client()) {
            for (var form : List.of(JOB, TAKEOVER, LOCK, LEADER)) {
                for (var kind : KINDS) {
                    String key = Suite.prefix();
                    var future = new CompletableFuture<>();
                    var call = begin(form, client, key, kind.apply(future));
                    var failure = new IOException("the upload failed");
                    future.completeExceptionally(failure);
                    check(isCausedBy(call.fails(Exception.class), failure), "the failure is lost");
                    until(() -> !client.isLocked(key));
                    if (form == JOB) {
                        equal(client.runs(key).getFirst().state(), "failed");
                    }
                }
            }
        }
    }

    void aJobIsDoneOnceItsFutureHasSucceeded() throws Exception {
        try (var client = client()) {
            for (var kind : KINDS) {
                String key = Suite.prefix();
                var future = new CompletableFuture<>();
                var call = begin(JOB, client, key, kind.apply(future));
                future.complete("uploaded");
                call.get();
                equal(client.runs(key).getFirst().state(), "done");
            }
        }
    }

    void aLazyResultIsRefused() throws Exception {
        try (var client = client(); var publisher = new SubmissionPublisher<String>() { }) {
            for (var form : List.of(JOB, TAKEOVER, LOCK, LEADER)) {
                for (var result : List.of(LAZY, publisher, CompletableFuture.completedFuture(LAZY))) {
                    String key = Suite.prefix();
                    var thrown = fails(Exception.class, () -> form.run(client, key, () -> result));
                    check(isCausedBy(thrown, IllegalArgumentException.class), thrown.toString());
                    until(() -> !client.isLocked(key));
                    if (form == JOB) {
                        equal(client.runs(key).getFirst().state(), "failed");
                    }
                }
            }
        }
    }

    void aLossOrACloseEndsTheWaitForAFuture() throws Exception {
        for (var form : List.of(JOB, TAKEOVER, LOCK)) {
            for (boolean closes : List.of(false, true)) {
                try (var other = client(); var client = Client.builder().closeGrace(Duration.ZERO).build()) {
                    String key = Suite.prefix();
                    var future = new CompletableFuture<>();
                    var call = begin(form, client, key, future);
                    if (closes) {
                        client.closing.close(0);
                    } else {
                        Revocation.revoke(other, key);
                    }
                    check(isCausedBy(call.fails(Exception.class), LostException.class), "it is not a loss");
                    check(!closes || form == TAKEOVER || other.isLocked(key), "the close has freed a key in use");
                    future.complete("late");
                }
            }
        }
    }

    void anInterruptedJobKeepsItsKeyUntilItsFutureEndsAndIsNotDone() throws Exception {
        try (var client = client()) {
            String key = Suite.prefix();
            var future = new CompletableFuture<>();
            var call = begin(JOB, client, key, future);
            call.thread.interrupt();
            call.fails(InterruptedException.class);
            check(client.isLocked(key), "the work has the key");
            future.complete("late");
            check(client.once(Job.of(key, "v1").tries(1), run -> { }), "the run has used an attempt");
        }
    }

    void aClosedCandidateTellsTheListenersOfAFuture() throws Exception {
        try (var client = client()) {
            var term = new CompletableFuture<Leadership>();
            var future = new CompletableFuture<>();
            var candidate = client.lead(Suite.prefix(), "me", leadership -> {
                leadership.onLost(future::complete);
                term.complete(leadership);
                return future;
            });
            term.get();
            candidate.close();
            has(future.get(), "candidate is closing");
        }
    }

    void aPlaceLastsUntilItsFutureEndsOrItsStopTimeout() throws Exception {
        Suite.need("PALISADE_URL");
        for (String end : List.of("upload failed", "would run only after", "")) {
            var log = new Log();
            try (var client = Client.builder().logger(log).build()) {
                String key = Suite.prefix();
                var future = new CompletableFuture<>();
                var call = begin((unused, pool, work) -> client.share(pool, 1, ADVISORY.stopTimeout(Duration.ZERO),
                        place -> work.get()), client, key, future);
                if (end.equals("upload failed")) {
                    future.completeExceptionally(new IOException(end));
                } else if (!end.isEmpty()) {
                    future.complete(LAZY);
                }
                if (!end.isEmpty()) {
                    has(log.await(end), "the work for place 0");
                }
                call.thread.interrupt();
                call.fails(InterruptedException.class);
            }
        }
    }
}
