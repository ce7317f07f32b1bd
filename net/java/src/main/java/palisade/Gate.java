package palisade;

import java.io.IOException;
import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.net.URI;
import java.nio.charset.StandardCharsets;
import java.util.Set;

/**
 * The takeover at a gate, which is one OPTIONS request. A gate may forward that request, so an error of the service
 * behind the gate is not a failure.
 *
 * @param target the path and the query
 */
record Gate(Address address, String target) implements FenceAt.Target {
    private static final int BODY_BYTES_MAX = 64 << 10;
    private static final Set<Integer> OUTAGES = Set.of(502, 503, 504);
    private static final Set<String> REFUSALS = Set.of("superseded", "other_cluster", "bad_cluster", "bad_fence",
            "bad_signature", "bad_path", "unsigned", "unverified", "wrong_key");

    /** An answer that a later grant would get too. */
    private static final class Refusal extends Exception {
        private static final long serialVersionUID = 1;

        Refusal(String message) {
            super(message);
        }
    }

    static Gate at(URI given) {
        var url = URI.create(given.toASCIIString());
        String origin = url.getScheme() + "://" + url.getRawAuthority();
        if (url.getRawAuthority() == null || !origin.matches("(?i)https?://[^@,]+")) {
            // The URL is not shown, because it may contain a password.
            throw new IllegalArgumentException(
                    "invalid URL of a gate; hint: use http://HOST:PORT/PATH or https://HOST:PORT/PATH, without a user");
        }
        return new Gate(Address.parseAll(origin).get(0), (url.getRawPath().isEmpty() ? "/" : url.getRawPath())
                + (url.getRawQuery() == null ? "" : "?" + url.getRawQuery()));
    }

    @Override
    public void takeOver(Grant grant) throws IOException, Refusal {
        var connection = new Connection(address);
        var hub = grant.hub;
        var ended = hub.get(grant.claim.over::child);
        hub.run(() -> ended.listen(connection::close));
        var timer = hub.after(Clock.MINUTE, () -> ended.set(Failure.NO_ANSWER));
        int status;
        String body;
        try {
            var ip = address.isName() ? InetAddress.getByName(address.host()) : address.ip();
            connection.connect(new InetSocketAddress(ip, address.port()));
            if (address.isSecure()) {
                var trusted = grant.client.proxies.authorities.get();
                connection.secure(trusted != null ? trusted : Attempt.jvmTls());
            }
            var head = connection.request("OPTIONS", target);
            head.addHeader("Connection", "close");
            head.addHeader("Palisade-Fence", grant.fence());
            head.addHeader("Palisade-Cluster", grant.cluster());
            grant.signature().ifPresent(signature -> head.addHeader("Palisade-Signature", signature));
            var response = connection.roundTrip(head, new byte[0]);
            status = response.status();
            body = new String(response.readNBytes(BODY_BYTES_MAX), StandardCharsets.UTF_8);
        } catch (IOException e) {
            throw new IOException("the gate " + address + " did not answer" + (ended.isSet() ? " within 60 s"
                    : " (" + Failure.unhinted(e.toString()) + ")"), e);
        } finally {
            hub.run(() -> {
                timer.cancel();
                ended.set();
            });
        }
        check(status, body);
    }

    /** Throws an IOException if a later grant may succeed. */
    private void check(int status, String body) throws IOException, Refusal {
        var problem = parse(body);
        String error = status >= 400 && problem.get("error").value() instanceof String code ? code : "";
        String answer = "the gate " + address + " answered " + status
                + (problem.get("message").value() instanceof String message ? ": " + message : "");
        if (OUTAGES.contains(status) || error.equals("superseded")) {
            throw new IOException(answer);
        } else if (REFUSALS.contains(error)) {
            throw new Refusal(answer);
        } else if (body.startsWith("this gate requires TLS")) {
            throw new Refusal("the gate " + address + " requires TLS; hint: use https://");
        } else if (status / 100 == 3) {
            throw new Refusal(answer + "; hint: use the gate's own URL, because a takeover follows no redirect");
        }
    }

    private static Json parse(String body) {
        try {
            return Json.parse(body);
        } catch (Json.Mismatch e) {
            return Json.ABSENT;
        }
    }

    @Override
    public boolean mayRecover(Exception error) {
        return error instanceof IOException;
    }
}
