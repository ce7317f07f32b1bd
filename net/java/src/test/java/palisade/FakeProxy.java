package palisade;

import com.sun.net.httpserver.HttpExchange;
import com.sun.net.httpserver.HttpServer;
import java.io.IOException;
import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.nio.charset.StandardCharsets;
import java.util.List;
import java.util.Map;
import java.util.Queue;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.stream.Collectors;

/** Keeps sessions as a proxy does, and gives scripted answers to all else. */
final class FakeProxy implements AutoCloseable {
    /** The answer to a session's first claim, for the key k. */
    static final String GRANTED = "200 {'state':'granted','ticket':1,'key':'k','fence':'k@1/1','epoch':'1'}";

    private final HttpServer server = HttpServer.create(new InetSocketAddress(InetAddress.getLoopbackAddress(), 0), 0);
    private final Map<String, Queue<String>> scripts = new ConcurrentHashMap<>();
    private final Queue<Map.Entry<String, Json>> requests = new ConcurrentLinkedQueue<>();

    /** The path and the value of each request with the header Palisade-Job. */
    final Queue<String> jobs = new ConcurrentLinkedQueue<>();
    /** The ID that answers name, or null. */
    volatile String cluster;
    /** Runs before an open is answered. */
    volatile Runnable onOpen = () -> { };

    FakeProxy() throws IOException {
        server.createContext("/", this::serve);
        server.start();
        script("/v1/keys/shard", "200 {'shard':0,'shards':1}");
        script(Request.RELEASE, "200 {'outcome':'cancelled'}");
        script(Request.RENEW, "200 {'lost_tickets':[]}");
        script(Request.CLOSE, "200 {}");
    }

    /** Each answer is a status and a body with single quotes. The last is repeated. */
    FakeProxy script(String path, String... answers) {
        scripts.put(path, new ConcurrentLinkedQueue<>(List.of(answers)));
        return this;
    }

    FakeProxy unscript(String path) {
        scripts.remove(path);
        return this;
    }

    static String problem(int status, String code, String members) {
        return status + " {'status':" + status + ",'code':'" + code + "'" + members + "}";
    }

    String url() {
        return "localhost:" + server.getAddress().getPort();
    }

    Client.Builder builder() {
        return new Client.Builder(Map.of()).url(url());
    }

    /** One member of each request to the path. */
    List<Object> sent(String path, String member) {
        return requests.stream().filter(request -> request.getKey().equals(path))
                .map(request -> request.getValue().get(member).value()).toList();
    }

    private String answer(String path, Json body) {
        requests.add(Map.entry(path, body));
        if (path.equals(Request.OPEN)) {
            onOpen.run();
        }
        var script = scripts.get(path);
        if (script != null) {
            return script.size() > 1 ? script.remove() : script.element();
        }
        return switch (path) {
            case Request.OPEN ->
                    "200 {'session':'0-1." + body.get("secret").text() + "','session_id':'0-1','ttl_ms':30000}";
            case Request.CLUSTER_ID -> "200 {'cluster':'" + (cluster != null ? cluster : "0123456789abcdef") + "'}";
            // Timing decides whether concurrent calls go in a batch.
            case Request.BATCH -> body.get("calls").list().stream()
                    .map(call -> answer(call.get("path").text(), call.get("body")))
                    .map(part -> "{'status':" + part.substring(0, 3) + ",'body':" + part.substring(4) + "}")
                    .collect(Collectors.joining(",", "200 {'answers':[", "]}"));
            default -> "404 <html>";
        };
    }

    private void serve(HttpExchange exchange) throws IOException {
        String path = exchange.getRequestURI().getPath();
        var body = Json.parse(exchange.getRequestBody().readAllBytes());
        exchange.getRequestHeaders().getOrDefault("Palisade-Job", List.of()).forEach(job -> jobs.add(path + " " + job));
        String answer = answer(path, body);
        exchange.getResponseHeaders().add("Content-Type", path.equals(Request.WATCH) ? "text/event-stream" : "any/any");
        exchange.getResponseHeaders().add("Palisade-Answer", exchange.getRequestHeaders().getFirst("Palisade-Request"));
        if (cluster != null) {
            exchange.getResponseHeaders().add("Palisade-Cluster", cluster);
        }
        try (exchange) {
            exchange.sendResponseHeaders(Integer.parseInt(answer.substring(0, 3)), 0);
            exchange.getResponseBody().write(answer.substring(4).replace('\'', '"').getBytes(StandardCharsets.UTF_8));
        }
    }

    @Override
    public void close() {
        server.stop(0);
    }
}
