package palisade;

import java.time.Duration;
import java.time.Instant;
import java.time.format.DateTimeParseException;
import java.util.OptionalInt;

/**
 * The latest run of one slot of a job, as returned by {@link Reads#runs}.
 *
 * @param slot the name of the slot
 * @param state {@code running}, {@code done}, {@code failed}, or {@code lost} if the run ended without a result
 * @param tries the number of attempts that the slot has used
 * @param epoch the epoch of the run's grant
 * @param owner the name of the client that started the run, or empty
 * @param time when the run ended, or when it started if it is still running
 */
public record SlotRun(String slot, String state, long tries, long epoch, String owner, Instant time) {
    private record Extra(String key, OptionalInt status, Duration ago) {
        static final Extra NONE = new Extra("", OptionalInt.empty(), Duration.ZERO);
    }

    static SlotRun of(Json json) {
        try {
            var run = new SlotRun(json.get("slot").text(), json.get("state").text(), json.get("tries").number(),
                    json.get("epoch").digits(), json.get("owner").text(""), Instant.parse(json.get("time").text()));
            return Extras.attach(run, new Extra(json.get("key").text(""),
                    json.has("status") ? OptionalInt.of((int) json.get("status").number()) : OptionalInt.empty(),
                    json.get("ago_ms").millis()));
        } catch (DateTimeParseException e) {
            throw new Json.Mismatch();
        }
    }

    /** {@return the name of the job} */
    public String key() {
        return Extras.of(this, Extra.NONE).key;
    }

    /** {@return the exit status of a run that is done or failed} */
    public OptionalInt status() {
        return Extras.of(this, Extra.NONE).status;
    }

    /** {@return how long before the read {@code time} was} */
    public Duration ago() {
        return Extras.of(this, Extra.NONE).ago;
    }
}
