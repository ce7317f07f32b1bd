package palisade;

import static palisade.FakeProxy.problem;
import static palisade.Suite.equal;
import static palisade.Suite.fails;
import static palisade.Suite.has;

import java.util.List;
import java.util.Map;
import java.util.concurrent.ExecutionException;

/** A client checks that its addresses are one cluster before it uses any. */
final class CheckTests {
    private static final String OURS = "0123456789abcdef";
    private static final String THEIRS = "fedcba9876543210";

    private static Client clientOf(FakeProxy first, FakeProxy second) {
        first.cluster = OURS;
        second.cluster = THEIRS;
        return new Client.Builder(Map.of()).url(first.url() + "," + second.url()).logger(new Log()).build();
    }

    void twoClustersFailEveryKindOfCallUntilTheyAgree() throws Exception {
        try (var first = new FakeProxy(); var second = new FakeProxy(); var client = clientOf(first, second)) {
            var candidate = client.lead("k", "v", leadership -> { });
            for (var thrown : List.of(
                    (RefusedException) fails(ExecutionException.class, candidate::await).getCause(),
                    fails(RefusedException.class, () -> client.lock("k", LockOptions.advisory())),
                    fails(RefusedException.class, () -> client.watch("").next()),
                    fails(RefusedException.class, () -> client.follow("").next()),
                    fails(RefusedException.class, () -> client.observe("k").next()))) {
                equal(thrown.code(), "other_cluster");
                List.of(OURS, THEIRS, first.url(), second.url(), "PALISADE_CLUSTER_ID")
                        .forEach(word -> has(thrown.getMessage(), word));
            }
            for (var path : List.of("/v1/keys/shard", Request.OPEN, Request.WATCH)) {
                equal(first.sent(path, "key").size() + second.sent(path, "key").size(), 0);
            }
            second.cluster = OURS;
            first.script("/v1/locks/acquire", FakeProxy.GRANTED);
            client.lock("k", LockOptions.advisory()).close();
        }
    }

    void aCheckWithoutAnAnswerReportsTheRefusalAndDecidesNothing() throws Exception {
        try (var first = new FakeProxy(); var second = new FakeProxy(); var client = clientOf(first, second)) {
            var both = List.of(first, second);
            both.forEach(proxy -> proxy.script(Request.CLUSTER_ID, problem(401, "unauthenticated", "")));
            equal(fails(RefusedException.class, () -> client.isLocked("k")).code(), "unauthenticated");
            both.forEach(proxy -> proxy.unscript(Request.CLUSTER_ID));
            equal(fails(RefusedException.class, () -> client.isLocked("k")).code(), "other_cluster");
        }
    }
}
