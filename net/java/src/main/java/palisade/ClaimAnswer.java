package palisade;

/** What has become of a claim. Which fields are set depends on the state. */
final class ClaimAnswer {
    State state;
    String fence;
    long epoch;
    long barrier;
    String signature;
    Grant.Note note;
    ResourceConflict conflict;
    /** The place in the pool, or -1. */
    int place = -1;
    /** Set if the pool has another size than the claim has asked for. */
    long poolSize;
    /** Of a claim that is queued. */
    Holder holder;
    /** Of the last run of a slot that is given up. */
    long tries;
    long agoMs;

    enum State { GRANTED, QUEUED, DONE, GIVEN_UP }

    /** Throws {@link Json.Mismatch} unless the body is a real answer to the claim. */
    static ClaimAnswer of(Request claim, long status, Json body) {
        var answer = new ClaimAnswer();
        answer.state = switch (body.get("state").text()) {
            case "granted" -> State.GRANTED;
            case "queued" -> State.QUEUED;
            case "done" -> State.DONE;
            case "given_up" -> State.GIVEN_UP;
            default -> throw new Json.Mismatch();
        };
        Json.require(body.get("ticket").number() == claim.ticket);
        Json.require(status == (answer.state == State.QUEUED ? 202 : 200));
        answer.poolSize = body.get("of").number(0);
        answer.conflict = body.has("conflict") ? ResourceConflict.of(body.get("conflict")) : null;
        if (answer.state == State.GRANTED) {
            answer.readGrant(claim, body);
        } else if (answer.state == State.QUEUED) {
            Json.require(claim.wait > 0);
            answer.holder = Holder.of(body.get("holder"));
        } else {
            Json.require(claim.path.equals(Request.ONCE));
            answer.tries = body.get("run").get("tries").number(Integer.MAX_VALUE);
            answer.agoMs = body.get("run").get("ago_ms").number(0);
        }
        return answer;
    }

    private void readGrant(Request claim, Json body) {
        String key = body.get("key").text();
        if (claim.isPool) {
            Json.require(key.startsWith(claim.key + "#"));
            long number = new Json(key.substring(claim.key.length() + 1)).digits();
            Json.require(number >= 0 && number <= 65_535 && body.get("place").number(number) == number);
            place = (int) number;
        } else {
            Json.require(key.equals(claim.key));
        }
        fence = body.get("fence").text();
        Json.require(!fence.isEmpty());
        epoch = body.get("epoch").digits();
        barrier = body.get("barrier").digits(0);
        signature = body.get("signature").text(null);
        note = body.has("note") ? Grant.Note.of(body.get("note")) : null;
    }
}
