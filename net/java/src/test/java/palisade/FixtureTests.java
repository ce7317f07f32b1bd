package palisade;

import static palisade.Suite.check;
import static palisade.Suite.client;
import static palisade.Suite.equal;
import static palisade.Suite.fails;
import static palisade.Suite.has;

import java.nio.file.Files;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import palisade.Suite.Aside;

/** What {@link TestCluster} offers to the tests of applications. */
final class FixtureTests {
    private static final LockOptions ADVISORY = LockOptions.advisory();

    private final String key = Suite.prefix();

    private static TestCluster attached() {
        Suite.need("PALISADE_URL");
        return TestCluster.attach(System.getenv("PALISADE_URL"));
    }

    void revokeTakesEveryKindOfKeyFromAnyClientOfTheProcess() throws Exception {
        try (var cluster = attached(); var client = Client.builder().ttl(Duration.ofHours(1)).build()) {
            for (var options : List.of(ADVISORY.shared(), ADVISORY.poolOf(2))) {
                String name = Suite.prefix();
                var locks = List.of(client.lock(name, options), client.lock(name, options));
                cluster.revoke(name);
                check(locks.stream().noneMatch(Lock::isValid), "a holder is left");
            }
            var leadership = client.campaign(key + "election", "me");
            cluster.revoke(leadership.key());
            fails(LostException.class, leadership::check);
            fails(LostException.class, () -> client.once(Job.of(key + "job", "v1"), run -> {
                cluster.revoke(run.key());
            }));

            var lock = client.lock(key, ADVISORY);
            var successor = new Aside<>(() -> client.lock(key, ADVISORY));
            Suite.until(() -> client.describe(key).waiting() == 1);
            cluster.revoke(key);
            check(!lock.isValid(), "the holder was not told");
            successor.get().close();
            has(fails(IllegalStateException.class, () -> cluster.revoke(key)), "nobody holds");
        }
    }

    void anAttachedClusterOutlastsItsFixtureWhichFreesForgottenLocks() throws Exception {
        try (var other = Suite.client()) {
            try (var cluster = attached()) {
                var open = cluster.builder().closeGrace(Duration.ofHours(1)).build();
                new Aside<>(() -> open.lock(key + 1, ADVISORY)).get();
                open.set(key, "kept");
                try (var closed = cluster.client()) {
                    closed.lock(key + 2, ADVISORY);
                }
            }
            check(!other.isLocked(key + 1) && !other.isLocked(key + 2), "a lock has outlasted the fixture");
            check(other.get(key).isPresent(), "the cluster was wiped");
        }
        fails(IllegalArgumentException.class, () -> TestCluster.attach(" "));
    }

    /** Creates a client before the first fixture of its process, as a static initializer does. */
    static final class EarlyClient {
        public static void main(String[] arguments) throws Exception {
            try (var real = new FakeProxy(); var early = real.builder().build(); var cluster = TestCluster.start();
                    var endpoints = new Client.Builder(Map.of("PALISADE_ENDPOINTS", real.url())).build();
                    var own = new Client.Builder(Map.of("PALISADE_URL", cluster.url())).build()) {
                for (var client : List.of(early, endpoints)) {
                    has(fails(IllegalStateException.class, () -> client.get("k")), "a TestCluster is running");
                }
                equal(real.sent("/v1/keys/shard", "key"), List.of());
                check(!own.isLocked("k"), "the environment names the fixture");
            }
        }
    }

    void aClientFromBeforeTheFirstFixtureIsRefused() throws Exception {
        Suite.need("PALISADE_BIN");
        Suite.launch(EarlyClient.class);
    }

    /** The JVM initializes this class at its first use, which is inside a test. */
    private static final class Application {
        static final Client CLIENT = Client.builder().url("127.0.0.1:1").build();
    }

    void aClientOfAStaticInitializerIsRefusedHoweverLateItsClassLoads() throws Exception {
        var cluster = attached();
        try (cluster; var client = Application.CLIENT) {
            has(fails(IllegalStateException.class, () -> client.set(key, "v")), "a TestCluster is running");
        }
    }

    void aClientOfTheRealClusterStartsNoCallWhileAFixtureRuns() throws Exception {
        Suite.need("PALISADE_BIN");
        try (var used = Suite.client()) {
            var held = used.lock(key, ADVISORY);
            try (var cluster = TestCluster.start(); var own = cluster.client(); var unused = Client.create();
                    var explicit = Client.builder().url(System.getenv("PALISADE_URL")).build();
                    var mixed = Client.builder().url(cluster.url() + "," + System.getenv("PALISADE_URL")).build();
                    var fake = new FakeProxy().script(Request.ACQUIRE, FakeProxy.GRANTED);
                    var chosen = fake.builder().build()) {
                for (var client : List.of(used, unused, explicit, mixed)) {
                    for (var call : List.<Suite.Action>of(() -> client.lock(key + 1, ADVISORY),
                            () -> client.lockAll(List.of(key + 1), ADVISORY), () -> client.campaign(key + 1, "me"),
                            () -> client.lead(key + 1, "me", term -> { }), () -> client.register(key + 1, "me"),
                            () -> client.share(key + 1, 1, ADVISORY, place -> { }), () -> client.set(key + 1, "v"),
                            () -> client.once(Job.of(key + 1, "day"), run -> { }), () -> client.list(key),
                            () -> client.update(key + 1, old -> "v"), () -> client.watch(key))) {
                        has(fails(IllegalStateException.class, call), "use the TestCluster's client() or url()");
                    }
                }
                own.lock(key, ADVISORY).close();
                chosen.lock("k", ADVISORY).close();
                held.setNote("what is held is left alone");
                held.close();
            }
            check(!used.isLocked(key), "the client works again");
        }
    }

    void aLockSurvivesAnInterruptedCluster() throws Exception {
        Suite.need("PALISADE_BIN");
        var log = new Log();
        var cluster = TestCluster.start();
        try (cluster) {
            var client = cluster.builder().ttl(Duration.ofMinutes(5)).logger(log).build();
            var lock = client.lock(key, ADVISORY);
            cluster.interrupt();
            cluster.interrupt();
            fails(UnavailableException.class,
                    () -> client.write(new Write().set(key + 1, "v").timeout(Duration.ofMillis(100))));
            cluster.resume();
            cluster.resume();
            equal(cluster.client().describe(key).holders().getFirst().epoch(), lock.epoch());
            cluster.interrupt();
        }
        check(!log.lines.toString().contains("cannot close the session"), "the close has waited for the outage");
        has(fails(IllegalStateException.class, cluster::resume), "closed");
        try (var attached = attached()) {
            has(fails(IllegalStateException.class, attached::interrupt), "attached");
        }
    }

    void aProgramThatCannotInterruptIsReported() throws Exception {
        var program = Files.createTempFile("palisade", "");
        Files.writeString(program, "#!/bin/sh\necho '{\"url\":\"localhost:1\"}'; read order\n");
        check(program.toFile().setExecutable(true), "the program cannot run");
        try (var cluster = TestCluster.start(program.toString())) {
            has(fails(PalisadeException.class, cluster::interrupt), "did not interrupt");
        } finally {
            Files.delete(program);
        }
    }
}
