package palisade;

import java.util.Objects;
import java.util.stream.Stream;

/** What has gone wrong, inside the client. Threads share failures, so the application gets {@link #toPublic}. */
final class Failure extends RuntimeException {
    /** Separates a message from its hint, which comes last. */
    static final String HINT = "; hint: ";
    static final Failure CLOSED = new Failure(Kind.CLOSED, "the client is closed");
    static final Failure RELEASED = new Failure(Kind.OTHER, "it was released");
    static final Failure CANCELLED = new Failure(Kind.OTHER, "the call was canceled");
    static final Failure FORCED = lost("an operator released the lock by force; "
            + "hint: run `palisade describe` with the key to see who did it and why");
    /** These two exist in advance, because they are needed when the heap is full. */
    static final Failure LAPSED = new Failure(Kind.LAPSED, "the session was not renewed in time");
    static final Failure CRASHED = new Failure(Kind.OTHER, "a thread of the client failed; hint: see stderr");
    static final Failure NO_ANSWER = new Failure(Kind.BROKEN, "no response in time");
    static final String PORT_ADVICE = "use the HTTP port (7701 under `palisade dev`)";

    private static final long serialVersionUID = 1;

    enum Kind {
        /** A real answer with a problem. */
        REFUSED,
        /** No connection was made. */
        UNREACHABLE,
        /** The connection broke, or the answer was not real. */
        BROKEN,
        /** Waiting does not fix it, but another URL may: a wrong port, a foreign certificate. */
        MISFIT,
        OTHER_CLUSTER,
        /** The client's addresses lead to different clusters. */
        MIXTURE,
        /** The JVM cannot use its trust store. */
        TLS_SETTINGS,
        LOST,
        /** The lease has run out by the client's own clock. The lease was valid until then. */
        LAPSED,
        UNAVAILABLE,
        CLOSED,
        OTHER
    }

    final Kind kind;
    /** The status of the answer, real or not, or else 0. */
    final int status;
    final transient Json problem;
    /** How long the URL wants to be left alone. */
    final long rest;
    /** When the client found the lease run out. For other kinds, it is before any time. */
    final long lapsedAt;
    /** It has ended a write that may have been applied. */
    private boolean isOutcomeUnknown;

    Failure(Kind kind, String message) {
        this(kind, message, 0, Json.ABSENT, 0);
    }

    private Failure(Kind kind, String message, int status, Json problem, long rest) {
        super(message, null, false, false);
        this.kind = kind;
        this.status = status;
        this.problem = problem;
        this.rest = Math.min(Math.max(rest, 0), Clock.MINUTE);
        lapsedAt = kind == Kind.LAPSED ? Clock.now() : Long.MIN_VALUE;
    }

    static Failure lost(String why) {
        return new Failure(Kind.LOST, why);
    }

    /** An exception and its causes. The limit ends a chain that is a cycle. */
    static Stream<Throwable> chainOf(Throwable thrown) {
        return Stream.iterate(thrown, Objects::nonNull, Throwable::getCause).limit(100);
    }

    /** For a text that quotes keys or owners, whose authors must not be able to write a hint. */
    static String unhinted(String text) {
        return text.replace(HINT, ", hint: ");
    }

    /** How a message quotes a key, or any other text that is not the library's own. */
    static String quoted(Object text) {
        return unhinted("`" + text + "`");
    }

    /** Replaces the message's hint, if it has one, so that the message ends with a single hint. */
    static String withHint(String message, String hint) {
        return message.split(HINT, 2)[0] + HINT + hint;
    }

    /** Reads a problem. The header's pause counts only if the body names none. */
    static Failure refusal(Json problem, long retryAfter) {
        String code = problem.get("code").text();
        long status = problem.get("status").number();
        Json.require(!code.isEmpty() && status >= 400 && status < 600);
        problem.get("cause").text("");
        if (code.equals("held")) {
            Holder.of(problem.get("holder"));
        } else if (code.equals("guard_failed")) {
            problem.get("guard").number();
            problem.get("key").text();
            problem.get("modified").digits(0);
        }
        long asked = Math.min(problem.get("retry_after_ms").number(0), 60_000) * Clock.MILLISECOND;
        // A new JVM generates code at the first use of +, and a caller may be just before its deadline.
        String message = String.join(": ", code, problem.get("detail").text(""));
        return new Failure(Kind.REFUSED, message, (int) status, problem, asked > 0 ? asked : retryAfter);
    }

    /** An answer that is not real. */
    static Failure page(String path, int status, long retryAfter, boolean redirectsToHttps) {
        String message = "the response to " + path + " (status " + status + ") is not from Palisade's HTTP API";
        if (status < 300 || isPassing(status)) {
            return new Failure(Kind.BROKEN, message, status, Json.ABSENT, retryAfter);
        }
        message += redirectsToHttps ? "; hint: the server redirects to HTTPS, so use https:// in the URL"
                : "; hint: check the URL's path, and " + PORT_ADVICE + ", not the admin port";
        return new Failure(Kind.MISFIT, message, status, Json.ABSENT, retryAfter);
    }

    /** An answer that would be real if it named its request. */
    static Failure unechoed(String path, int status, long retryAfter) {
        String message = "the response is not from a proxy of 0.1.5 or later (status " + status
                + "); hint: upgrade the proxy, or let the gateway pass the header Palisade-Answer";
        return isPassing(status) ? page(path, status, retryAfter, false)
                : new Failure(Kind.MISFIT, message, status, Json.ABSENT, retryAfter);
    }

    private static boolean isPassing(int status) {
        return status == 408 || status == 421 || status == 429 || status >= 500;
    }

    /** Whether this is a refusal with the code. */
    boolean is(String code) {
        return problem.get("code").is(code);
    }

    boolean isLoss() {
        return kind == Kind.LOST || kind == Kind.LAPSED || (kind == Kind.REFUSED && status == 410);
    }

    /** Whether an operator has ended the session, so that the client must not simply continue in a new session. */
    boolean isEviction() {
        return is("session_ended") && (problem.get("cause").is("evicted") || problem.get("cause").is("reported_dead"));
    }

    /** Whether a working proxy can fail in this way while the cluster elects a leader. */
    boolean mayBeElection() {
        return this == NO_ANSWER || is("unavailable");
    }

    /** Whether asking again, here or at another proxy, would get the same answer. */
    boolean isFinal() {
        return kind == Kind.MIXTURE || (kind == Kind.REFUSED && !isPassing(status) && !isDoubtful());
    }

    /** Whether a proxy or a gateway is working, but does not take the request now. */
    boolean isRejection() {
        return (status != 0 && !isPassing(status)) || status == 429 || status == 501;
    }

    /** Whether the refusal may be the fault of one proxy. */
    boolean isDoubtful() {
        return kind == Kind.REFUSED && (status == 401 || is("no_route") || is("foreign_origin")
                || (is("bad_request") && !problem.has("field")));
    }

    /** Whether an attempt that has failed in this way is known to have changed nothing. */
    boolean hadNoEffect() {
        return kind == Kind.REFUSED ? (status < 500 && status != 410) || is("not_yet")
                : kind == Kind.UNREACHABLE || kind == Kind.OTHER_CLUSTER || kind == Kind.TLS_SETTINGS;
    }

    /** A copy for a write that may have been applied. */
    Failure withUnknownOutcome() {
        var copy = new Failure(kind, getMessage(), status, problem, rest);
        copy.isOutcomeUnknown = true;
        return copy;
    }

    boolean isOutcomeUnknown() {
        return isOutcomeUnknown;
    }

    RuntimeException toPublic() {
        if (!isOutcomeUnknown) {
            return toPublic(getMessage());
        }
        var unknown = UnavailableException.unknownOutcome(getMessage());
        var thrown = toPublic(unknown.getMessage());
        thrown.initCause(unknown);
        return thrown;
    }

    private RuntimeException toPublic(String message) {
        if (isLoss()) {
            return new LostException(message, lapsedAt);
        } else if (kind == Kind.CLOSED) {
            return new IllegalStateException(message);
        } else if (kind == Kind.UNAVAILABLE) {
            return new UnavailableException(message);
        } else if (kind == Kind.MIXTURE) {
            return new RefusedException("other_cluster", "", message);
        } else if (kind != Kind.REFUSED) {
            return new PalisadeException(message);
        } else if (is("unauthenticated")) {
            message = withHint(message, "check the token in the client's builder or PALISADE_TOKEN_FILE");
        } else if (is("no_route")) {
            message = withHint(message, "check the URL");
        } else if (is("limit_reached") && problem.get("cause").is("keys_per_session")) {
            message = withHint(message, "release some keys, or use an additional client");
        } else if (problem.get("field").is("tickets")) {
            message = withHint(message, "upgrade the proxy, or wait for fewer keys concurrently");
        }
        return new RefusedException(problem.get("code").text(), problem.get("cause").text(""), message);
    }
}
