import java.io.IOException;
import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse;
import java.nio.file.Files;
import java.nio.file.Path;
import java.security.SecureRandom;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HexFormat;
import java.util.List;
import java.util.Set;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.LongSupplier;
import java.util.regex.Pattern;

/** One fenced lock in a session of its own, by Palisade's HTTP API. See docs/java.md. */
public final class FencedLock {
    public static void main(String[] args) throws InterruptedException {
        if (args.length != 3 || !args[2].matches("[0-9]{1,8}")) {
            System.err.println("usage: java FencedLock.java KEY RESOURCE SECONDS");
            System.exit(64);
        }
        try {
            var lock = new FencedLock(args[0], Duration.ofMillis(Long.getLong("ttl.ms", 30_000)));
            try {
                System.out.println("write with fence " + lock.acquire(args[1]));
                // Your work goes here. Send the fence with every write, and stop when the lock is lost.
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

    /** The lock may be another's by now. */
    public static final class LostException extends IOException {
        private static final long serialVersionUID = 1;

        LostException(String why) {
            super("the lock is lost: " + why);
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

    private record Answer(int status, String body, Moment sent) {
        /** A string field, with its escapes. Use your JSON library instead. */
        String text(String name) {
            var found = Pattern.compile("\"" + name + "\"\\s*:\\s*\"((?:[^\"\\\\]++|\\\\.)*+)\"").matcher(body);
            return found.find() ? found.group(1).replaceAll("\\\\([\"\\\\/])", "$1") : "";
        }

        Answer orThrow() throws IOException {
            if (status == 200 || status == 202) {
                return this;
            }
            throw new IOException(text("code").isEmpty()
                    ? "status " + status + " is no answer of the HTTP API: is this the administration port?"
                    : text("code") + ": " + text("detail"));
        }
    }

    private static final Set<Integer> REPEAT = Set.of(408, 429, 502, 503, 504);
    private static final Pattern LOST_TICKET = Pattern.compile("\"lost_tickets\"\\s*:\\s*\\[\\s*[0-9]");

    // With HTTP/1.1 each request has a connection to itself, so a wait cannot hold a renewal up.
    private final HttpClient http =
            HttpClient.newBuilder().version(HttpClient.Version.HTTP_1_1).proxy(HttpClient.Builder.NO_PROXY).build();
    private final List<URI> proxies = new ArrayList<>();
    private final AtomicInteger turn = new AtomicInteger();
    private final String tokenFile = System.getenv().getOrDefault("PALISADE_TOKEN_FILE", "");
    private final String key;
    private final long ttlMs;
    private final String session;
    private final Thread renewer = new Thread(this::renew, "palisade-renewer");
    private volatile String trouble = "no proxy has answered";
    private Moment renewed;
    private String lost;
    private boolean released;

    /** Opens a session in the shard of the key, and begins to renew it. */
    public FencedLock(String key, Duration ttl) throws IOException, InterruptedException {
        var urls = System.getenv().getOrDefault("PALISADE_URL", "");
        for (var url : (urls.isBlank() ? "127.0.0.1:7701,127.0.0.1:7702,127.0.0.1:7703" : urls).split(",")) {
            if (!url.isBlank()) {
                proxies.add(parse(url.strip()));
            }
        }
        if (proxies.isEmpty()) {
            throw new IOException("PALISADE_URL names no URL");
        }
        this.key = key;
        ttlMs = ttl.toMillis();
        var secret = new byte[16];
        new SecureRandom().nextBytes(secret);
        var open = "{\"secret\":\"" + HexFormat.of().formatHex(secret) + "\",\"ttl_ms\":" + ttlMs
                + ",\"key\":" + quote(key) + ",\"owner\":" + quote("java:" + ProcessHandle.current().pid()) + "}";
        // A repeated open renews nothing, so the lease counts from the first try.
        renewed = Moment.now();
        try {
            session = post("/v1/sessions/open", open, () -> 5_000).orThrow().text("session");
        } catch (LostException e) {
            throw new IOException("cannot open a session: " + trouble, e);
        }
        renewer.setDaemon(true);
        renewer.start();
    }

    /** Waits in the key's queue, and returns the fence. Call it once. */
    public String acquire(String resource) throws IOException, InterruptedException {
        long waitMs = Math.min(ttlMs / 3, 60_000);
        var request = "{\"session\":" + quote(session) + ",\"ticket\":1,\"key\":" + quote(key)
                + ",\"resource\":" + quote(resource) + ",\"wait_ms\":" + waitMs + "}";
        while (true) {
            // The same ticket keeps the place in the queue, and cannot be granted twice.
            var answer = post("/v1/locks/acquire", request, () -> waitMs + 5_000).orThrow();
            if (answer.text("state").equals("granted")) {
                remainingMs();
                return answer.text("fence");
            }
        }
    }

    /** How long the lock may be relied on without a further renewal. It reads the clock, so it sees a pause. */
    public synchronized long remainingMs() throws LostException {
        if (released) {
            throw new LostException("it was released");
        }
        return leaseMs();
    }

    /** Returns after this time, or throws as soon as the lock is lost. */
    public synchronized void holdFor(Duration time) throws LostException, InterruptedException {
        for (var began = Moment.now(); began.agoMs() < time.toMillis(); ) {
            wait(Math.min(remainingMs(), 100));
        }
    }

    /** Call it when the work has stopped. It throws if the lock was lost before. */
    public void release() throws IOException, InterruptedException {
        synchronized (this) {
            released = true;
        }
        try {
            var request = "{\"session\":" + quote(session) + ",\"ticket\":1}";
            var outcome = post("/v1/release", request, () -> 5_000).orThrow().text("outcome");
            renewer.interrupt();
            renewer.join();
            post("/v1/sessions/close", sessionOnly(), () -> 5_000).orThrow();
            if (outcome.equals("forced")) {
                throw new LostException("an operator has released it by force");
            }
        } finally {
            renewer.interrupt();
        }
    }

    private synchronized long leaseMs() throws LostException {
        long left = ttlMs - Math.min(ttlMs / 10, 1_000) - renewed.agoMs();
        if (left <= 0) {
            lose("no renewal was answered in time: " + trouble);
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
                var answer = post("/v1/sessions/renew", sessionOnly(),
                        () -> Math.max(50, Math.min((ttlMs - sinceRenewalMs()) / 3, 3_000)));
                if (answer.status() != 200) {
                    trouble = answer.text("detail");
                    Thread.sleep(250);
                    continue;
                }
                synchronized (this) {
                    if (LOST_TICKET.matcher(answer.body()).find()) {
                        lose("an operator has released it by force");
                    }
                    leaseMs();
                    renewed = answer.sent();
                }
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

    /** Repeats a request at one proxy after the other, until it is answered or the lease is over. */
    private Answer post(String path, String body, LongSupplier patienceMs) throws IOException, InterruptedException {
        for (int tries = 1; ; tries++) {
            leaseMs();
            int at = turn.get();
            var request = HttpRequest.newBuilder(proxies.get(at).resolve(path))
                    .header("Content-Type", "application/json").POST(HttpRequest.BodyPublishers.ofString(body));
            if (!tokenFile.isEmpty()) {
                request.header("Authorization", "Bearer " + token());
            }
            var sent = Moment.now();
            var pending = http.sendAsync(request.build(), HttpResponse.BodyHandlers.ofString());
            try {
                var response = pending.get(patienceMs.getAsLong(), TimeUnit.MILLISECONDS);
                var answer = new Answer(response.statusCode(), response.body(), sent);
                if (answer.status() == 410) {
                    lose(answer.text("detail"));
                    leaseMs();
                }
                if (!REPEAT.contains(answer.status())) {
                    return answer;
                }
                trouble = proxies.get(at) + ": status " + answer.status() + " " + answer.text("detail");
            } catch (ExecutionException e) {
                trouble = proxies.get(at) + ": " + e.getCause() + ". Is it an HTTP port, and not the binary one?";
            } catch (TimeoutException e) {
                trouble = proxies.get(at) + ": no answer in time";
            } finally {
                pending.cancel(true);
            }
            turn.compareAndSet(at, (at + 1) % proxies.size());
            if (tries % proxies.size() == 0) {
                Thread.sleep(ThreadLocalRandom.current().nextLong(50, 150));
            }
        }
    }

    private URI parse(String url) throws IOException {
        var advice = "PALISADE_URL: give http://HOST:PORT or https://HOST:PORT, and commas between several";
        URI uri;
        try {
            uri = URI.create(url.contains("://") ? url : "http://" + url);
            HttpRequest.newBuilder(uri);
        } catch (IllegalArgumentException e) {
            throw new IOException(advice, e);
        }
        if (url.startsWith("unix:")) {
            throw new IOException(advice);
        }
        var isLoopback = uri.getHost().matches("localhost|127(\\.[0-9]+){3}|\\[::1]");
        if (!tokenFile.isEmpty() && !isLoopback && !uri.getScheme().equalsIgnoreCase("https")) {
            throw new IOException("the token would travel unencrypted to " + uri + ": use https://");
        }
        return uri;
    }

    private String token() throws IOException {
        var token = Files.isReadable(Path.of(tokenFile)) ? Files.readString(Path.of(tokenFile)) : "";
        token = token.replace("\uFEFF", "").strip();
        if (!token.matches("[!-~]+")) {
            throw new IOException("PALISADE_TOKEN_FILE: cannot read a token from " + tokenFile);
        }
        return token;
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
