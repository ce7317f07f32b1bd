import java.io.IOException;
import java.net.HttpURLConnection;
import java.net.Proxy;
import java.net.URI;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.security.SecureRandom;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashSet;
import java.util.HexFormat;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Objects;
import java.util.UUID;
import java.util.concurrent.ConcurrentSkipListMap;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.Predicate;
import java.util.regex.Pattern;

/**
 * A minimal Palisade client in one file. Each object takes one exclusive lock with a fencing token, in its own session,
 * through the HTTP API. The class reads {@code PALISADE_URL}, {@code PALISADE_TOKEN_FILE} and
 * {@code PALISADE_CLUSTER_ID}. To try it, run {@code java FencedLock.java report s3://reports/daily 2}, which holds a
 * lock for 2 s.
 *
 * <p>The class verifies that responses come from Palisade, and fails over between URLs. It has these limitations:
 *
 * <ul>
 * <li>Only the first address of a host name is used.
 * <li>No SNI is sent for a host name without a dot.
 * <li>The {@code Retry-After} header is ignored, and nothing is logged.
 * <li>The mode of the token file is not checked.
 * <li>The CAs come from {@code -Djavax.net.ssl.trustStore}, and are not reloaded.
 * <li>If the session ends during a wait, or the cluster is restored from a backup, you must create a new object.
 * <li>{@code PALISADE_CLUSTER_ID} has no effect with a proxy that does not send the {@code Palisade-Cluster} header.
 * </ul>
 */
public final class FencedLock {
    /** Holds the lock KEY for SECONDS. Exits with 64 for bad usage, 84 for a lost lock, and 69 for other errors. */
    public static void main(String[] args) throws InterruptedException {
        if (args.length != 3 || !args[2].matches("[0-9]{1,8}")) {
            System.err.println("usage: java FencedLock.java KEY RESOURCE SECONDS");
            System.exit(64);
        }
        try {
            var lock = new FencedLock(args[0], Duration.ofMillis(Long.getLong("ttl.ms", 30_000)));
            try {
                System.out.println("write with fence " + lock.acquire(args[1]));
                // Take over at the resource first. Send the fence with every write, and stop when the lock is lost.
                lock.holdFor(Duration.ofSeconds(Long.parseLong(args[2])));
            } finally {
                lock.release();
            }
            System.out.println("released");
        } catch (IOException e) {
            System.err.println(e.getMessage());
            System.exit(e instanceof LostException ? 84 : 69);
        }
    }

    /** Thrown when the lock is no longer held. Another client may already hold the lock. */
    public static final class LostException extends IOException {
        private static final long serialVersionUID = 1;

        LostException(String why) {
            super("the lock is no longer held: " + why);
        }
    }

    /** System.nanoTime stands still while the machine sleeps, and the wall clock can be set back. So both count. */
    private record Moment(long nanos, long wallMs) {
        static Moment now() {
            return new Moment(System.nanoTime(), System.currentTimeMillis());
        }

        long agoMs() {
            return Math.max((System.nanoTime() - nanos) / 1_000_000, System.currentTimeMillis() - wallMs);
        }
    }

    /** One request to one URL, on a connection of its own. */
    private record Attempt(int url, HttpURLConnection connection, Moment sent) {
        void close() {
            inBackground(connection::disconnect);
        }
    }

    /** What an attempt has shown. A refusal is a real one, and a wrong URL serves something else than the cluster. */
    private enum Kind { SUCCESS, REFUSAL, WRONG_URL, FAILURE }

    private record Outcome(Attempt attempt, Kind kind, Answer answer) {}

    /** Use your JSON library instead of these regular expressions. */
    private record Answer(int status, String body) {
        /** A string field. */
        String text(String name) {
            var found = Pattern.compile("\"" + name + "\"\\s*:\\s*\"((?:[^\"\\\\]++|\\\\.)*+)\"").matcher(body);
            return found.find() ? found.group(1).replaceAll("\\\\([\"\\\\/])", "$1") : "";
        }

        /** Whether a field has a value that matches a regular expression. */
        boolean has(String name, String value) {
            return Pattern.compile("\"" + name + "\"\\s*:\\s*" + value + "\\s*[,}]").matcher(body).find();
        }

        boolean isProblem() {
            return status >= 400 && has("status", "" + status) && !text("code").isEmpty();
        }

        String problem() {
            return text("code") + ": " + text("detail");
        }
    }

    private static final String RENEW = "/v1/sessions/renew";
    private static final String CLUSTER_ID = "/v1/cluster/id";
    private static final String EMPTY = "\\s*\\{\\s*}\\s*";
    private static final int ATTEMPTS_MAX = 8;
    private static final String LOOPBACK = "localhost|127(\\.[0-9]+){3}|\\[::1]";

    private final List<String> urls = new ArrayList<>();
    private final AtomicInteger turn = new AtomicInteger();
    private final Map<String, String> troubles = new ConcurrentSkipListMap<>();
    /** The cluster that each URL has named. */
    private final Map<String, String> clusters = new ConcurrentSkipListMap<>();
    private final String tokenFile = System.getenv().getOrDefault("PALISADE_TOKEN_FILE", "");
    private final String pin = System.getenv().getOrDefault("PALISADE_CLUSTER_ID", "").strip().toLowerCase(Locale.ROOT);
    private final String key;
    private final long ttlMs;
    private final String session;
    private final Thread renewer = new Thread(this::renew, "palisade-renewer");
    private volatile String token = "";
    private volatile String cluster = pin;
    private volatile String answering = "";
    private volatile boolean reached;
    private Moment renewed;
    private String lost;
    private boolean released;

    /** Opens a session in the key's shard, and starts a daemon thread that renews the session. */
    public FencedLock(String key, Duration ttl) throws IOException, InterruptedException {
        var given = System.getenv().getOrDefault("PALISADE_URL", "");
        var nodes = System.getenv().getOrDefault("PALISADE_ENDPOINTS", "");
        if (given.isBlank() && !nodes.matches("([\\s,]|(" + LOOPBACK + "):[0-9]+)*")) {
            throw new IOException("PALISADE_ENDPOINTS names a remote cluster; hint: set PALISADE_URL to its HTTP API");
        }
        for (var url : (given.isBlank() ? "127.0.0.1:7701,127.0.0.1:7702,127.0.0.1:7703" : given).split(",")) {
            if (!url.isBlank()) {
                urls.add(parse(url.strip()));
            }
        }
        if (urls.isEmpty()) {
            throw new IOException("PALISADE_URL has no URL; hint: set a URL such as http://127.0.0.1:7701");
        }
        if (!pin.matches("|[0-9a-f]{16}|[0-9a-f]{32}(-[0-9a-f]{16})?")) {
            throw new IOException(
                    "invalid PALISADE_CLUSTER_ID; hint: use the 16 hexadecimal digits that `palisade status` prints");
        }
        if (!tokenFile.isEmpty() && !readToken()) {
            throw new IOException("cannot read a token from " + tokenFile
                    + "; hint: check PALISADE_TOKEN_FILE, and save the file as UTF-8");
        }
        this.key = key;
        ttlMs = ttl.toMillis();
        var random = new byte[16];
        new SecureRandom().nextBytes(random);
        var secret = HexFormat.of().formatHex(random);
        var open = "{\"secret\":\"" + secret + "\",\"ttl_ms\":" + ttlMs
                + ",\"key\":" + quote(key) + ",\"owner\":" + quote("java:" + ProcessHandle.current().pid()) + "}";
        try {
            if (pin.isEmpty() && urls.size() > 1) {
                checkUrls();
            }
            // A repeated open renews nothing, so the lease counts from the first attempt.
            renewed = Moment.now();
            session = post("/v1/sessions/open", open, 0, it -> it.status() == 200
                    && it.text("session").endsWith(secret) && it.has("ttl_ms", "[0-9]+")).text("session");
        } catch (LostException e) {
            throw new IOException("cannot open a session: " + (troubles.isEmpty() ? e.getMessage() : troubles), e);
        }
        renewer.setDaemon(true);
        renewer.start();
    }

    /** With URLs of two clusters, a lock could have two holders. Once one URL has answered, the others get 1 s. */
    private void checkUrls() throws IOException, InterruptedException {
        Predicate<Answer> isId = it -> it.status() == 200 && it.has("cluster", "\"[0-9a-f]{16}\"");
        renewed = Moment.now();
        post(CLUSTER_ID, "{}", 0, isId);
        var answers = new CountDownLatch(urls.size());
        for (int url = 0; url < urls.size(); url++) {
            var attempt = prepare(url, CLUSTER_ID, 0);
            inBackground(() -> {
                exchange(attempt, CLUSTER_ID, "{}", isId);
                answers.countDown();
            });
        }
        answers.await(1, TimeUnit.SECONDS);
        if (new HashSet<>(clusters.values()).size() > 1) {
            throw new IOException("the URLs lead to different clusters: " + clusters
                    + "; hint: correct the URLs, or set PALISADE_CLUSTER_ID");
        }
    }

    /** Waits in the key's queue until the lock is granted, and returns the fencing token. Call this only once. */
    public String acquire(String resource) throws IOException, InterruptedException {
        long waitMs = Math.min(ttlMs / 3, 60_000);
        var request = "{\"session\":" + quote(session) + ",\"ticket\":1,\"key\":" + quote(key)
                + ",\"resource\":" + quote(resource) + ",\"wait_ms\":" + waitMs + "}";
        Predicate<Answer> isReal = it -> it.has("ticket", "1") && switch (it.text("state")) {
            case "queued" -> it.status() == 202;
            case "granted" -> it.status() == 200 && it.text("key").equals(key)
                    && !it.text("fence").isEmpty() && !it.text("epoch").isEmpty();
            default -> false;
        };
        while (true) {
            // The same ticket keeps the place in the queue, and cannot be granted twice.
            var answer = post("/v1/locks/acquire", request, waitMs, isReal);
            if (answer.text("state").equals("granted")) {
                remainingMs();
                return answer.text("fence");
            }
        }
    }

    /** Returns the ID of the cluster. After {@link #acquire}, take over at the resource with the fence and this ID. */
    public String cluster() {
        return answering;
    }

    /**
     * Returns how many milliseconds the lock stays valid if no further renewal succeeds. This method checks the clock,
     * so it detects a pause of the JVM.
     *
     * @throws LostException if the lock was lost or released
     */
    public synchronized long remainingMs() throws LostException {
        if (released) {
            throw new LostException("it was released");
        }
        return leaseMs();
    }

    /**
     * Waits for the given time.
     *
     * @throws LostException as soon as the lock is lost
     */
    public synchronized void holdFor(Duration time) throws LostException, InterruptedException {
        for (var began = Moment.now(); began.agoMs() < time.toMillis(); ) {
            wait(Math.min(remainingMs(), 100));
        }
    }

    /**
     * Releases the lock and closes the session. Call this method after your work has stopped.
     *
     * @throws LostException if the lock was already lost
     */
    public void release() throws IOException, InterruptedException {
        synchronized (this) {
            released = true;
        }
        try {
            var request = "{\"session\":" + quote(session) + ",\"ticket\":1}";
            var outcome = post("/v1/release", request, 0, it -> it.status() == 200 && !it.text("outcome").isEmpty())
                    .text("outcome");
            renewer.interrupt();
            renewer.join();
            try {
                post("/v1/sessions/close", sessionOnly(), 0, it -> it.status() == 200 && it.body().matches(EMPTY));
            } catch (LostException e) {
                // The lock was released in time, and the session ends either way.
            }
            if (outcome.equals("forced")) {
                throw new LostException("an operator released the lock by force");
            }
        } finally {
            renewer.interrupt();
        }
    }

    private synchronized long leaseMs() throws LostException {
        long left = ttlMs - Math.min(ttlMs / 10, 1_000) - renewed.agoMs();
        if (left <= 0) {
            lose("the session was not renewed in time: " + troubles);
        }
        if (lost != null) {
            throw new LostException(lost);
        }
        return left;
    }

    /** What is lost stays lost, whatever answer comes later. The session then expires by itself. */
    private synchronized void lose(String why) {
        lost = lost == null ? why : lost;
        notifyAll();
    }

    private void renew() {
        try {
            while (true) {
                while (sinceRenewalMs() < ttlMs / 3) {
                    Thread.sleep(50);
                }
                post(RENEW, sessionOnly(), 0, it -> it.status() == 200 && it.has("lost_tickets", "\\[[0-9,\\s]*]"));
            }
        } catch (InterruptedException | LostException e) {
            // The lock is released or lost, and nothing is left to renew.
        } catch (IOException e) {
            lose(e.getMessage());
        }
    }

    private synchronized long sinceRenewalMs() {
        return renewed.agoMs();
    }

    /** Takes a renewal. One that was sent later may succeed after another, and still lengthens the lease. */
    private synchronized void extend(Answer answer, Moment sent) throws LostException {
        if (!answer.has("lost_tickets", "\\[\\s*]")) {
            lose("an operator released the lock by force");
        }
        leaseMs();
        renewed = sent.nanos() - renewed.nanos() > 0 ? sent : renewed;
    }

    /**
     * Sends a request to one URL after the other, until it succeeds, is refused or the lease is over. An attempt that
     * is slow stays open while the next is made, so no answer is discarded for being late.
     */
    private Answer post(String path, String body, long waitMs, Predicate<Answer> isSuccess)
            throws IOException, InterruptedException {
        var open = new ArrayList<Attempt>();
        var outcomes = new LinkedBlockingQueue<Outcome>();
        var wrongUrls = new HashSet<Integer>();
        try {
            for (int attempts = 1, refusals = 0, at = turn.get(); ; attempts++, at = (at + 1) % urls.size()) {
                long leaseMs = leaseMs();
                long intervalMs = waitMs > 0 ? waitMs + 5_000 : Math.max(50, Math.min(leaseMs / 6, 3_000));
                if (open.size() == ATTEMPTS_MAX) {
                    open.remove(ATTEMPTS_MAX / 2).close();
                }
                var newest = prepare(at, path, waitMs);
                open.add(newest);
                inBackground(() -> outcomes.add(exchange(newest, path, body, isSuccess)));
                while (open.contains(newest) && newest.sent().agoMs() < intervalMs) {
                    var outcome = outcomes.poll(25, TimeUnit.MILLISECONDS);
                    leaseMs();
                    if (outcome == null) {
                        continue;
                    }
                    if (outcome.kind() == Kind.SUCCESS) {
                        turn.set(outcome.attempt().url());
                        if (path.equals(RENEW)) {
                            // The attempts that were sent later stay open.
                            open.subList(open.indexOf(outcome.attempt()) + 1, open.size()).clear();
                        }
                        return outcome.answer();
                    }
                    open.remove(outcome.attempt());
                    // One refusal may be the fault of one proxy, and none ends the renewals.
                    if (outcome.kind() == Kind.REFUSAL && !path.equals(RENEW) && ++refusals > urls.size()) {
                        throw new IOException(outcome.answer().problem());
                    }
                    if (outcome.kind() == Kind.WRONG_URL && !reached) {
                        wrongUrls.add(outcome.attempt().url());
                    }
                }
                troubles.putIfAbsent(urls.get(at), "no response in time");
                if (attempts > 1 && wrongUrls.size() == urls.size()) {
                    throw new IOException("no URL serves the cluster's HTTP API: " + troubles
                        + "; hint: check the cluster ID, and use the HTTP port, not the admin port");
                }
                if (attempts % urls.size() == 0 && !open.contains(newest)) {
                    Thread.sleep(Math.min(ThreadLocalRandom.current().nextLong(50, 150), leaseMs / 6));
                }
            }
        } finally {
            open.forEach(Attempt::close);
        }
    }

    private Attempt prepare(int url, String path, long waitMs) throws IOException {
        var connection = (HttpURLConnection) URI.create(urls.get(url) + path).toURL().openConnection(Proxy.NO_PROXY);
        connection.setDoOutput(true);
        connection.setInstanceFollowRedirects(false);
        connection.setConnectTimeout((int) ttlMs);
        connection.setReadTimeout((int) (waitMs + ttlMs));
        // A kept connection could lead to the one bad proxy behind a load balancer again and again.
        connection.setRequestProperty("Connection", "close");
        connection.setRequestProperty("Accept-Encoding", "identity");
        connection.setRequestProperty("Content-Type", "application/json");
        if (!cluster.isEmpty()) {
            connection.setRequestProperty("Palisade-Cluster", cluster);
        }
        if (!tokenFile.isEmpty()) {
            // A pipe can be read only once.
            if (Files.isRegularFile(Path.of(tokenFile))) {
                readToken();
            }
            connection.setRequestProperty("Authorization", "Bearer " + token);
        }
        return new Attempt(url, connection, Moment.now());
    }

    /** Makes an attempt. Only a proxy's answer to this very attempt, for this client's cluster, has any effect. */
    private Outcome exchange(Attempt attempt, String path, String body, Predicate<Answer> isSuccess) {
        var connection = attempt.connection();
        var nonce = UUID.randomUUID().toString().replace("-", "");
        connection.setRequestProperty("Palisade-Request", nonce);
        try {
            connection.getOutputStream().write(body.getBytes(StandardCharsets.UTF_8));
            int status = connection.getResponseCode();
            Answer answer;
            try (var input = status < 400 ? connection.getInputStream() : connection.getErrorStream()) {
                var bytes = input == null ? new byte[0] : input.readNBytes(1 << 20);
                answer = new Answer(status, new String(bytes, StandardCharsets.UTF_8));
            }
            var echo = connection.getHeaderField("Palisade-Answer");
            var named = Objects.requireNonNullElse(connection.getHeaderField("Palisade-Cluster"), "");
            var mayPass = status < 300 || status == 408 || status == 421 || status == 429 || status >= 500;
            var fits = answer.isProblem() || isSuccess.test(answer);
            if (fits && echo == null && (status < 300 || !mayPass)) {
                return failure(attempt, Kind.WRONG_URL, "the response is not from a proxy of 0.1.5 or later (upgrade "
                        + "the proxy, or let the gateway pass the header Palisade-Answer)");
            }
            if (!fits || !nonce.equals(echo)) {
                return failure(attempt, mayPass ? Kind.FAILURE : Kind.WRONG_URL, "the response (status " + status
                        + ") is not from Palisade's HTTP API");
            }
            if (!named.isEmpty()) {
                clusters.put(urls.get(attempt.url()), named);
            }
            if (answer.text("code").equals("other_cluster") || !isOwnCluster(named)) {
                return failure(attempt, Kind.WRONG_URL,
                        "the proxy belongs to cluster " + named + ", not to cluster " + cluster);
            }
            answering = named;
            reached = true;
            if (answer.isProblem()) {
                if (status == 410) {
                    lose(answer.text("detail"));
                }
                troubles.put(urls.get(attempt.url()), answer.problem());
                return new Outcome(attempt, mayPass ? Kind.FAILURE : Kind.REFUSAL, answer);
            }
            troubles.remove(urls.get(attempt.url()));
            if (path.equals(RENEW)) {
                extend(answer, attempt.sent());
            }
            return new Outcome(attempt, Kind.SUCCESS, answer);
        } catch (IOException | RuntimeException e) {
            // A connection that another thread has closed can throw either.
            return failure(attempt, Kind.FAILURE, e + " (the URL must use the HTTP port, not the binary port)");
        }
    }

    private Outcome failure(Attempt attempt, Kind kind, String why) {
        troubles.put(urls.get(attempt.url()), why);
        return new Outcome(attempt, kind, null);
    }

    /** Without a pin, the first cluster that answers is the client's own. Only a proxy can check a pin of 32 digits. */
    private synchronized boolean isOwnCluster(String named) {
        cluster = cluster.isEmpty() ? named : cluster;
        return cluster.endsWith(named) || cluster.length() == 32;
    }

    private static void inBackground(Runnable work) {
        var thread = new Thread(work, "palisade-attempt");
        thread.setDaemon(true);
        thread.start();
    }

    /** Returns what a request's path is added to. */
    private String parse(String url) throws IOException {
        var base = (url.contains("://") ? url : "http://" + url).replaceAll("/+$", "");
        var advice = "invalid PALISADE_URL; hint: use http://HOST:PORT or https://HOST:PORT, separated by commas";
        URI uri;
        try {
            uri = URI.create(base);
        } catch (IllegalArgumentException e) {
            throw new IOException(advice, e);
        }
        if (url.startsWith("unix:") || !base.matches("(?i)https?://[^?#]+") || uri.getHost() == null) {
            throw new IOException(advice);
        }
        var isLoopback = uri.getHost().matches(LOOPBACK);
        if (!tokenFile.isEmpty() && !isLoopback && !uri.getScheme().equalsIgnoreCase("https")) {
            throw new IOException("cannot send the token unencrypted to " + uri + "; hint: use https://");
        }
        return base;
    }

    /** Keeps the last token while the file is being replaced. */
    private boolean readToken() {
        try {
            var text = Files.readString(Path.of(tokenFile)).replace("\uFEFF", "").strip();
            token = text.matches("[!-~]+") ? text : token;
            return !token.isEmpty();
        } catch (IOException e) {
            return false;
        }
    }

    private String sessionOnly() {
        return "{\"session\":" + quote(session) + "}";
    }

    private static String quote(String text) {
        var json = new StringBuilder("\"");
        for (char c : text.toCharArray()) {
            json.append(c < ' ' || c > '~' || c == '"' || c == '\\' ? String.format("\\u%04x", (int) c) : c);
        }
        return json.append('"').toString();
    }
}
