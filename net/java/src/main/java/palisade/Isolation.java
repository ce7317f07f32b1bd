package palisade;

import java.util.Collections;
import java.util.HashSet;
import java.util.List;
import java.util.Locale;
import java.util.Set;
import java.util.concurrent.CopyOnWriteArrayList;

/**
 * Keeps a client from a cluster that it is not meant for: from the real cluster while a {@link TestCluster} runs, and
 * from {@code palisade dev} while the environment names other nodes.
 */
final class Isolation {
    private static final String NO_URL = "PALISADE_ENDPOINTS is set, but this library needs PALISADE_URL; "
            + "hint: set PALISADE_URL to the URL of the cluster's HTTP API";
    /** The addresses of each running fixture. */
    private static final List<Set<String>> FIXTURES = new CopyOnWriteArrayList<>();
    private static volatile boolean hasFixtureStarted;

    private final Set<String> addresses;
    /** No test has chosen the addresses. */
    private final boolean isAmbient;
    private final boolean lacksUrl;

    Isolation(String urls, boolean isExplicit, boolean hasEndpoints) {
        addresses = parse(urls);
        isAmbient = !isExplicit || !hasFixtureStarted || isInStaticInitializer()
                || !Collections.disjoint(addresses, ofEnvironment());
        lacksUrl = urls.isEmpty() && hasEndpoints;
        // A test must be able to load a class that creates a client.
        if (lacksUrl && FIXTURES.isEmpty()) {
            throw new IllegalArgumentException(NO_URL);
        }
    }

    /** A class is initialized at its first use, so an application's static client may be created during a test. */
    private static boolean isInStaticInitializer() {
        return StackWalker.getInstance().walk(frames -> frames.anyMatch(at -> at.getMethodName().equals("<clinit>")));
    }

    private static Set<String> parse(String urls) {
        var all = new HashSet<String>();
        for (var address : Address.parseAll(urls)) {
            all.add(address.socket() != null ? address.socket()
                    : address.host().toLowerCase(Locale.ROOT) + ":" + address.port() + address.prefix());
        }
        return all;
    }

    private static Set<String> ofEnvironment() {
        String urls = Credential.trim(System.getenv("PALISADE_URL"));
        try {
            return urls.isEmpty() ? Set.of() : parse(urls);
        } catch (IllegalArgumentException invalid) {
            return Set.of();
        }
    }

    static void fixtureStarted(String urls) {
        FIXTURES.add(parse(urls));
        hasFixtureStarted = true;
    }

    static void fixtureStopped(String urls) {
        FIXTURES.remove(parse(urls));
    }

    /** Runs before each new call. Tests run in parallel, so the call cannot be sent to its test's fixture instead. */
    void check() {
        if (isAmbient && !FIXTURES.isEmpty() && FIXTURES.stream().noneMatch(urls -> urls.containsAll(addresses))) {
            throw new IllegalStateException("a TestCluster is running, but this client may lead to a real cluster; "
                    + "hint: use the TestCluster's client() or url()");
        } else if (lacksUrl) {
            throw new IllegalStateException(NO_URL);
        }
    }
}
