package palisade;

/**
 * The leader of an election.
 *
 * @param value the value that the leader has published
 * @param owner the name of the leader's client, or empty
 * @param epoch the epoch of the leadership, which increases with every new leadership
 * @param valueHex the value in hexadecimal if the value is not valid UTF-8, and otherwise empty
 * @param sessionId the ID of the leader's session
 * @param standing the state of the session: {@code live}, {@code ending} or {@code quarantined}
 */
public record Leader(String value, String owner, long epoch, String valueHex, String sessionId, String standing) {
    static Leader of(Json json) {
        return new Leader(json.content(), json.get("owner").text(""), json.get("epoch").digits(),
                json.get("value_hex").text(""), json.get("session_id").text(""), json.get("standing").text(""));
    }

    static Leader of(Event event) {
        return new Leader(event.value(), event.owner(), event.epoch(), event.valueHex(), event.sessionId(),
                event.ending() ? "ending" : "live");
    }
}
