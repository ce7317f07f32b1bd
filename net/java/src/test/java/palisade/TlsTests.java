package palisade;

import static palisade.Suite.check;
import static palisade.Suite.equal;
import static palisade.Suite.fails;
import static palisade.Suite.has;

import java.io.IOException;
import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.net.ServerSocket;
import java.net.URI;
import java.nio.file.Files;
import java.nio.file.Path;
import java.security.KeyStore;
import java.util.List;
import java.util.Map;
import javax.net.ssl.ExtendedSSLSession;
import javax.net.ssl.KeyManagerFactory;
import javax.net.ssl.SNIHostName;
import javax.net.ssl.SSLContext;
import javax.net.ssl.SSLException;
import javax.net.ssl.SSLSocket;
import javax.net.ssl.SSLSocketFactory;
import javax.net.ssl.TrustManagerFactory;

/** Where the JDK's defaults for TLS are not enough. */
final class TlsTests {
    private static final String PASSWORD = "secret";

    /** Prints how a read fails at a port that never responds. */
    static final class FirstRead {
        public static void main(String[] arguments) throws Exception {
            try (var port = new ServerSocket(0, 50, InetAddress.getLoopbackAddress());
                    var client = new Client.Builder(Map.of()).url("https://localhost:" + port.getLocalPort()).build()) {
                System.out.println(fails(PalisadeException.class, () -> client.isLocked("k")));
            }
        }
    }

    /** A store with a key and a certificate, whose common name is localhost. */
    private static Path newStore(String alternativeName) throws Exception {
        var file = Files.createTempFile("palisade", ".p12");
        Files.delete(file);
        file.toFile().deleteOnExit();
        equal(new ProcessBuilder(System.getProperty("java.home") + "/bin/keytool", "-genkeypair", "-keyalg", "EC",
                "-dname", "CN=localhost", "-ext", "san=" + alternativeName, "-keystore", file.toString(),
                "-storepass", PASSWORD).start().waitFor(), 0);
        return file;
    }

    void aWrongTrustStorePasswordIsNotAnOutage() throws Exception {
        has(Suite.launch(FirstRead.class, "-Djavax.net.ssl.trustStore=" + newStore("dns:localhost"),
                "-Djavax.net.ssl.trustStorePassword=wrong"), "PalisadeException: cannot use the JVM's trust store");
    }

    static final class Localhost {
        /** A context that has a certificate for localhost, and trusts it. */
        static SSLContext newContext() throws Exception {
            return newContext("dns:localhost");
        }

        static SSLContext newContext(String alternativeName) throws Exception {
            var store = KeyStore.getInstance(newStore(alternativeName).toFile(), PASSWORD.toCharArray());
            var keys = KeyManagerFactory.getInstance("PKIX");
            keys.init(store, PASSWORD.toCharArray());
            var trust = TrustManagerFactory.getInstance("PKIX");
            trust.init(store);
            var context = SSLContext.getInstance("TLS");
            context.init(keys.getKeyManagers(), trust.getTrustManagers(), null);
            return context;
        }
    }

    void aGivenContextIsUsedAndAShortNameIsSentAsSni() throws Exception {
        var context = Localhost.newContext();
        try (var port = context.getServerSocketFactory().createServerSocket(0, 50, InetAddress.getLoopbackAddress());
                var client = new Client.Builder(Map.of()).url("https://localhost:" + port.getLocalPort())
                        .sslContext(context).build()) {
            client.lead("k", "v", leadership -> { });
            try (var socket = (SSLSocket) port.accept()) {
                socket.setNeedClientAuth(true);
                equal(socket.getInputStream().read(), (int) 'P');
                equal(((ExtendedSSLSession) socket.getSession()).getRequestedServerNames(),
                        List.of(new SNIHostName("localhost")));
            }
        }
    }

    void aTrustedCertificateCountsOnlyForItsOwnHost() throws Exception {
        Suite.need("PALISADE_BIN");
        Suite.need("PALISADE_ENDPOINTS");
        var folder = Files.createTempDirectory("palisade-tls");
        var proxy = new ProcessBuilder("sh", "-ec", """
                exec 2>log
                "$PALISADE_BIN" certs init ca >&2
                "$PALISADE_BIN" certs gate --ca ca --host 127.0.0.1 --host palisade_proxy_1 tls >&2
                "$PALISADE_BIN" proxy --listen 127.0.0.1:0 --tls-certificate tls/tls.crt --tls-key tls/tls.key &
                exec >/dev/null
                cat; kill $!; rm -r "$PWD"
                """).directory(folder.toFile()).start();
        try {
            String listening = proxy.inputReader().readLine();
            if (listening == null) {
                throw new AssertionError("the proxy did not start: " + Files.readString(folder.resolve("log")));
            }
            String port = listening.replaceAll(".*:", ":");
            var builder = new Client.Builder(Map.of()).authorities(folder.resolve("ca/ca.crt"));
            try (var right = builder.url("https://127.0.0.1" + port).build();
                    var wrong = builder.url("https://localhost" + port).build()) {
                equal(right.isLocked(Suite.prefix()), false);
                has(fails(UnavailableException.class, () -> wrong.isLocked("k")), "certificate is not trusted");
                var trusted = right.proxies.authorities.get();
                shakeHands("https://Palisade_Proxy_1." + port, trusted);
                for (String other : List.of("palisade_proxy_2", "127.0.0.2")) {
                    var refusal = fails(SSLException.class, () -> shakeHands("https://" + other + port, trusted));
                    has(Attempt.explain(refusal), "certificate is not trusted");
                }
            }
        } finally {
            proxy.getOutputStream().close();
            proxy.waitFor();
        }
    }

    /** Connects to this host whatever the URL's name is, with the address that a gate gets too. */
    private static void shakeHands(String url, SSLSocketFactory trusted) throws IOException {
        var address = Gate.at(URI.create(url)).address();
        var connection = new Connection(address);
        try {
            connection.connect(new InetSocketAddress("127.0.0.1", address.port()));
            connection.secure(trusted);
        } finally {
            connection.close();
        }
    }

    void aWildcardStandsForOneWholeLabel() {
        for (String host : List.of("a.example.test", "proxy_1.Example.test")) {
            equal(Connection.matches(host, "*.example.test"), true);
        }
        for (String wrong : List.of("example.test *.example.test", "a.b.example.test *.example.test", "a.test *.test",
                "ab.example.test a*.example.test", "a.b.test a.*.test", "a *", ".example.test *.example.test")) {
            check(!Connection.matches(wrong.split(" ")[0], wrong.split(" ")[1]), wrong);
        }
    }
}
