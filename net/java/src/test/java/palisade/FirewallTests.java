package palisade;

import static palisade.Suite.equal;
import static palisade.Suite.has;
import static palisade.Suite.until;

import java.io.IOException;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.net.Socket;
import java.time.Duration;
import java.util.List;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.stream.Stream;
import palisade.Suite.Aside;

/** Something between the client and the cluster drops a part of the traffic. */
final class FirewallTests {
    private static final LockOptions BRIEF = LockOptions.advisory().timeout(Duration.ofSeconds(1));

    /** A relay that can forget its open connections, and then silently drops what they carry. */
    private static final class Firewall implements AutoCloseable {
        final ServerSocket port = new ServerSocket(0, 50, InetAddress.getLoopbackAddress());
        final Set<Socket> known = ConcurrentHashMap.newKeySet();

        Firewall(Address to) throws IOException {
            new Aside<>(() -> {
                while (true) {
                    var from = port.accept();
                    var onward = new Socket(to.host(), to.port());
                    known.addAll(List.of(from, onward));
                    new Aside<>(() -> copy(from, onward));
                    new Aside<>(() -> copy(onward, from));
                }
            });
        }

        private Void copy(Socket from, Socket to) throws IOException {
            try (from; to) {
                byte[] buffer = new byte[8192];
                for (int count; (count = from.getInputStream().read(buffer)) > 0;) {
                    if (known.contains(from)) {
                        to.getOutputStream().write(buffer, 0, count);
                    }
                }
                return null;
            }
        }

        @Override
        public void close() throws IOException {
            port.close();
        }
    }

    private interface Use {
        void make(Client client, String key) throws Exception;
    }

    void aShortTimeoutOutlastsForgottenConnections() throws Exception {
        Suite.need("PALISADE_BIN");
        List<Use> calls = List.of(
                (client, key) -> client.lock(key, BRIEF).close(),
                (client, key) -> client.lock(key, BRIEF.quarantine()).close(),
                (client, key) -> client.lockAll(List.of(key + 1, key + 2), BRIEF).close(),
                (client, key) -> client.campaign(key, "me", Duration.ofSeconds(1)).close(),
                (client, key) -> client.once(Job.of(key, "v1").timeout(Duration.ofSeconds(1)), run -> { }),
                (client, key) -> client.update(key, old -> "1", new Write().timeout(Duration.ofSeconds(4))),
                (client, key) -> client.write(new Write().set(key, "1").timeout(Duration.ofSeconds(4))),
                (client, key) -> {
                    // The call needs a new session.
                    client.hub.run(() -> client.sessions.valid().forEach(session -> session.end(Failure.FORCED)));
                    client.lock(key, BRIEF).close();
                },
                (client, key) -> {
                    // Other calls have taken both flights of the lane.
                    for (int i = 0; i < 3; i++) {
                        new Aside<>(() -> client.get(key));
                    }
                    until(() -> client.hub.get(() -> client.sessions.valid().getFirst().lane.isCrowded()));
                    client.lock(key, BRIEF).close();
                });
        try (var cluster = TestCluster.start(); var firewall = new Firewall(Address.parseAll(cluster.url()).get(0))) {
            for (var call : calls) {
                try (var client = cluster.builder().url("127.0.0.1:" + firewall.port.getLocalPort()).build()) {
                    openConnections(client);
                    firewall.known.clear();
                    call.make(client, Suite.prefix());
                }
            }
        }
    }

    /** Leaves several idle connections. */
    private static void openConnections(Client client) throws InterruptedException {
        client.lock(Suite.prefix(), LockOptions.advisory()).close();
        client.hub.perform(() -> client.proxies.limit().await(Signal.all(Stream.generate(() -> client.proxies.start(
                new Call("/v1/keys/shard", Json.members("key", "k")), null, client.hub.closed).done)
                .limit(8).toList())));
    }

    void aPathThatAGatewayBlocksIsLogged() throws Exception {
        for (String status : List.of("403", "404", "405")) {
            var log = new Log();
            try (var proxy = new FakeProxy(); var client = proxy.builder().logger(log).build()) {
                proxy.script(Request.ACQUIRE, "202 {'state':'queued','ticket':1,'holder':{}}");
                proxy.script(Request.WAIT, status + " <html>");
                new Aside<>(() -> client.lock("k", LockOptions.advisory()));
                has(log.await("let the gateway pass /v1/wait"), status);
                equal(proxy.sent(Request.ACQUIRE, "key"), List.of("k"));
            }
        }
    }
}
