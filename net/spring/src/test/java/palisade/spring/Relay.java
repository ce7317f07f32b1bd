package palisade.spring;

import java.io.IOException;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.net.Socket;
import java.net.URI;
import java.nio.charset.StandardCharsets;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicReference;
import java.util.function.Predicate;
import palisade.Client;

/** Forwards connections to the node, and lets a test delay or drop the responses. */
final class Relay implements AutoCloseable {
    /** Text that only a write contains. */
    static final String WRITE = "\"changes\"";

    volatile boolean isDown;
    /** Gets each request that the node has answered. For false, the connection breaks instead of responding. */
    volatile Predicate<String> responds = request -> true;
    private final ServerSocket listener = new ServerSocket(0, 50, InetAddress.getByName("127.0.0.1"));

    Relay() throws IOException {
        var node = URI.create(NodeTest.cluster.url());
        NodeTest.aside(() -> {
            while (true) {
                var front = listener.accept();
                var back = new Socket(node.getHost(), node.getPort());
                var request = new AtomicReference<>("");
                forward(front, back, bytes -> {
                    request.accumulateAndGet(bytes, String::concat);
                    return !isDown;
                });
                forward(back, front, bytes -> responds.test(request.getAndSet("")));
            }
        });
    }

    private static void forward(Socket from, Socket to, Predicate<String> passes) {
        NodeTest.aside(() -> {
            try (from; to) {
                byte[] buffer = new byte[65_536];
                while (true) {
                    int count = from.getInputStream().read(buffer);
                    if (count < 0 || !passes.test(new String(buffer, 0, count, StandardCharsets.ISO_8859_1))) {
                        return null;
                    }
                    to.getOutputStream().write(buffer, 0, count);
                }
            }
        });
    }

    /** Runs the action once, before the response to the next request that contains the text, or to a retry of it. */
    void beforeResponseTo(String text, Runnable action) {
        var isStarted = new AtomicBoolean();
        var done = new CompletableFuture<Boolean>();
        responds = request -> {
            if (request.contains(text) && !isStarted.getAndSet(true)) {
                action.run();
                done.complete(true);
            }
            return !request.contains(text) || done.join();
        };
    }

    /** Interrupts this thread instead of responding to the next request that contains the text. */
    void interruptAt(String text) {
        var caller = Thread.currentThread();
        var isDone = new AtomicBoolean();
        responds = request -> {
            boolean interrupts = request.contains(text) && !isDone.getAndSet(true);
            if (interrupts) {
                caller.interrupt();
            }
            return !interrupts;
        };
    }

    String url() {
        return "http://127.0.0.1:" + listener.getLocalPort();
    }

    Client.Builder builder() {
        return NodeTest.cluster.builder().url(url());
    }

    @Override
    public void close() throws IOException {
        listener.close();
    }
}
