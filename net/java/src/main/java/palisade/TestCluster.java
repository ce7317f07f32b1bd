package palisade;

import java.io.IOException;
import java.io.UncheckedIOException;
import java.nio.charset.StandardCharsets;
import java.util.Map;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.FutureTask;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;

/**
 * A real cluster of one node for your own tests, on free ports and in a temporary folder. It ends and deletes its data
 * when it is closed, or when the JVM ends in any way.
 */
public final class TestCluster implements AutoCloseable {
    private static final int PATIENCE_SECONDS = 60;

    private final Process process;
    private final String url;

    private TestCluster(Process process, String url) {
        this.process = process;
        this.url = url;
    }

    /** Starts {@code palisade dev --temporary}. The program is PALISADE_BIN, or else {@code palisade} on the PATH. */
    public static TestCluster start() throws InterruptedException {
        String program = Credential.trim(System.getenv("PALISADE_BIN"));
        return start(program.isEmpty() ? "palisade" : program);
    }

    static TestCluster start(String program) throws InterruptedException {
        var command = new ProcessBuilder(program, "dev", "--temporary").redirectError(ProcessBuilder.Redirect.INHERIT);
        command.environment().keySet().removeIf(name -> name.startsWith("PALISADE_"));
        Process process;
        try {
            process = command.start();
        } catch (IOException e) {
            throw new UncheckedIOException("cannot run `" + program + "`; "
                    + "hint: put a current `palisade` in PATH, or set PALISADE_BIN to its path", e);
        }
        var ready = new FutureTask<>(
                () -> Json.parse(process.inputReader(StandardCharsets.UTF_8).readLine()).get("url").text());
        Hub.daemon("test-cluster", ready).start();
        String url = null;
        try {
            url = ready.get(PATIENCE_SECONDS, TimeUnit.SECONDS);
            return new TestCluster(process, url);
        } catch (ExecutionException | TimeoutException e) {
            throw new PalisadeException("`" + program + " dev --temporary` did not start a cluster (see stderr); "
                    + "hint: put a current `palisade` in PATH, or set PALISADE_BIN to its path");
        } finally {
            if (url == null) {
                process.destroy();
            }
        }
    }

    /** {@return the URL of the cluster} */
    public String url() {
        return url;
    }

    /** Begins a client of this cluster that ignores the URL, credentials and cluster ID of the environment. */
    public Client.Builder builder() {
        return new Client.Builder(Map.of()).url(url);
    }

    /** Makes a new client of this cluster. Close it before the cluster. */
    public Client client() {
        return builder().build();
    }

    /** Stops the cluster, and waits until it has deleted its data. */
    @Override
    public void close() {
        try {
            process.getOutputStream().close();
            if (!process.waitFor(PATIENCE_SECONDS, TimeUnit.SECONDS)) {
                process.destroyForcibly();
            }
        } catch (IOException e) {
            process.destroy();
        } catch (InterruptedException e) {
            Thread.currentThread().interrupt();
        }
    }
}
