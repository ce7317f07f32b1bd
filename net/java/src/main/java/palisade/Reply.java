package palisade;

import java.io.InputStream;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;

/** A real answer: one that a proxy of Palisade has given to this attempt. */
final class Reply {
    /** Empty if the proxy names none. */
    String cluster = "";
    /** Set if the request has failed. */
    Failure refusal;
    /** Of a watch or a tie: the body, which goes on until its attempt is cancelled. */
    InputStream stream;
    Attempt attempt;

    private Object result;
    /** The answers to the calls of a batch. */
    private List<Reply> parts;

    /** Throws {@link Json.Mismatch} unless only a proxy would answer the request like this. */
    Reply read(Request request, long status, Json body, long retryAfter) {
        body.size(); // Throws unless the body is an object.
        if (status >= 400) {
            refusal = Failure.refusal(body, retryAfter);
            Json.require(refusal.status == status);
            return this;
        } else if (request.isClaim) {
            result = ClaimAnswer.of(request, status, body);
            return this;
        }
        Json.require(status == 200);
        switch (request.path) {
            case Request.BATCH -> readBatch(request, body.get("answers").list());
            case Request.WAIT -> result = readWait(request, body);
            case Request.RELEASE -> result = body.get("outcome").text();
            case Request.CLUSTER_ID -> {
                result = body.get("cluster").text();
                Json.require(Identity.isId(body.get("cluster").text()));
            }
            case Request.WRITE -> result = body.get("revision").digits();
            default -> result = request.decode == null ? null : request.decode.apply(body);
        }
        return this;
    }

    private void readBatch(Request batch, List<Json> answers) {
        Json.require(answers.size() == batch.parts.size());
        parts = new ArrayList<>();
        for (var answer : answers) {
            var call = batch.parts.get(parts.size());
            parts.add(new Reply().read(call, answer.get("status").number(), answer.get("body"), 0));
        }
    }

    /** The claims that no longer wait, by ticket. A claim without an answer has to ask again. */
    private static Map<Long, ClaimAnswer> readWait(Request wait, Json body) {
        var named = new HashMap<Long, Request>();
        wait.parts.forEach(claim -> named.put(claim.ticket, claim));
        var ended = new HashMap<Long, ClaimAnswer>();
        for (var ticket : body.get("ask_again").list()) {
            Json.require(named.containsKey(ticket.number()));
            ended.put(ticket.number(), null);
        }
        for (var grant : body.get("granted").list()) {
            var claim = named.get(grant.get("ticket").number());
            Json.require(claim != null && grant.get("state").is("granted"));
            ended.put(claim.ticket, ClaimAnswer.of(claim, 200, grant));
        }
        return ended;
    }

    /** What the body of a success says. Its type depends on the request. */
    @SuppressWarnings("unchecked")
    <T> T result() {
        return (T) result;
    }

    /** The answer to one call of an attempt. The refusal of a whole batch is that of each call. */
    Reply part(int index) {
        return parts == null ? this : parts.get(index);
    }
}
