package palisade;

import java.nio.charset.StandardCharsets;
import java.util.HexFormat;

/**
 * A lasting or ephemeral key with its value and revisions.
 *
 * @param key the name of the key
 * @param value the value as text. Bytes that are not valid UTF-8 are replaced
 * @param valueHex the value in hexadecimal if the value is not valid UTF-8, and otherwise empty
 * @param lasting true for a lasting (persistent) key, and false for an ephemeral key
 * @param owner the name of the client that last wrote the key, or empty
 * @param created the revision at which the key was created
 * @param modified the revision of the key's last change. Pass it to {@link Write#ifRevision} for compare-and-set
 * @param sessionId the ID of the session that owns the key, or {@code 0-0} for a lasting key
 * @param ending whether the session has ended, so that the key is about to be deleted
 */
public record Item(String key, String value, String valueHex, boolean lasting, String owner, long created,
        long modified, String sessionId, boolean ending) {
    static Item of(Json json) {
        return new Item(json.get("key").text(), json.content(), json.get("value_hex").text(""),
                json.get("lasting").flag(), json.get("owner").text(""), json.get("created").digits(),
                json.get("modified").digits(), json.get("session_id").text(""), json.get("ending").flag());
    }

    static Item of(Event event) {
        boolean lasting = event.space().equals("lasting");
        return new Item(event.key(), event.value(), event.valueHex(), lasting, event.owner(), event.created(),
                event.modified(), lasting ? "0-0" : event.sessionId(), event.ending());
    }

    /** {@return the exact bytes of the value} */
    public byte[] bytes() {
        return valueHex.isEmpty() ? value.getBytes(StandardCharsets.UTF_8) : HexFormat.of().parseHex(valueHex);
    }
}
