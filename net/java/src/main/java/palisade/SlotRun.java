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
 * @param key the name of the job
 * @param status the exit status of a run that is done or failed
 * @param ago how long before the read {@code time} was
 */
public record SlotRun(String slot, String state, long tries, long epoch, String owner, Instant time, String key,
        OptionalInt status, Duration ago) {
    static SlotRun of(Json json) {
        try {
            var status = json.has("status") ? OptionalInt.of((int) json.get("status").number()) : OptionalInt.empty();
            return new SlotRun(json.get("slot").text(), json.get("state").text(), json.get("tries").number(),
                    json.get("epoch").digits(), json.get("owner").text(""), Instant.parse(json.get("time").text()),
                    json.get("key").text(""), status, json.get("ago_ms").millis());
        } catch (DateTimeParseException e) {
            throw new Json.Mismatch();
        }
    }
}
