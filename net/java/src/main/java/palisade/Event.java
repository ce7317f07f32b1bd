package palisade;

/**
 * One step of a watch. The manual's page on the HTTP API lists the words. An absent field is empty or 0.
 *
 * @param kind what the event is
 * @param cursor where a watch can go on once this event is handled, or empty within a listing
 * @param space {@code lock}, {@code ephemeral}, {@code lasting} or {@code note}
 * @param what such as {@code granted} or {@code put}
 * @param key the key
 * @param value the value as text, in which bytes that are not UTF-8 are replaced
 * @param valueHex the value in hexadecimal if it is not UTF-8, and otherwise empty
 * @param revision the revision of the change
 * @param epoch the epoch of a grant or a note
 * @param owner the name of the client that it is about
 * @param cause why a lock was released or a key has vanished
 */
public record Event(Kind kind, String cursor, String space, String what, String key, String value, String valueHex,
        long revision, long epoch, String owner, String cause) {
    /** What an event is. */
    public enum Kind {
        /** Forget all that you know, because the present state follows. Changes may have been missed. */
        LISTING,
        /** A part of the present state. */
        ROW,
        /** The present state is complete. */
        LISTED,
        /** A change. Changes of rows that were shown may come before {@link #LISTED}. */
        CHANGE,
        /** Nothing has changed, but the cursor is newer. */
        PROGRESS
    }

    static Event of(Kind kind, String cursor, Json json) {
        json.size();
        return new Event(kind, cursor, json.get("space").text(""), json.get("what").text(""), json.get("key").text(""),
                json.content(), json.get("value_hex").text(""), json.get("revision").digits(0),
                json.get("epoch").digits(0), json.get("owner").text(""), json.get("cause").text(""));
    }
}
