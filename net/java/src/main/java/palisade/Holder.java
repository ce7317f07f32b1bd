package palisade;

import java.io.Serializable;

/**
 * A session that holds a key.
 *
 * @param sessionId the ID of the session
 * @param owner the name of the session's client, or empty
 * @param epoch the epoch of the session's grant
 * @param shared whether the grant is shared
 */
public record Holder(String sessionId, String owner, long epoch, boolean shared) implements Serializable {
    static Holder of(Json json) {
        return new Holder(json.get("session_id").text(""), json.get("owner").text(""), json.get("epoch").digits(0),
                json.get("shared").flag());
    }
}
