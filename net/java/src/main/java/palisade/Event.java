package palisade;

/**
 * An event from a watch. A field that does not apply to the event is empty or 0. The manual's page on the HTTP API
 * lists all values of {@code what} and {@code cause}.
 *
 * @param kind the type of the event
 * @param cursor the position from which a new watch can resume after you have handled this event. Empty during a
 *     listing
 * @param space what a row or change refers to: {@code lock}, {@code ephemeral}, {@code lasting} or {@code note}
 * @param what the state of a row, such as {@code held}, or the type of a change, such as {@code granted} or {@code put}
 * @param key the key of a row or change
 * @param value the value as text. Bytes that are not valid UTF-8 are replaced
 * @param valueHex the value in hexadecimal if the value is not valid UTF-8, and otherwise empty
 * @param revision the revision of the change
 * @param epoch the epoch of a grant or a note
 * @param owner the name of the client that the event refers to
 * @param cause why a lock was released, or why an ephemeral key was removed
 */
public record Event(Kind kind, String cursor, String space, String what, String key, String value, String valueHex,
        long revision, long epoch, String owner, String cause) {
    /** The type of an event. A watch first lists the current state, and then reports changes. */
    public enum Kind {
        /** A listing of the current state begins. Discard your own state, because changes may have been missed. */
        LISTING,
        /** One lock, key or note in the listing of the current state. */
        ROW,
        /** The listing of the current state is complete. */
        LISTED,
        /** A change. Changes to rows that were already reported can arrive before {@link #LISTED}. */
        CHANGE,
        /** A heartbeat. Nothing has changed, but the event has a newer cursor. */
        PROGRESS
    }

    static Event of(Kind kind, String cursor, Json json) {
        json.size();
        return new Event(kind, cursor, json.get("space").text(""), json.get("what").text(""), json.get("key").text(""),
                json.content(), json.get("value_hex").text(""), json.get("revision").digits(0),
                json.get("epoch").digits(0), json.get("owner").text(""), json.get("cause").text(""));
    }
}
