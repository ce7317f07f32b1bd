package palisade;

/**
 * The leader of an election.
 *
 * @param value the value that the leader has published
 * @param owner the name of the leader's client, or empty
 * @param epoch the epoch of the leadership, which increases with every new leadership
 */
public record Leader(String value, String owner, long epoch) {
    static Leader of(Json json) {
        return new Leader(json.content(), json.get("owner").text(""), json.get("epoch").digits());
    }
}
