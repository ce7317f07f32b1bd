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
 * @param revision the revision of the change or the listing
 * @param epoch the epoch of a grant or a note
 * @param owner the name of the client that the event refers to
 * @param cause why a lock was released, or why an ephemeral key was removed
 * @param sessionId the ID of the session that the event refers to
 * @param barrier the epoch below which every grant of the key has ended
 * @param created the revision at which the key was created
 * @param modified the key's own revision. Pass it to {@link Write#ifRevision} for compare-and-set
 * @param ending whether the session has ended, so that the key is about to be released or deleted
 * @param coalesced whether the watch has skipped older changes that this change supersedes
 * @param why the reason for a listing. After any reason other than {@code asked}, you may have missed changes
 */
public record Event(Kind kind, String cursor, String space, String what, String key, String value, String valueHex,
        long revision, long epoch, String owner, String cause, String sessionId, long barrier, long created,
        long modified, boolean ending, boolean coalesced, String why) {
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
        long modified = json.get("modified").digits(json.get("what").is("put") ? json.get("revision").digits(0) : 0);
        return new Event(kind, cursor, json.get("space").text(""), json.get("what").text(""),
                json.get("key").text(""), json.content(), json.get("value_hex").text(""),
                json.get("revision").digits(0), json.get("epoch").digits(0), json.get("owner").text(""),
                json.get("cause").text(""), json.get("session_id").text(""), json.get("barrier").digits(0),
                json.get("created").digits(0), modified, json.get("ending").flag(), json.get("coalesced").flag(),
                json.get("why").text(""));
    }

    boolean setsKey() {
        return isOfKey() && (what.equals("stands") || what.equals("put"));
    }

    boolean removesKey() {
        return isOfKey() && (what.equals("deleted") || what.equals("vanished"));
    }

    private boolean isOfKey() {
        return space.equals("ephemeral") || space.equals("lasting");
    }
}
