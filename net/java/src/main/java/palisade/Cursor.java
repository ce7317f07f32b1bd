package palisade;

import java.nio.charset.StandardCharsets;
import java.util.HexFormat;
import java.util.zip.CRC32;

/** Reads the cursor of a watch, which has the last complete revision of one shard, or of all shards in their order. */
final class Cursor {
    /** The hexadecimal digits of the version, the cluster ID and the number of shards. */
    private static final int HEAD = 22;
    /** The digits of a shard and its revision. */
    private static final int ENTRY = 24;

    private Cursor() {
    }

    /** Whether the cursor is past the whole revision of a change. It is false for an unknown format. */
    static boolean covers(String cursor, Event change) {
        int shards = (cursor.length() - HEAD) / ENTRY;
        if (shards < 1 || cursor.length() != HEAD + shards * ENTRY || !cursor.matches("01\\p{XDigit}*")) {
            return false;
        }
        // An event does not name its shard.
        var hash = new CRC32();
        hash.update(hashedPart(change.key()).getBytes(StandardCharsets.UTF_8));
        int end = HEAD + ENTRY * (int) (hash.getValue() % shards + 1);
        long complete = Long.reverseBytes(HexFormat.fromHexDigitsToLong(cursor, end - 16, end));
        return Long.compareUnsigned(complete, change.revision()) >= 0;
    }

    /** The tag in braces, or else the key without the number of a place in a pool. */
    private static String hashedPart(String key) {
        int open = key.indexOf('{');
        int close = key.indexOf('}', open);
        return open >= 0 && close > open + 1 ? key.substring(open + 1, close)
                : key.replaceAll("(#(0|[1-9]\\d{0,3}))+\\z", "");
    }
}
