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
 * A real cluster with one node, for testing your own code. The node uses free ports and a temporary directory. The node
 * stops and deletes its data when you close the cluster, or when the JVM ends for any reason.
 */
public final class TestCluster implements AutoCloseable {
    private static final int PATIENCE_SECONDS = 60;

    private final Process process;
    private final String url;

    private TestCluster(Process process, String url) {
        this.process = process;
        this.url = url;
    }

    /**
     * Starts a cluster with {@code palisade dev --temporary}, and waits until the cluster is ready. The program is
     * {@code PALISADE_BIN} if that variable is set, or else {@code palisade} in {@code PATH}.
     *
     * @throws UncheckedIOException if the program cannot be run
     * @throws PalisadeException if the program does not start a cluster within 60 s
     */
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

    /** {@return the URL of the cluster's HTTP API} */
    public String url() {
        return url;
    }

    /**
     * Returns a builder for a client of this cluster. The builder ignores the URL, credentials and cluster ID in the
     * environment.
     */
    public Client.Builder builder() {
        return new Client.Builder(Map.of()).url(url);
    }

    /** Creates a new client for this cluster. Close the client before you close the cluster. */
    public Client client() {
        return builder().build();
    }

    /** Stops the cluster, and waits until its data is deleted. */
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
