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
 */
public record Item(String key, String value, String valueHex, boolean lasting, String owner, long created,
        long modified) {
    static Item of(Json json) {
        return new Item(json.get("key").text(), json.content(), json.get("value_hex").text(""),
                json.get("lasting").flag(), json.get("owner").text(""), json.get("created").digits(),
                json.get("modified").digits());
    }

    /** {@return the exact bytes of the value} */
    public byte[] bytes() {
        return valueHex.isEmpty() ? value.getBytes(StandardCharsets.UTF_8) : HexFormat.of().parseHex(valueHex);
    }
}
