package palisade;

import java.io.IOException;
import java.net.InetSocketAddress;
import java.net.ProtocolException;
import java.net.SocketAddress;
import java.net.UnixDomainSocketAddress;
import java.nio.charset.StandardCharsets;
import java.security.NoSuchAlgorithmException;
import java.security.cert.CertificateException;
import java.util.HexFormat;
import java.util.List;
import java.util.Locale;
import java.util.Objects;
import java.util.concurrent.ThreadLocalRandom;
import java.util.function.BiConsumer;
import javax.net.ssl.SSLContext;
import javax.net.ssl.SSLException;
import javax.net.ssl.SSLSocketFactory;

/** One request sent over one route, in a thread of its own. It follows no redirect, and uses no web proxy. */
final class Attempt {
    /** How long a connection may take before another address is tried too. */
    private static final long STAGGER = 250 * Clock.MILLISECOND;

    final Route route;
    final Request request;
    final long sent = Clock.now();
    /** Closes the connection, unless the answer has been read to its end. */
    final Signal over;
    /** If set: the flight that carries these calls. */
    Flight flight;
    List<Call> calls = List.of();
    /** It must use a new connection. */
    boolean isFresh;
    /** It has taken an idle connection, which a firewall may have forgotten. */
    boolean isReused;
    boolean isOverdue;
    /** It has become a stream, which its reader cancels. */
    boolean isHandedOver;

    private final Proxies proxies;
    private final Hub hub;
    private Connection connection;
    /** What a real answer names. */
    private String id;

    Attempt(Proxies proxies, Route route, Request request, Signal life) {
        this.proxies = proxies;
        this.route = route;
        this.request = request;
        hub = proxies.hub;
        over = life.child();
        over.listen(() -> use(null));
    }

    void cancel() {
        over.set(Failure.CANCELLED);
    }

    /** Takes a connection in the place of the present one. */
    private boolean use(Connection next) {
        if (connection != null && Thread.currentThread().isVirtual()) {
            hub.tell(connection::close); // The socket's monitor is shared with the thread that reads it.
        } else if (connection != null) {
            connection.close();
        }
        connection = next;
        if (next != null && over.isSet()) {
            next.close();
        }
        return next != null;
    }

    /** Returns a pooled connection for {@link #send}, or null. The sending thread then does not need the lock. */
    private Connection takeIdle() {
        return !isFresh && !over.isSet() && use(route.take(request)) ? connection : null;
    }

    /** Under the lock, {@code then} gets a success of the client's own cluster or a failure. It must cancel later. */
    void start(BiConsumer<Reply, Failure> then) {
        var idle = takeIdle();
        isReused = idle != null;
        hub.spawn(() -> {
            try {
                var reply = send(idle);
                hub.run(() -> then.accept(reply, accept(reply)));
            } catch (IOException | RuntimeException e) {
                hub.run(() -> then.accept(null, explain(e)));
            }
        });
    }

    /** Returns the failure that a real answer stands for, or null. */
    private Failure accept(Reply reply) {
        if (request.path.equals(Request.CLUSTER_ID)) {
            // Only the end of the check decides on the cluster.
            proxies.isReached |= reply.refusal != null;
            return reply.refusal;
        }
        try {
            boolean isRefused = reply.refusal != null && reply.refusal.is("other_cluster");
            proxies.identity.recognize(route.endpoint, reply.cluster, isRefused);
        } catch (Failure otherCluster) {
            return otherCluster;
        }
        var asked = request.path.equals(Request.BATCH) ? request.parts : List.of(request);
        for (int i = 0; i < asked.size(); i++) {
            var refusal = reply.part(i).refusal;
            if (refusal != null && refusal.isLoss() && asked.get(i).session != null) {
                asked.get(i).session.remaining(); // A lease that has run out is the earlier cause.
                asked.get(i).session.end(refusal);
            }
        }
        return reply.refusal;
    }

    /** Adds the next step to a failure that the configuration has caused. */
    static Failure explain(Exception e) {
        if (e instanceof Failure failure) {
            return failure;
        } else if (e instanceof ProtocolException) {
            return new Failure(Failure.Kind.MISFIT, "the server does not speak HTTP; hint: " + Failure.PORT_ADVICE
                    + ", not the binary port, with https:// if the port has TLS");
        } else if (String.valueOf(e.getMessage()).contains("trustAnchors parameter must be non-empty")) {
            return badTrustStore("no certificate is readable");
        } else if (e instanceof SSLException && e.getCause() instanceof CertificateException) {
            return new Failure(Failure.Kind.MISFIT, "the server's certificate is not trusted (" + e.getMessage() + "); "
                    + "hint: set PALISADE_AUTHORITIES to the CA file, and use a host name that is in the certificate");
        } else if (e instanceof SSLException && String.valueOf(e.getMessage()).contains("ecognized SSL message")) {
            return new Failure(Failure.Kind.MISFIT,
                    "the server does not speak TLS; hint: use http://, or check the port");
        }
        return new Failure(Failure.Kind.BROKEN, e.getMessage() != null ? e.getMessage() : e.toString());
    }

    /** Fails unless it gets a real answer. It runs without the lock, as do the methods below. */
    private Reply send(Connection idle) throws IOException {
        if (proxies.identity.name().isEmpty() && !request.path.equals(Request.CLUSTER_ID)) {
            hub.run(this::awaitCheck);
        }
        var response = post(idle);
        boolean isEchoed = response.has("palisade-answer");
        var reply = new Reply();
        reply.attempt = this;
        reply.cluster = response.header("palisade-cluster").toLowerCase(Locale.ROOT);
        if (isEchoed && !response.header("palisade-answer").equals(id)) {
            throw new IOException(
                    "the response belongs to another request; hint: disable any cache in front of the proxy");
        }
        int status = response.status();
        try {
            Json.require(reply.cluster.isEmpty() || Identity.isId(reply.cluster));
            if (status == 200 && request.path.equals(Request.WATCH)) {
                Json.require(response.header("content-type").matches("(?i)text/event-stream *(;.*)?"));
                reply.stream = response;
            } else if (status == 200 && request.path.equals(Request.TIE)) {
                reply.stream = response;
                reply.read(request, status, Json.parse(new EventReader(response).line()), 0);
            } else {
                reply.read(request, status, Json.parse(body(response)), response.retryAfter());
            }
        } catch (Json.Mismatch e) {
            throw Failure.page(request.path, status, response.retryAfter(),
                    status / 100 == 3 && !route.endpoint.address.isSecure()
                    && response.header("location").regionMatches(true, 0, "https:", 0, 6));
        }
        if (!isEchoed) {
            throw Failure.unechoed(request.path, status, response.retryAfter());
        }
        return reply;
    }

    /** Reads the whole body, and keeps the connection for the next request. */
    private byte[] body(Response response) throws IOException {
        int most = request.answerSize();
        byte[] body = response.readNBytes(most + 1);
        if (body.length > most) {
            throw new IOException("the response is too large (more than " + most + " bytes)");
        }
        hub.run(() -> {
            if (!over.isSet() && !response.isLast() && connection.isDrained()
                    && !request.path.equals(Request.CLUSTER_ID)) {
                route.keep(hub, request, connection);
                connection = null;
            }
        });
        return body;
    }

    private Response post(Connection idle) throws IOException {
        if (idle != null) {
            // A server may close an idle connection, and some say 408 first. That is not a failure of the route.
            try {
                var response = postOn(idle);
                if (response.status() != 408 || !response.isLast() || !maySendAgain()) {
                    return response;
                }
            } catch (Response.HungUp e) {
                if (!maySendAgain()) {
                    throw e;
                }
            }
        }
        return postOn(connect());
    }

    /** A call that has ended must not be sent again. The first sending may have arrived. */
    private boolean maySendAgain() {
        return hub.get(() -> {
            calls.forEach(call -> call.unheard++);
            return !over.isSet() && calls.stream().noneMatch(Call::isOver);
        });
    }

    private Connection connect() throws IOException {
        var address = route.endpoint.address;
        var to = address.socket() != null ? UnixDomainSocketAddress.of(address.socket()) : hub.get(this::locate);
        var made = new Connection(address);
        var stagger = hub.get(() -> {
            use(made);
            boolean hasOthers = flight != null && route.endpoint.routes.size() > 1;
            return hasOthers ? hub.after(STAGGER, () -> flight.hurry(this)) : null;
        });
        try {
            made.connect(to);
        } catch (IOException e) {
            throw new Failure(Failure.Kind.UNREACHABLE, "cannot connect: " + explain(e).getMessage());
        } finally {
            if (stagger != null) {
                stagger.cancel();
            }
        }
        if (address.isSecure()) {
            made.secure(Objects.requireNonNullElseGet(proxies.authorities.get(), Attempt::jvmTls));
        }
        return made;
    }

    static SSLSocketFactory jvmTls() {
        try {
            SSLContext.getDefault(); // The default factory would hide this failure in a SocketException.
            return (SSLSocketFactory) SSLSocketFactory.getDefault();
        } catch (NoSuchAlgorithmException e) {
            throw badTrustStore(Objects.requireNonNullElse(e.getCause(), e).getMessage());
        }
    }

    private static Failure badTrustStore(String why) {
        return new Failure(Failure.Kind.TLS_SETTINGS, "cannot use the JVM's trust store or key store (" + why
                + "); hint: check javax.net.ssl.trustStore and trustStorePassword, or set PALISADE_AUTHORITIES");
    }

    private void awaitCheck() {
        try {
            Check.await(proxies, route, new Limit(proxies, over));
        } catch (InterruptedException e) {
            throw Failure.CANCELLED;
        }
    }

    private SocketAddress locate() {
        try {
            route.endpoint.locate(route, new Limit(proxies, over));
            return new InetSocketAddress(route.ip, route.endpoint.address.port());
        } catch (InterruptedException e) {
            throw Failure.CANCELLED;
        }
    }

    /** Each sending has a new ID. */
    private Response postOn(Connection carrier) throws IOException {
        byte[] random = new byte[16];
        ThreadLocalRandom.current().nextBytes(random);
        id = HexFormat.of().formatHex(random);
        byte[] body = request.writeBody(new StringBuilder(request.size())).toString().getBytes(StandardCharsets.UTF_8);
        var head = carrier.request("POST", route.endpoint.address.prefix() + request.path);
        head.addHeader("User-Agent", "palisade-java");
        head.addHeader("Accept-Encoding", "identity");
        head.addHeader("Content-Type", "application/json");
        head.addHeader("Content-Length", body.length);
        head.addHeader("Palisade-Request", id);
        String cluster = proxies.identity.name();
        if (!cluster.isEmpty()) {
            head.addHeader("Palisade-Cluster", cluster);
        }
        String token = proxies.token.get();
        if (token != null) {
            head.addHeader("Authorization", "Bearer " + token);
        }
        if (request.job != null) {
            head.addHeader("Palisade-Job", request.job);
        }
        return carrier.roundTrip(head, body);
    }
}
