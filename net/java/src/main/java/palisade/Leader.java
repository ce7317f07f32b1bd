package palisade;

/**
 * The leader of an election.
 *
 * @param value what the leader has published
 * @param owner the name of its client, or empty
 * @param epoch the epoch of its leadership
 */
public record Leader(String value, String owner, long epoch) {
    static Leader of(Json json) {
        return new Leader(json.content(), json.get("owner").text(""), json.get("epoch").digits());
    }
}
