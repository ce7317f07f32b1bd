package palisade;

import static palisade.Suite.check;
import static palisade.Suite.client;
import static palisade.Suite.equal;
import static palisade.Suite.until;

import java.time.Duration;
import java.util.Arrays;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.stream.Collectors;
import java.util.stream.IntStream;

/** A view shows the newest state, however slowly it is read. */
final class ViewTests {
    /** More than a watch keeps unread. */
    private static final int CHANGES = 1000;

    /** A proxy that sends a listing and then many changes. The client's next request shows that it has read them. */
    private static FakeProxy changing(String members) throws Exception {
        String changes = IntStream.rangeClosed(1, CHANGES).mapToObj(number -> "event: change\nid: c" + number
                + "\ndata: {'key':'k','value':'" + number + "'," + members + "}\n\n").collect(Collectors.joining());
        return new FakeProxy().script(Request.WATCH,
                "200 event: listing\ndata: {}\n\nevent: listed\nid: c0\ndata: {}\n\n" + changes, "502 <html>");
    }

    private static Set<Thread> watchers() {
        return Thread.getAllStackTraces().entrySet().stream().filter(entry -> Arrays.stream(entry.getValue())
                .anyMatch(frame -> frame.getClassName().equals(Watcher.class.getName())))
                .map(Map.Entry::getKey).collect(Collectors.toSet());
    }

    void aSlowFollowerGetsTheNewestKeys() throws Exception {
        try (var proxy = changing("'space':'lasting','what':'put'"); var client = proxy.builder().build();
                var members = client.follow("")) {
            until(() -> proxy.sent(Request.WATCH, "cursor").contains("c" + CHANGES));
            equal(members.next(), Map.of("k", String.valueOf(CHANGES)));
            equal(members.next(Duration.ZERO), Optional.empty());
        }
    }

    void aSlowObserverGetsTheNewestLeader() throws Exception {
        try (var proxy = changing("'space':'lock','what':'proclaimed','epoch':'1'");
                var client = proxy.builder().build(); var leaders = client.observe("k")) {
            until(() -> proxy.sent(Request.WATCH, "cursor").contains("c" + CHANGES));
            equal(leaders.next().map(Leader::value), Optional.of(String.valueOf(CHANGES)));
            equal(leaders.next(Duration.ZERO), Optional.empty());
        }
    }

    void anAbandonedViewStopsReading() throws Exception {
        String key = Suite.prefix();
        try (var client = client(); var kept = client.follow(key)) {
            kept.next();
            var before = watchers();
            check(!before.isEmpty(), "the test does not recognize a view's thread");
            client.follow(key).next();
            client.observe(key).next();
            until(() -> {
                System.gc();
                return before.containsAll(watchers());
            });
            client.set(key, "v");
            equal(kept.next(), Map.of(key, "v"));
        }
    }
}
