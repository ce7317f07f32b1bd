package palisade;

import static palisade.Suite.check;
import static palisade.Suite.equal;
import static palisade.Suite.fails;
import static palisade.Suite.has;

import java.net.InetAddress;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.attribute.PosixFilePermissions;
import java.time.Duration;
import java.time.ZonedDateTime;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;

/** What needs no server. */
final class SettingsTests {
    private static String refusal(Map<String, String> environment) {
        return fails(IllegalArgumentException.class, new Client.Builder(environment)::build).getMessage();
    }

    void urlsAreReadInAllTheirForms() {
        var addresses = Address.parseAll("\ufeff a_b:1 , HTTPS://h/p/q/ ,, [::1]:2, unix:///run/p.sock, 10.0.0.1");
        equal(addresses.toString(), "[http://a_b:1, https://h/p/q, http://[::1]:2, unix:/run/p.sock, http://10.0.0.1]");
        equal(addresses.stream().map(Address::port).toList(), List.of(1, 443, 2, 0, 80));
        equal(addresses.stream().map(Address::isPrivate).toList(), List.of(false, true, true, true, false));
        equal(addresses.stream().map(Address::isName).toList(), List.of(true, true, false, false, false));
    }

    void aWrongSettingIsRefusedWithItsRemedy() {
        for (String url : List.of("ftp://h", "h:65536", "http://", "unix:", "a;b", "h/?q", "h/\r\nA: b", "[:]")) {
            has(refusal(Map.of("PALISADE_URL", url)), "use http://HOST:PORT");
        }
        check(!refusal(Map.of("PALISADE_URL", "http://me:secret@h")).contains("secret"), "it shows a password");
        has(refusal(Map.of("PALISADE_URL", ",")), "list of URLs `,` is empty");
        has(refusal(Map.of("PALISADE_CLUSTER_ID", "prod")), "palisade status");
        has(refusal(Map.of("PALISADE_TOKEN", "two\r\nlines")), "one word");
        has(refusal(Map.of("PALISADE_TOKEN", "t", "PALISADE_URL", "localhost.invalid")), "unencrypted");
        has(refusal(Map.of("PALISADE_TOKEN_FILE", "no-such-file")), "NoSuchFileException: no-such-file");
        has(refusal(Map.of("PALISADE_TOKEN_FILE", "src")), "`src`: java.io.IOException: Is a directory");
        has(refusal(Map.of("PALISADE_AUTHORITIES", "pom.xml")), "PEM");
        has(fails(IllegalArgumentException.class, new Client.Builder(Map.of()).tied(true)::build), "unix:");
        has(fails(IllegalArgumentException.class, () -> Client.builder().ttl(Duration.ofMillis(30))), "500 ms");
        has(fails(IllegalArgumentException.class, () -> Client.builder().closeGrace(Duration.ofMillis(-1))), "grace");
    }

    void endpointsWithoutAUrlAreRefused() {
        new Client.Builder(Map.of("PALISADE_ENDPOINTS", " ")).build().close();
        for (String nodes : List.of("127.0.0.1:7401", "a.invalid:7400", "?")) {
            var environment = Map.of("PALISADE_ENDPOINTS", nodes, "PALISADE_URL", " ");
            has(refusal(environment), "PALISADE_ENDPOINTS is set, but this library needs PALISADE_URL");
            new Client.Builder(environment).url("localhost:1").build().close();
        }
    }

    void aTokenFileIsReadAgainAndItsLastGoodContentIsKept() throws Exception {
        Path file = Files.writeString(Files.createTempFile("token", ""), "first\n");
        var warnings = new ArrayList<String>();
        var token = Credential.tokenIn(file, false, warnings::add);
        equal(token.get(), "first");
        Files.setPosixFilePermissions(file, PosixFilePermissions.fromString("rw-r--r--"));
        Files.writeString(file, "\ufeffsecond\r\n");
        equal(token.get() + token.get(), "firstfirst");
        equal(warnings.size(), 1);
        has(warnings.get(0), "chmod 600");
        Files.setPosixFilePermissions(file, PosixFilePermissions.fromString("rw-------"));
        equal(token.get(), "second");
        Files.writeString(file, "");
        equal(token.get(), "second");
        Files.delete(file);
        equal(token.get(), "second");
    }

    void aFileThatIsNotUtf8IsRefusedWithTheCause() throws Exception {
        Path file = Files.createTempFile("saved", "");
        for (String saved : List.of("\377\376t\0", "\376\377\0t", "t\0", "\351")) {
            Files.writeString(file, saved, StandardCharsets.ISO_8859_1);
            for (String variable : List.of("PALISADE_TOKEN_FILE", "PALISADE_AUTHORITIES")) {
                has(refusal(Map.of(variable, file.toString())), "is not UTF-8 text; hint: save the file as UTF-8");
            }
        }
        Files.delete(file);
    }

    void aTokenFileThatOtherUsersCanAccessIsRefused() throws Exception {
        Path file = Files.writeString(Files.createTempFile("token", ""), "hush");
        var environment = Map.of("PALISADE_TOKEN_FILE", file.toString());
        for (String mode : List.of("rw-------", "r--------", "r--r--r--")) {
            Files.setPosixFilePermissions(file, PosixFilePermissions.fromString(mode));
            new Client.Builder(environment).build().close();
        }
        for (String mode : List.of("rw-r--r--", "rw----r--", "rw--w----", "r--rw-rw-")) {
            Files.setPosixFilePermissions(file, PosixFilePermissions.fromString(mode));
            has(refusal(environment), "other users can access the file; hint: run `chmod 600`");
            new Client.Builder(Map.of("PALISADE_OPEN_SECRETS", "yes")).tokenFile(file).build().close();
        }
        Files.delete(file);
    }

    void theClockCountsASleepButNeverGoesBack() {
        var clock = new Clock();
        long second = Clock.SECOND;
        equal(clock.read(second, 1000 * second), second);
        equal(clock.read(2 * second, 1061 * second), 62 * second);
        equal(clock.read(second, 1000 * second), 61 * second); // A slow thread's reading is not a step.
        equal(clock.read(3 * second, 500 * second), 63 * second);
        equal(clock.read(4 * second, 511 * second), 74 * second);
        equal(Clock.after(Duration.ofSeconds(Long.MAX_VALUE)), Clock.NEVER);
    }

    void aNameKeepsTheRoutesOfTheAddressesThatStay() throws Exception {
        var endpoint = new Endpoint(Address.parseAll("proxies.invalid").get(0));
        var ips = List.of(InetAddress.getByName("127.0.0.1"), InetAddress.getByName("127.0.0.2"),
                InetAddress.getByName("127.0.0.3"));
        endpoint.readdress(ips.subList(0, 2));
        var staying = endpoint.routes.get(1);
        endpoint.readdress(ips.subList(1, 3));
        equal(endpoint.routes.stream().map(route -> route.ip).toList(), ips.subList(1, 3));
        equal(endpoint.routes.get(0), staying);
    }

    void slotsAreNamedAsByTheCommandLine() {
        var now = ZonedDateTime.parse("2027-01-01T02:30Z");
        Map.of("day", "2027-01-01", "hour", "2027-01-01T02+0000", "week", "2026-W53", "v42", "v42", "123d", "123d")
                .forEach((given, slot) -> equal(Slots.resolve(given, now), slot));
    }
}
