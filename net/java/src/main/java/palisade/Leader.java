package palisade;

import java.util.Arrays;
import java.util.List;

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
    /** Creates a record whose other components are empty, zero or false. */
    public Leader(String value, String owner, long epoch) {
        this(value, owner, epoch, "", "", "");
    }

    static Leader of(Json json) {
        return new Leader(json.content(), json.get("owner").text(""), json.get("epoch").digits(),
                json.get("value_hex").text(""), json.get("session_id").text(""), json.get("standing").text(""));
    }

    static Leader of(Event event) {
        return new Leader(event.value(), event.owner(), event.epoch(), event.valueHex(), event.sessionId(),
                event.ending() ? "ending" : "live");
    }

    /** Compares only the components up to {@code epoch}. */
    @Override
    public boolean equals(Object other) {
        return other instanceof Leader that && compared().equals(that.compared());
    }

    @Override
    public int hashCode() {
        return compared().hashCode();
    }

    private List<Object> compared() {
        return Arrays.asList(value, owner, epoch);
    }
}
