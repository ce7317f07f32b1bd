package palisade;

import static palisade.Suite.equal;
import static palisade.Suite.fails;
import static palisade.Suite.has;

import java.io.IOException;
import java.io.UncheckedIOException;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.jar.JarEntry;
import java.util.jar.JarFile;
import java.util.regex.Pattern;

/** The manual's commands and examples, as a new user runs them. */
final class ManualTests {
    private static List<String> blocks(String language) throws IOException {
        String page = Files.readString(Path.of("../../docs/clients/java.md"));
        return Pattern.compile("(?s)```" + language + "\n(.*?)```").matcher(page)
                .results().map(block -> block.group(1)).toList();
    }

    private static String shell(Path folder, String url, String script) throws Exception {
        var command = new ProcessBuilder("sh", "-ec", script).directory(folder.toFile()).redirectErrorStream(true);
        command.environment().keySet().removeIf(name -> name.startsWith("PALISADE_") && !name.equals("PALISADE_BIN"));
        command.environment().put("PALISADE_URL", url);
        // These halve the work of a JVM that runs for seconds.
        command.environment().put("JAVA_TOOL_OPTIONS", "-XX:TieredStopAtLevel=1 -XX:+UseSerialGC");
        var process = command.start();
        String output = new String(process.getInputStream().readAllBytes(), StandardCharsets.UTF_8);
        Suite.check(process.waitFor() == 0, script + "\n" + output);
        return output;
    }

    void theJarBuildsAndAllExamplesRun() throws Exception {
        Suite.need("PALISADE_BIN");
        // tests/fencing runs the example that needs a database.
        var examples = blocks("java").stream().filter(block -> !block.contains("java.sql")).toList();
        var folder = Files.createTempDirectory("palisade-manual");
        // Other builds may be using the checkout's own target folder.
        shell(Path.of("."), "", """
                to='%s/origin/net/java'; mkdir -p "$to"; cp -r pom.xml src "$to"; cd "$to/../.."
                git init -q; git add .; git -c user.name=test -c user.email=test@test commit -qm test
                """.formatted(folder));
        Files.writeString(folder.resolve("Main.java"), examples.get(0));
        Files.writeString(folder.resolve("Rest.java"), """
                import java.time.*; import java.util.*; import java.util.concurrent.*; import palisade.*;
                class Rest {
                    static Runnable onWork = () -> { };
                    static synchronized void work(String fence) { System.out.println("work " + fence); onWork.run(); }
                    public static void main(String[] args) throws Exception {
                        try (var client = Client.create()) { { %s } }
                    }
                }""".formatted(String.join("} {", examples.subList(1, examples.size()))
                        // This example runs until it is stopped.
                        .replaceFirst("(?s)client\\.share\\(.*?\n}\\);", """
                                var caller = Thread.currentThread();
                                onWork = () -> { onWork = () -> { }; caller.interrupt(); };
                                try { $0 } catch (InterruptedException e) { }""")));
        try (var cluster = TestCluster.start(); var client = cluster.client()) {
            String output = shell(folder, cluster.url(), blocks("sh").get(0)
                    .replace("REPOSITORY_URL", folder.resolve("origin").toUri().toString())
                    + "java -cp palisade-client.jar Main.java; java -cp palisade-client.jar Rest.java");
            for (String line : List.of("write with fence report@", "work orders#",
                    "the leader is 10.0.0.7:9000", "ran here: true", "valid: false")) {
                has(output, line);
            }
            equal(client.list("").stream().map(Item::value).toList(), List.of("1", "3"));
            checkBesideOtherVersions(folder, cluster.url());
        } finally {
            shell(folder, "", "rm -r \"$PWD\"");
        }
    }

    /** Older versions of the client's libraries come first on the class path. */
    private static void checkBesideOtherVersions(Path folder, String url) throws Exception {
        has(shell(folder, url, """
                for library in tools.jackson.core:jackson-core:3.0.0 \\
                        org.apache.httpcomponents.core5:httpcore5:5.0.4; do
                    mvn -B -q dependency:copy -Dartifact=$library -DoutputDirectory=others
                done
                java -cp 'others/*:palisade-client.jar' Main.java"""), "write with fence report@");
        try (var jar = new JarFile(folder.resolve("palisade-client.jar").toFile())) {
            equal(jar.stream().map(JarEntry::getName)
                    .filter(name -> !name.matches("palisade/.*|META-INF/(maven/.*|[^/]*)")).toList(), List.of());
            equal(jar.getManifest().getMainAttributes().getValue("Automatic-Module-Name"), "palisade");
            String notice = new String(jar.getInputStream(jar.getEntry("META-INF/NOTICE")).readAllBytes(),
                    StandardCharsets.UTF_8);
            has(notice, "Tatu Saloranta");
            has(notice, "The Apache Software Foundation");
        }
        String pom = Files.readString(folder.resolve("palisade/net/java/dependency-reduced-pom.xml"));
        Suite.check(!pom.matches("(?s).*<scope>(compile|runtime).*"), "the published pom has dependencies");
    }

    void aTestClusterSaysWhatIsWrongWithItsProgram() {
        has(fails(UncheckedIOException.class, () -> TestCluster.start("no-such-program")), "PALISADE_BIN");
        has(fails(PalisadeException.class, () -> TestCluster.start("true")), "did not start a cluster");
    }
}
