package palisade;

import java.time.Instant;
import java.time.format.DateTimeParseException;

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
    static SlotRun of(Json json) {
        try {
            return new SlotRun(json.get("slot").text(), json.get("state").text(), json.get("tries").number(),
                    json.get("epoch").digits(), json.get("owner").text(""), Instant.parse(json.get("time").text()));
        } catch (DateTimeParseException e) {
            throw new Json.Mismatch();
        }
    }
}
