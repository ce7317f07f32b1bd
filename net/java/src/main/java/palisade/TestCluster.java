package palisade;

import java.io.IOException;
import java.io.UncheckedIOException;
import java.nio.charset.StandardCharsets;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.FutureTask;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import java.util.concurrent.atomic.AtomicBoolean;

/**
 * A real cluster with one node, for testing your own code. The node uses free ports and a temporary directory. The node
 * stops and deletes its data when you close the cluster, or when the JVM ends for any reason. To use a cluster
 * that is already running, call {@link #attach}.
 *
 * <p>While a fixture runs, a client that may lead to a real cluster throws {@link IllegalStateException} at each new
 * call. That is a client without a URL of its own, with that of {@code PALISADE_URL}, from a static initializer,
 * or from before the first fixture.
 */
public final class TestCluster implements AutoCloseable {
    private static final int PATIENCE_SECONDS = 60;

    /** Null for a cluster that was already running. */
    private final Process process;
    private final String url;
    /** The clients of this fixture that have not finished closing. */
    private final Set<Client> clients = ConcurrentHashMap.newKeySet();
    private final AtomicBoolean isClosed = new AtomicBoolean();
    private volatile boolean isInterrupted;

    private TestCluster(Process process, String url) {
        this.process = process;
        this.url = url;
        Isolation.fixtureStarted(url);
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
            throw new UncheckedIOException("cannot run " + Failure.quoted(program) + "; "
                    + "hint: put a current `palisade` in PATH, or set PALISADE_BIN to its path", e);
        }
        String url = null;
        try {
            url = read(process, "url");
            return new TestCluster(process, url);
        } catch (ExecutionException | TimeoutException e) {
            throw new PalisadeException("`" + Failure.unhinted(program)
                    + " dev --temporary` did not start a cluster (see stderr); "
                    + "hint: put a current `palisade` in PATH, or set PALISADE_BIN to its path");
        } finally {
            if (url == null) {
                process.destroy();
            }
        }
    }

    /** Returns one member of the program's next line. */
    private static String read(Process process, String member)
            throws InterruptedException, ExecutionException, TimeoutException {
        var line = new FutureTask<>(
                () -> Json.parse(process.inputReader(StandardCharsets.UTF_8).readLine()).get(member).text());
        Hub.daemon("test-cluster", line).start();
        return line.get(PATIENCE_SECONDS, TimeUnit.SECONDS);
    }

    /**
     * Returns a fixture for a running cluster, which the fixture never stops or wipes.
     *
     * @param url the URLs of the cluster's HTTP API, as for {@link Client.Builder#url}
     * @throws IllegalArgumentException if the URL is empty or invalid
     */
    public static TestCluster attach(String url) {
        if (Credential.trim(url).isEmpty()) {
            throw new IllegalArgumentException("cannot attach to a cluster: the URL is empty");
        }
        return new TestCluster(null, url);
    }

    /**
     * Takes a lock, the places of a pool, a leadership or a job away from all its holders. Holders in this process have
     * lost the key when this method returns. Holders in other processes learn of the loss at their next renewal.
     *
     * @throws IllegalStateException if nobody holds the key
     * @throws RefusedException if the token lacks the permission {@code operate}
     */
    public void revoke(String key) throws InterruptedException {
        try (var operator = client()) {
            Revocation.revoke(operator, key);
        }
    }

    /**
     * Begins an outage: kills the node, and returns when it is gone. Locks survive if you {@link #resume} the cluster
     * within their TTL.
     *
     * @throws IllegalStateException if the cluster is attached or closed
     */
    public void interrupt() {
        order("interrupt", "interrupted");
    }

    /**
     * Ends an outage: starts the node again with its data and its URL, and returns when it is ready.
     *
     * @throws IllegalStateException if the cluster is attached or closed
     */
    public void resume() {
        order("resume", "running");
    }

    /** No interrupt of the thread ends the wait, because the next order would read this order's answer. */
    private synchronized void order(String verb, String state) {
        if (process == null || isClosed.get()) {
            throw new IllegalStateException(
                    "cannot " + verb + " a cluster that is " + (process == null ? "attached" : "closed"));
        }
        var answer = CompletableFuture.supplyAsync(() -> {
            try {
                process.getOutputStream().write((verb + "\n").getBytes(StandardCharsets.UTF_8));
                process.getOutputStream().flush();
                return read(process, "state");
            } catch (IOException | InterruptedException | ExecutionException | TimeoutException e) {
                return "";
            }
        }, work -> Hub.daemon("test-cluster", work).start());
        if (!answer.join().equals(state)) {
            throw new PalisadeException("`palisade dev --temporary` did not " + verb + " the cluster (see stderr); "
                    + "hint: put a current `palisade` in PATH, or set PALISADE_BIN to its path");
        }
        isInterrupted = state.equals("interrupted");
    }

    /** {@return the URL of the cluster's HTTP API} */
    public String url() {
        return url;
    }

    /**
     * Returns a builder for a client of this cluster. The builder uses the credentials and the cluster ID in the
     * environment only for an attached cluster.
     */
    public Client.Builder builder() {
        var builder = new Client.Builder(process == null ? System.getenv() : Map.of()).url(url);
        builder.onBuild = client -> {
            clients.add(client);
            client.hub.run(() -> client.proxies.stopped.listen(() -> clients.remove(client)));
        };
        return builder;
    }

    /** Creates a new client for this cluster. */
    public Client client() {
        return builder().build();
    }

    /**
     * Closes the fixture's clients, and frees the locks that they never released. Then it stops the cluster, and waits
     * until its data is deleted. An attached cluster keeps running.
     */
    @Override
    public void close() {
        try {
            if (isInterrupted && !clients.isEmpty()) {
                resume(); // Otherwise each client would wait for the cluster.
            }
        } finally {
            stop();
        }
    }

    private void stop() {
        for (var client : clients) {
            try {
                client.closing.closeAndFree();
            } catch (PalisadeException e) {
                client.hub.logger().log(System.Logger.Level.WARNING, e.getMessage());
            }
        }
        if (!isClosed.getAndSet(true)) {
            Isolation.fixtureStopped(url);
        }
        if (process == null) {
            return;
        }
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
