package palisade;

import java.io.Serializable;
import java.time.Duration;

/**
 * A session that holds a key.
 *
 * @param sessionId the ID of the session
 * @param owner the name of the session's client, or empty
 * @param epoch the epoch of the session's grant
 * @param shared whether the grant is shared
 * @param incarnation the incarnation tag of the session, or empty
 * @param held how long the key has been held
 * @param standing the state of the session: {@code live}, {@code ending} or {@code quarantined}
 */
public record Holder(String sessionId, String owner, long epoch, boolean shared, String incarnation, Duration held,
        String standing) implements Serializable {
    static Holder of(Json json) {
        return new Holder(json.get("session_id").text(""), json.get("owner").text(""), json.get("epoch").digits(0),
                json.get("shared").flag(), json.get("incarnation").text(""), json.get("held_ms").millis(),
                json.get("standing").text(""));
    }

    /** The holder of a grant that this client has just got. */
    static Holder of(Claim own, boolean isShared) {
        return new Holder(own.session.id, own.session.all.owner, own.answer.epoch, isShared, "", Duration.ZERO, "live");
    }
}
