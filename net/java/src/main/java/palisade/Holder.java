package palisade;

import java.io.Serializable;
import java.time.Duration;

/**
 * A session that holds a key.
 *
 * @param sessionId the ID of the session
 * @param owner the name of the session's client, or empty
 * @param epoch the epoch of the session's grant
 * @param shared whether the grant is shared
 */
public record Holder(String sessionId, String owner, long epoch, boolean shared) implements Serializable {
    private record Extra(String incarnation, Duration held, String standing) {
        static final Extra NONE = new Extra("", Duration.ZERO, "");
    }

    static Holder of(Json json) {
        var holder = new Holder(json.get("session_id").text(""), json.get("owner").text(""),
                json.get("epoch").digits(0), json.get("shared").flag());
        return Extras.attach(holder, new Extra(json.get("incarnation").text(""), json.get("held_ms").millis(),
                json.get("standing").text("")));
    }

    /** {@return the incarnation tag of the session, or empty} */
    public String incarnation() {
        return Extras.of(this, Extra.NONE).incarnation;
    }

    /** {@return how long the key has been held} */
    public Duration held() {
        return Extras.of(this, Extra.NONE).held;
    }

    /** {@return the state of the session: {@code live}, {@code ending} or {@code quarantined}} */
    public String standing() {
        return Extras.of(this, Extra.NONE).standing;
    }
}
