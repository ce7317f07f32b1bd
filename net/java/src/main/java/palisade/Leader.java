package palisade;

/**
 * The leader of an election.
 *
 * @param value the value that the leader has published
 * @param owner the name of the leader's client, or empty
 * @param epoch the epoch of the leadership, which increases with every new leadership
 */
public record Leader(String value, String owner, long epoch) {
    private record Extra(String valueHex, String sessionId, String standing) {
        static final Extra NONE = new Extra("", "", "");
    }

    static Leader of(Json json) {
        var leader = new Leader(json.content(), json.get("owner").text(""), json.get("epoch").digits());
        return Extras.attach(leader, new Extra(json.get("value_hex").text(""), json.get("session_id").text(""),
                json.get("standing").text("")));
    }

    static Leader of(Event event) {
        var leader = new Leader(event.value(), event.owner(), event.epoch());
        return Extras.attach(leader, new Extra(event.valueHex(), event.sessionId(),
                event.ending() ? "ending" : "live"));
    }

    /** {@return the value in hexadecimal if the value is not valid UTF-8, and otherwise empty} */
    public String valueHex() {
        return Extras.of(this, Extra.NONE).valueHex;
    }

    /** {@return the ID of the leader's session} */
    public String sessionId() {
        return Extras.of(this, Extra.NONE).sessionId;
    }

    /** {@return the state of the session: {@code live}, {@code ending} or {@code quarantined}} */
    public String standing() {
        return Extras.of(this, Extra.NONE).standing;
    }
}
