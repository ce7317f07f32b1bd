package palisade;

import java.nio.charset.StandardCharsets;
import java.util.List;
import java.util.function.Function;
import java.util.function.LongSupplier;

/** What to send, and how long to keep trying. It does not change once it has been sent. */
class Request {
    /** How long an answer may take, beyond the wait that was asked for, before the next route is tried too. */
    static final long ANSWER_TIME = 5 * Clock.SECOND;
    static final int LIST_BYTES_MAX = 64 << 20;
    static final int READ_BYTES_MAX = 4 << 20;

    static final String OPEN = "/v1/sessions/open";
    static final String RENEW = "/v1/sessions/renew";
    static final String TIE = "/v1/sessions/tie";
    static final String CLOSE = "/v1/sessions/close";
    static final String RELEASE = "/v1/release";
    static final String ACQUIRE = "/v1/locks/acquire";
    static final String SHARE = "/v1/pools/share";
    static final String CAMPAIGN = "/v1/elections/campaign";
    static final String ONCE = "/v1/jobs/once";
    static final String FINISH = "/v1/jobs/finish";
    static final String WRITE = "/v1/keys/write";
    static final String DELETE = "/v1/keys/delete";
    static final String BATCH = "/v1/batch";
    static final String WAIT = "/v1/wait";
    static final String WATCH = "/v1/watch";
    static final String CLUSTER_ID = "/v1/cluster/id";

    final String path;
    /** If set: its handle is sent, and status 410 ends it. */
    Session session;
    /** Is sent unless it is 0. */
    long ticket;
    /** How long a proxy may hold the request. Is sent unless it is 0. */
    long wait;
    /** The key of a claim or a read. */
    String key;
    /** If set: the value of the header Palisade-Job. Such a call must not go in a batch. */
    String job;
    boolean isClaim;
    boolean isPool;
    /** Of a release: the maximum hold time is over. */
    boolean isOverheld;
    /** It fails as soon as all URLs lead to other clusters than the pin. */
    boolean isHasty;
    /** Its caller has another way, so any refusal ends it, also that of a gateway. */
    boolean isOptional;
    /** The calls of a batch, or the claims of a wait. */
    List<? extends Request> parts = List.of();
    /** If set: makes the result of a success, and throws {@link Json.Mismatch} unless the body is real. */
    Function<Json, ?> decode;
    /** A grant has a note, each byte of which can take six. */
    int answerBytesMax = 256 << 10;
    /** If a lease depends on the request: how much of the lease is left. */
    LongSupplier lease;

    private final String members;
    private final int membersSize;

    /** Takes the members as {@link Json#members} writes them. */
    Request(String path, String members) {
        this.path = path;
        this.members = members;
        membersSize = members.getBytes(StandardCharsets.UTF_8).length;
    }

    /** A plain request for a call that is alone, and otherwise a batch. */
    static Request of(List<Call> calls) {
        if (calls.size() == 1) {
            return calls.get(0);
        }
        var batch = new Request(BATCH, "");
        batch.parts = calls;
        return batch;
    }

    StringBuilder writeBody(StringBuilder out) {
        out.append('{').append(members);
        if (session != null) {
            Json.write(out.append("\"session\":"), session.handle).append(',');
        }
        if (ticket != 0) {
            out.append("\"ticket\":").append(ticket).append(',');
        }
        if (wait != 0) {
            out.append("\"wait_ms\":").append(wait / Clock.MILLISECOND).append(',');
        }
        if (isOverheld) {
            out.append(Json.members("overheld", true));
        } else if (path.equals(BATCH)) {
            out.append("\"calls\":[");
            for (var part : parts) {
                part.writeBody(out.append("{\"path\":\"").append(part.path).append("\",\"body\":")).append("},");
            }
            Json.close(out, ']');
        } else if (path.equals(WAIT)) {
            out.append(Json.members("tickets", parts.stream().map(part -> part.ticket).toList()));
        }
        return Json.close(out, '}');
    }

    /** At least the number of bytes that a call adds to a batch, or that a batch has. */
    int size() {
        int frame = 96;
        int size = frame + path.length() + membersSize + (session == null ? 0 : session.handle.length());
        for (var part : parts) {
            size += part.size();
        }
        return size;
    }

    /** The most bytes that a real answer can have. */
    int answerSize() {
        long size = 0;
        for (var part : parts) {
            size += part.answerSize();
        }
        // The sum for a wait with thousands of claims does not fit into an int.
        return (int) Math.min(Math.max(size, answerBytesMax), 1 << 30);
    }

    /** How long an attempt may be unanswered before another is started. */
    long interval() {
        return lease == null ? wait + ANSWER_TIME
                : Math.min(Math.max(lease.getAsLong() / 6, 50 * Clock.MILLISECOND), 3 * Clock.SECOND);
    }

    /** Shortens a pause that would endanger the lease. */
    long limit(long pause) {
        return lease == null ? pause : Math.min(pause, Math.max(lease.getAsLong() / 3, 10 * Clock.MILLISECOND));
    }

    /** Whether only a success or status 410 ends it. A claim that was not released would be renewed permanently. */
    boolean insists() {
        return path.equals(RENEW) || path.equals(RELEASE);
    }

    /** Whether the outcome of an attempt is the answer to the request, and not a failure of the route. */
    boolean isSettledBy(Failure failure) {
        return failure == null || (failure.isFinal() && (!insists() || failure.isLoss()))
                || (isOptional && failure.isRejection());
    }
}
