package palisade;

import static palisade.Suite.check;
import static palisade.Suite.fails;
import static palisade.Suite.has;

import java.time.Duration;
import java.util.List;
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
            fails(LostException.class, () -> client.once(Job.of(key + "job", "v1"), run -> cluster.revoke(run.key())));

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
}
