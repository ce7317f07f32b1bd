package palisade;

import java.time.Instant;
import java.time.format.DateTimeParseException;

/**
 * The last run of a slot.
 *
 * @param slot the name of the slot
 * @param state {@code running}, {@code done}, {@code failed} or {@code lost}
 * @param tries how often the slot was begun
 * @param epoch the epoch of the run
 * @param owner the name of the client that ran it, or empty
 * @param time when it ended, or when it began if it still runs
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
