package palisade;

import static palisade.Suite.equal;
import static palisade.Suite.fails;
import static palisade.Suite.has;

import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.net.Socket;
import java.net.URI;
import java.nio.charset.StandardCharsets;
import java.util.List;
import javax.net.ssl.SSLHandshakeException;
import palisade.Suite.Aside;

/** The takeover at a gate, against a socket that plays the gate. */
final class GateTests {
    private static final LockOptions FENCED = LockOptions.resourceOf(key -> key);

    private final String key = Suite.prefix() + "k";

    private static ServerSocket listen() throws IOException {
        return new ServerSocket(0, 50, InetAddress.getByName("127.0.0.1"));
    }

    private static LockOptions at(ServerSocket gate) {
        return FENCED.fenceAt(URI.create("http://127.0.0.1:" + gate.getLocalPort() + "/a%20b/?c=d"));
    }

    private static List<String> head(Socket socket) throws IOException {
        return new BufferedReader(new InputStreamReader(socket.getInputStream(), StandardCharsets.UTF_8)).lines()
                .takeWhile(line -> !line.isEmpty()).toList();
    }

    /** Answers one request with a status and a body with single quotes, and returns the request's head. */
    private static Aside<List<String>> answer(ServerSocket gate, String answer) {
        return new Aside<>(() -> {
            try (var socket = gate.accept()) {
                var head = head(socket);
                socket.getOutputStream().write((answer.isEmpty() ? "" : "HTTP/1.1 " + answer.substring(0, 3)
                        + " X\r\nLocation: /\r\n\r\n" + answer.substring(3).strip().replace('\'', '"'))
                        .getBytes(StandardCharsets.UTF_8));
                return head;
            }
        });
    }

    void theRequestHasTheFenceTheClusterAndTheSignatureButNoToken() throws Exception {
        try (var gate = listen(); var proxy = new FakeProxy(); var client = proxy.builder().token("secret").build()) {
            proxy.cluster = "0123456789abcdef";
            proxy.script("/v1/locks/acquire", FakeProxy.GRANTED.replace("}", ",'signature':'signed'}"));
            var request = answer(gate, "204");
            client.lock("k", at(gate)).close();
            equal(request.get(), List.of("OPTIONS /a%20b/?c=d HTTP/1.1", "Host: 127.0.0.1:" + gate.getLocalPort(),
                    "Connection: close", "Palisade-Fence: k@1/1", "Palisade-Cluster: 0123456789abcdef",
                    "Palisade-Signature: signed"));
        }
    }

    void aFenceIsSentAsUtf8() throws Exception {
        try (var gate = listen(); var proxy = new FakeProxy(); var client = proxy.builder().build()) {
            proxy.script("/v1/locks/acquire", FakeProxy.GRANTED.replace("'k@", "'\u9501@").replace("'k'", "'\u9501'"));
            var request = answer(gate, "204");
            client.lock("\u9501", at(gate)).close();
            has(request.get(), "Palisade-Fence: \u9501@1/1");
        }
    }

    void aGrantKnowsItsClusterUnderEveryFormOfPin() throws Exception {
        String id = "0123456789abcdef";
        for (String pin : List.of(id, "f".repeat(32), "f".repeat(32) + "-" + id)) {
            try (var proxy = new FakeProxy(); var client = proxy.builder().clusterId(pin).build()) {
                proxy.cluster = id;
                proxy.script("/v1/locks/acquire", FakeProxy.GRANTED);
                equal(client.lock("k", FENCED).cluster(), id);
            }
        }
    }

    void anAnswerOfTheServiceBehindTheGateIsASuccess() throws Exception {
        try (var gate = listen(); var client = Suite.client()) {
            for (String answer : List.of("204", "200 {'error':'superseded'}", "400 <xml/>", "401", "403 {'error':7}",
                    "404 {'error':'not_found'}", "405 ['superseded']", "500", "501", "200 " + "x".repeat(100_000))) {
                answer(gate, answer);
                client.lock(key, at(gate)).close();
            }
        }
    }

    private void failsWith(Client client, ServerSocket gate, String answer, String text, boolean mayRecover) {
        answer(gate, answer);
        var thrown = fails(TakeoverException.class, () -> client.lock(key, at(gate)));
        has(thrown.getMessage(), text);
        equal(thrown.mayRecover, mayRecover);
    }

    void aRefusalARedirectOrAnOutageIsAFailure() throws Exception {
        try (var gate = listen(); var client = Suite.client()) {
            for (String error : List.of("superseded", "other_cluster", "bad_cluster", "bad_fence", "bad_signature",
                    "bad_path", "unsigned", "unverified", "wrong_key")) {
                failsWith(client, gate, "409 {'error':'" + error + "','message':'why'}", "answered 409: why",
                        error.equals("superseded"));
            }
            for (String status : List.of("301", "307", "502", "503", "504")) {
                failsWith(client, gate, status, "answered " + status, status.startsWith("5"));
            }
            failsWith(client, gate, "400 this gate requires TLS, so", "use https://", false);
            failsWith(client, gate, "", "did not answer", true);
        }
    }

    void anInterruptOrALossEndsTheWaitForASilentGate() throws Exception {
        try (var gate = listen(); var client = Suite.client()) {
            var witness = client.lock(key + "/witness", FENCED);
            var interrupted = new Aside<>(() -> client.lock(key, at(gate)));
            try (var socket = gate.accept()) {
                head(socket);
                interrupted.thread.interrupt();
                interrupted.fails(InterruptedException.class);
            }
            var lost = new Aside<>(() -> client.lock(key, at(gate)));
            try (var socket = gate.accept()) {
                head(socket);
                Suite.lose(witness);
                lost.fails(LostException.class);
            }
        }
    }

    void anHttpsGateIsVerifiedWithTheClientsTrust() throws Exception {
        Suite.need("PALISADE_URL");
        var context = TlsTests.Localhost.newContext();
        try (var gate = context.getServerSocketFactory().createServerSocket(0, 50, InetAddress.getLoopbackAddress());
                var trusting = Client.builder().sslContext(context).build(); var other = Suite.client()) {
            var options = FENCED.fenceAt(URI.create("https://localhost:" + gate.getLocalPort()));
            var request = answer(gate, "204");
            trusting.lock(key, options).close();
            equal(request.get().get(0), "OPTIONS / HTTP/1.1");
            answer(gate, "204");
            equal(fails(TakeoverException.class, () -> other.lock(key, options)).getCause().getCause().getClass(),
                    SSLHandshakeException.class);
        }
    }

    void aGatesCommonNameDoesNotCountAsItsHostName() throws Exception {
        Suite.need("PALISADE_URL");
        var context = TlsTests.Localhost.newContext("ip:127.0.0.1");
        try (var gate = context.getServerSocketFactory().createServerSocket(0, 50, InetAddress.getLoopbackAddress());
                var client = Client.builder().sslContext(context).build()) {
            answer(gate, "204");
            client.lock(key, FENCED.fenceAt(URI.create("https://127.0.0.1:" + gate.getLocalPort()))).close();
            answer(gate, "204");
            var byName = FENCED.fenceAt(URI.create("https://localhost:" + gate.getLocalPort()));
            has(fails(TakeoverException.class, () -> client.lock(key, byName)), "alternative names");
        }
    }

    void anotherKindOfUrlIsRefusedBeforeTheLock() {
        for (String url : List.of("postgres://db/report", "localhost:7000", "/path", "unix:/gate", "http:///path",
                "https://user:secret@localhost/", "http://localhost:99999/")) {
            fails(IllegalArgumentException.class, () -> FENCED.fenceAt(URI.create(url)));
        }
    }
}
