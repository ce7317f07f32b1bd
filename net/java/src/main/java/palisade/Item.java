package palisade;

import java.nio.charset.StandardCharsets;
import java.util.HexFormat;

/**
 * A key with its value.
 *
 * @param key the key
 * @param value the value as text, in which bytes that are not UTF-8 are replaced
 * @param valueHex the value in hexadecimal if it is not UTF-8, and otherwise empty
 * @param lasting whether the key outlives sessions
 * @param owner the name of the client that wrote it last, or empty
 * @param created the revision of its first write
 * @param modified the revision of its last write, for {@link Write#ifRevision}
 */
public record Item(String key, String value, String valueHex, boolean lasting, String owner, long created,
        long modified) {
    static Item of(Json json) {
        return new Item(json.get("key").text(), json.content(), json.get("value_hex").text(""),
                json.get("lasting").flag(), json.get("owner").text(""), json.get("created").digits(),
                json.get("modified").digits());
    }

    /** {@return the value as it was written} */
    public byte[] bytes() {
        return valueHex.isEmpty() ? value.getBytes(StandardCharsets.UTF_8) : HexFormat.of().parseHex(valueHex);
    }
}
