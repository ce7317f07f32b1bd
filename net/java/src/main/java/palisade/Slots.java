package palisade;

import java.time.ZonedDateTime;
import java.time.format.DateTimeFormatter;
import java.time.temporal.IsoFields;
import java.util.Locale;

/** Names slots as {@code palisade once} does. */
final class Slots {
    private Slots() {
    }

    static String resolve(String given, ZonedDateTime now) {
        return switch (given) {
            case "day" -> now.toLocalDate().toString();
            // With its offset, because an hour repeats at the end of summer time.
            case "hour" -> now.format(DateTimeFormatter.ofPattern("uuuu-MM-dd'T'HHxx", Locale.ROOT));
            case "week" -> String.format(Locale.ROOT, "%d-W%02d", now.get(IsoFields.WEEK_BASED_YEAR),
                    now.get(IsoFields.WEEK_OF_WEEK_BASED_YEAR));
            default -> given;
        };
    }
}
