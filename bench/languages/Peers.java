import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.net.Socket;
import java.net.URI;
import java.util.Base64;
import java.util.concurrent.ThreadLocalRandom;

/** The peers' locks with the JDK alone, because Debian has no Java library for Redis or etcd. */
final class Peers {
    private static final long RETRY_MS = 100;

    /** The lock of the Redis manual, on a blocking connection for each caller. */
    static final class Redis implements Workload.Locker {
        private static final String RELEASE =
                "if redis.call('GET', KEYS[1]) ~= ARGV[1] then return 0 end return redis.call('DEL', KEYS[1])";

        private final Socket socket;
        private final BufferedReader answers;
        private final String script;

        Redis(String address) throws IOException {
            URI server = URI.create("redis://" + address);
            socket = new Socket(server.getHost(), server.getPort());
            answers = new BufferedReader(new InputStreamReader(socket.getInputStream(), UTF_8));
            // A string is answered as its length and then itself.
            ask("SCRIPT", "LOAD", RELEASE);
            script = answers.readLine();
        }

        @Override
        public AutoCloseable lock(String key) throws IOException, InterruptedException {
            String token = Workload.randomDigits();
            while (!ask("SET", key, token, "NX", "PX", "30000").equals("+OK")) {
                Thread.sleep(RETRY_MS);
            }
            return () -> ask("EVALSHA", script, "1", key, token);
        }

        private String ask(String... words) throws IOException {
            var command = new StringBuilder("*").append(words.length).append("\r\n");
            for (String word : words) {
                command.append('$').append(word.length()).append("\r\n").append(word).append("\r\n");
            }
            socket.getOutputStream().write(command.toString().getBytes(UTF_8));
            String answer = answers.readLine();
            if (answer == null || answer.startsWith("-")) {
                throw new IOException("Redis answered " + answer);
            }
            return answer;
        }
    }

    /** A key under the caller's lease that is created if it is absent, through etcd's JSON gateway. */
    static final class Etcd implements Workload.Locker {
        private static final String TAKE = """
                {"compare": [{"key": "%1$s", "target": "CREATE", "create_revision": 0}],
                 "success": [{"request_put": {"key": "%1$s", "lease": "%2$s"}}]}""";

        private final String address;
        private final long lease = ThreadLocalRandom.current().nextLong(1, Long.MAX_VALUE);

        Etcd(String address) throws IOException {
            this.address = address;
            post("lease/grant", "{\"TTL\": 3600, \"ID\": \"" + lease + "\"}");
        }

        @Override
        public AutoCloseable lock(String key) throws IOException, InterruptedException {
            String name = Base64.getEncoder().encodeToString(key.getBytes(UTF_8));
            while (!post("kv/txn", TAKE.formatted(name, lease)).contains("\"succeeded\":true")) {
                Thread.sleep(RETRY_MS);
            }
            return () -> post("kv/deleterange", "{\"key\": \"" + name + "\"}");
        }

        private String post(String path, String body) throws IOException {
            var request = URI.create("http://" + address + "/v3/" + path).toURL().openConnection();
            request.setDoOutput(true);
            request.setRequestProperty("Content-Type", "application/json");
            request.getOutputStream().write(body.getBytes(UTF_8));
            try (var answer = request.getInputStream()) {
                return new String(answer.readAllBytes(), UTF_8);
            }
        }
    }
}
