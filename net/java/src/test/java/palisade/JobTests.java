package palisade;

import static palisade.FakeProxy.GRANTED;
import static palisade.FakeProxy.problem;
import static palisade.Suite.check;
import static palisade.Suite.equal;
import static palisade.Suite.has;
import static palisade.Suite.until;

import java.io.IOException;
import java.time.Duration;
import java.time.ZoneOffset;
import java.util.Arrays;
import java.util.List;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeoutException;
import palisade.Suite.Aside;

/** How a job finds its slot, waits through outages, and ends. */
final class JobTests {
    private static final String SHARD = "/v1/keys/shard";
    private static final String SLOT = "/v1/jobs/slot";
    private static final List<String> STEPS = List.of(SHARD, SLOT, Request.OPEN, Request.ONCE);
    private static final String AWAY = problem(503, "unavailable", "");
    private static final String QUEUED = "202 {'state':'queued','ticket':1,'holder':{'session_id':'0-2','epoch':'1'}}";
    private static final String WARNING = "job `k` is waiting for the cluster";
    private static final Job NIGHTLY = Job.scheduled("k", "0 4 * * *", ZoneOffset.UTC);

    /** A client with little patience, and a proxy that grants the job. */
    private static final class Scene implements AutoCloseable {
        final FakeProxy proxy = new FakeProxy();
        final Log log = new Log();
        final Client client = proxy.builder().logger(log).build();

        Scene() throws IOException {
            client.proxies.routeTime = 10 * Clock.MILLISECOND;
            heal();
        }

        void heal() {
            proxy.script(SHARD, "200 {'shard':0,'shards':1}").script(SLOT, "200 {'slot':'s'}").unscript(Request.OPEN)
                    .script(Request.ONCE, GRANTED).script(Request.FINISH, "200 {}");
        }

        Aside<Boolean> start(Job job) {
            return new Aside<>(() -> client.once(job, run -> { }));
        }

        /** Returns when the cluster has queued the call behind a running job. */
        Aside<Boolean> queue(Job job) throws Exception {
            proxy.script(Request.ONCE, QUEUED, GRANTED).script(Request.WAIT, AWAY);
            // On a slow host, the first requests must not look like an outage.
            long routeTime = client.proxies.routeTime;
            client.proxies.routeTime = Request.ANSWER_TIME;
            var call = start(job);
            awaitRequest(Request.WAIT);
            client.hub.run(() -> client.proxies.routeTime = routeTime);
            return call;
        }

        void awaitRequest(String path) throws Exception {
            until(() -> !proxy.sent(path, "any").isEmpty());
        }

        void expectResult(long status, boolean isStopped) throws Exception {
            awaitRequest(Request.FINISH);
            equal(Set.copyOf(proxy.sent(Request.FINISH, "status")), Set.of(status));
            equal(Set.copyOf(proxy.sent(Request.FINISH, "stopped")), Set.of(isStopped));
        }

        /** Ends the lease in the client only, as an outage does. */
        void lapse() {
            client.hub.run(() -> client.sessions.valid().forEach(session -> session.end(Failure.LAPSED)));
        }

        void nameASlotThatSoonEnds() {
            proxy.script(SLOT, "200 {'slot':'s','next_in_ms':1500}");
        }

        @Override
        public void close() {
            client.close();
            proxy.close();
        }
    }

    /** Exits with status 0 in the middle of a job. */
    static final class Exiting {
        private Exiting() {
        }

        public static void main(String[] arguments) throws Exception {
            var client = Client.builder().ttl(Duration.ofSeconds(2)).build();
            client.once(Job.of(System.getProperty("key"), "v1"), run -> {
                System.exit(0);
            });
            throw new AssertionError("the job has not run");
        }
    }

    void aClaimNamesItsScheduleOnlyIfTheProxyHasNamedAZone() throws Exception {
        for (String zone : Arrays.asList(null, "Asia/Tokyo")) {
            try (var scene = new Scene()) {
                scene.proxy.script(SLOT, "200 {'slot':'s'" + (zone == null ? "" : ",'zone':'" + zone + "'") + "}")
                        .script(Request.ONCE, AWAY, "200 {'state':'given_up','ticket':1,'run':{'tries':1,'ago_ms':5}}",
                                GRANTED.replace("'ticket':1", "'ticket':2"));
                check(scene.start(NIGHTLY.retryAfter(Duration.ofMillis(1))).get(), "it runs");
                String schedule = zone == null ? null : "0 4 * * *";
                equal(scene.proxy.sent(Request.ONCE, "zone"), Arrays.asList(zone, zone, zone));
                equal(scene.proxy.sent(Request.ONCE, "schedule"), Arrays.asList(schedule, schedule, schedule));
            }
        }
    }

    void theNoticeOfASlotIsLoggedBeforeTheCallReturns() throws Exception {
        try (var scene = new Scene()) {
            scene.proxy.script(SLOT, "200 {'slot':'s','notice':'a late start'}")
                    .script(Request.ONCE, "200 {'state':'done','ticket':1,'run':{'tries':1}}");
            check(!scene.start(NIGHTLY).get(), "the slot is done");
            has(scene.log.lines.poll(), "a late start");
        }
    }

    void whatIsNotAnOutageFailsAJobWithoutAWait() throws Exception {
        for (String path : STEPS) {
            for (String cause : List.of("other_schedule", "slot_forgotten", "token")) {
                try (var scene = new Scene()) {
                    String members = ",'detail':'the reason','cause':'" + cause + "'";
                    scene.proxy.script(path, cause.equals("token") ? problem(401, "unauthenticated", members)
                            : problem(400, "bad_request", members));
                    var refused = scene.start(NIGHTLY).fails(RefusedException.class);
                    has(refused, "the reason");
                    equal(refused.causeCode(), cause);
                }
            }
        }
        try (var scene = new Scene()) {
            scene.proxy.script(SHARD, "404 <html>");
            has(scene.start(NIGHTLY).fails(UnavailableException.class), "no URL serves");
        }
    }

    void aJobOutlastsAnOutageAtAnyStepAndWarnsOnce() throws Exception {
        for (var job : List.of(NIGHTLY, Job.of("k", "day").timeout(Duration.ofDays(1_000_000)))) {
            for (String path : job == NIGHTLY ? STEPS : List.of(SHARD)) {
                var scene = new Scene();
                try (scene) {
                    scene.proxy.script(path, "502 <html>");
                    var call = scene.start(job);
                    until(() -> call.isDone() || scene.log.lines.stream().anyMatch(line -> line.contains(WARNING)));
                    scene.heal();
                    check(call.get(), "it runs");
                }
                equal(scene.log.lines.stream().filter(line -> line.contains(WARNING)).count(), 1L);
            }
        }
    }

    void everyRequestForASlotHasTheTimeOfTheCall() throws Exception {
        try (var scene = new Scene()) {
            scene.proxy.script(SLOT, problem(503, "unavailable", ",'retry_after_ms':1000"), "200 {'slot':'s'}");
            check(scene.start(NIGHTLY).get(), "it runs");
            var times = scene.proxy.sent(SLOT, "time");
            equal(times, List.of(times.get(0), times.get(0)));
        }
    }

    void aSlotThatIsNamedAfterTheNextIsDueDoesNotRun() throws Exception {
        try (var scene = new Scene()) {
            scene.proxy.script(SLOT, AWAY, "200 {'slot':'s','next_in_ms':1}");
            has(scene.start(NIGHTLY).fails(UnavailableException.class), "next slot");
            equal(scene.proxy.sent(Request.ONCE, "slot"), List.of());
        }
    }

    void theNextSlotEndsTheWaitForAnOutage() throws Exception {
        for (String path : List.of(Request.OPEN, Request.ONCE)) {
            try (var scene = new Scene()) {
                scene.nameASlotThatSoonEnds();
                scene.proxy.script(path, AWAY);
                has(scene.start(NIGHTLY).fails(UnavailableException.class), "next slot");
            }
        }
    }

    void theNextSlotEndsAWaitBehindARunningJobOnlyInAnOutage() throws Exception {
        for (boolean isOutage : List.of(false, true)) {
            try (var scene = new Scene()) {
                scene.nameASlotThatSoonEnds();
                var call = scene.queue(NIGHTLY);
                // When this later call has failed, the next slot of the first is due too.
                scene.proxy.script(Request.ONCE, AWAY);
                scene.start(Job.scheduled("other", "@daily", ZoneOffset.UTC)).fails(UnavailableException.class);
                if (isOutage) {
                    scene.proxy.script(Request.OPEN, AWAY);
                    scene.lapse();
                    has(call.fails(UnavailableException.class), "next slot");
                } else {
                    scene.proxy.script(Request.ONCE, GRANTED)
                            .script(Request.WAIT, "200 {'granted':[],'ask_again':[1]}");
                    check(call.get(), "it runs");
                }
            }
        }
    }

    void aJobOutlastsTheLossOfItsSessionInTheQueue() throws Exception {
        try (var scene = new Scene()) {
            var call = scene.queue(NIGHTLY);
            scene.proxy.script(Request.OPEN, AWAY);
            scene.lapse();
            scene.log.await(WARNING);
            scene.heal();
            check(call.get(), "it runs");
        }
    }

    void aWaitThatEndsInAnOutageIsNotBusy() throws Exception {
        try (var scene = new Scene()) {
            scene.proxy.script(Request.ONCE, QUEUED).script(Request.WAIT, problem(410, "session_ended", ""));
            scene.proxy.onOpen = () -> scene.proxy.onOpen = () -> scene.proxy.script(Request.OPEN, AWAY);
            scene.start(NIGHTLY.timeout(Duration.ofSeconds(1))).fails(UnavailableException.class);
        }
    }

    void aJobThatDoesNotWaitFailsInAnOutage() throws Exception {
        for (String path : STEPS) {
            try (var scene = new Scene()) {
                scene.proxy.script(path, AWAY);
                scene.start(NIGHTLY.timeout(Duration.ZERO)).fails(UnavailableException.class);
            }
        }
    }

    void anInterruptOrACloseEndsTheWaitForAnOutage() throws Exception {
        for (String path : STEPS) {
            try (var scene = new Scene()) {
                scene.client.proxies.routeTime = Request.ANSWER_TIME;
                scene.proxy.script(path, AWAY);
                var interrupted = scene.start(NIGHTLY);
                var closed = scene.start(NIGHTLY);
                scene.awaitRequest(path);
                interrupted.thread.interrupt();
                interrupted.fails(InterruptedException.class);
                scene.client.close();
                closed.fails(IllegalStateException.class);
            }
        }
    }

    void aGrantThatAnOutageMayHaveSwallowedIsRecordedAsStoppedAndThenReleased() throws Exception {
        try (var scene = new Scene()) {
            scene.proxy.script(Request.ONCE, AWAY);
            scene.start(NIGHTLY);
            scene.awaitRequest(Request.ONCE);
            scene.proxy.script(Request.OPEN, AWAY).script(Request.FINISH, AWAY);
            scene.lapse();
            until(() -> scene.proxy.sent(Request.FINISH, "holds").size() > 1);
            equal(scene.proxy.sent(Request.RELEASE, "ticket"), List.of());
            scene.proxy.script(Request.FINISH, problem(409, "ticket_mismatch", ""));
            scene.awaitRequest(Request.RELEASE);
            equal(Set.copyOf(scene.proxy.sent(Request.FINISH, "holds")), Set.of(1L));
            equal(Set.copyOf(scene.proxy.sent(Request.FINISH, "stopped")), Set.of(true));
        }
    }

    void anErrorIsAFailedAttempt() throws Exception {
        try (var scene = new Scene()) {
            new Aside<>(() -> scene.client.once(NIGHTLY, run -> {
                throw new StackOverflowError();
            })).fails(StackOverflowError.class);
            equal(scene.proxy.sent(Request.FINISH, "status"), List.of(1L));
        }
    }

    void aJobThatReturnsAfterAnInterruptIsNotDone() throws Exception {
        for (int tries : List.of(1, 2)) {
            try (var scene = new Scene()) {
                Suite.fails(InterruptedException.class,
                        () -> scene.client.once(NIGHTLY.tries(tries), run -> {
                            Thread.currentThread().interrupt();
                        }));
                check(!Thread.interrupted(), "the exception has left the interrupt status set");
                scene.expectResult(1, tries > 1);
            }
        }
    }

    void aJobThatCompletesAfterItsCallWasCanceledOrTimedOutIsNotDone() throws Exception {
        for (boolean cancels : List.of(true, false)) {
            try (var scene = new Scene()) {
                var work = new CompletableFuture<Void>();
                var call = scene.client.onceAsync(NIGHTLY, run -> work);
                call.whenComplete((ran, failure) -> work.complete(null));
                check(cancels ? call.cancel(true) : call.completeExceptionally(new TimeoutException()), "it has ended");
                scene.expectResult(1, cancels);
            }
        }
    }

    void aCancelAfterAJobHasReturnedLeavesItDone() throws Exception {
        try (var scene = new Scene()) {
            scene.proxy.script(Request.FINISH, AWAY);
            var call = scene.start(NIGHTLY);
            scene.awaitRequest(Request.FINISH);
            call.thread.interrupt();
            scene.heal();
            check(call.get(), "the job has not run");
            scene.expectResult(0, false);
        }
        try (var scene = new Scene()) {
            var work = new CompletableFuture<Void>();
            var call = scene.client.onceAsync(NIGHTLY, run -> work);
            work.complete(null);
            call.cancel(true);
            scene.expectResult(0, false);
        }
    }

    void aJobThatExitsWithZeroIsNotDone() throws Exception {
        try (var client = Suite.client()) {
            String key = Suite.prefix();
            Suite.launch(Exiting.class, "-Dkey=" + key);
            check(client.once(Job.of(key, "v1"), run -> { }), "the job counts as done");
        }
    }

    void aSlotThatTheClusterRefusesFailsTheCall() throws Exception {
        try (var client = Suite.client()) {
            for (String slot : List.of("", "daily", "${day}")) {
                var job = Job.of(Suite.prefix(), slot);
                var refusal = Suite.fails(RefusedException.class, () -> client.once(job, run -> { }));
                Suite.equal(refusal.code(), "bad_request");
                Suite.has(refusal, "slot");
            }
        }
    }
}
