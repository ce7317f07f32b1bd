package palisade;

import static palisade.Suite.equal;
import static palisade.Suite.fails;
import static palisade.Suite.has;

import java.nio.file.Files;
import java.util.Map;

/** The JDK checks the name in a certificate only when it is asked to. */
final class TlsTests {
    void aTrustedCertificateCountsOnlyForItsOwnHost() throws Exception {
        Suite.need("PALISADE_BIN");
        Suite.need("PALISADE_ENDPOINTS");
        var folder = Files.createTempDirectory("palisade-tls");
        var proxy = new ProcessBuilder("sh", "-ec", """
                "$PALISADE_BIN" certs init ca >&2
                "$PALISADE_BIN" certs gate --ca ca --host 127.0.0.1 tls >&2
                "$PALISADE_BIN" proxy --listen 127.0.0.1:0 --tls-certificate tls/tls.crt --tls-key tls/tls.key &
                cat; kill $!; rm -r "$PWD"
                """).directory(folder.toFile()).redirectError(ProcessBuilder.Redirect.DISCARD).start();
        try {
            String port = proxy.inputReader().readLine().replaceAll(".*:", ":");
            var builder = new Client.Builder(Map.of()).authorities(folder.resolve("ca/ca.crt"));
            try (var right = builder.url("https://127.0.0.1" + port).build();
                    var wrong = builder.url("https://localhost" + port).build()) {
                equal(right.isLocked(Suite.prefix()), false);
                has(fails(UnavailableException.class, () -> wrong.isLocked("k")), "certificate is not trusted");
            }
        } finally {
            proxy.getOutputStream().close();
            proxy.waitFor();
        }
    }
}
