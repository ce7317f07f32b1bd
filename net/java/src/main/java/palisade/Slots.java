package palisade;

import java.time.ZonedDateTime;
import java.time.format.DateTimeFormatter;
import java.time.temporal.IsoFields;
import java.util.Locale;
import java.util.regex.Pattern;

/** Names slots as {@code palisade once} does. */
final class Slots {
    /** A template that was not filled in, or what programs print for a value that is missing. */
    private static final Pattern UNFILLED =
            Pattern.compile("[%$`]|\\{\\{|#\\{|\\{date}|YYYY|^\\s*(null|undefined|None|nil|<nil>|<no value>)\\s*$");
    private static final Pattern SCHEDULE = Pattern.compile("^(@every|rate\\(|cron\\()|\\*-\\*");
    /** Also finds Day, days and 24h. More than two digits are a date or the hash of a commit. */
    private static final Pattern PERIOD = Pattern.compile("\\d{0,2}(m|[@ ]*(second|sec|minute|min|minutely|hour|hourly"
            + "|hr|h|day|daily|d|date|today|yesterday|now|night|nightly|midnight|weekday|week|weekly|w|month|monthly"
            + "|quarter|quarterly|year|yearly|annually)s?)", Pattern.CASE_INSENSITIVE);

    private Slots() {
    }

    static String resolve(String given, ZonedDateTime now) {
        return switch (given) {
            case "day" -> now.toLocalDate().toString();
            // With its offset, because an hour repeats at the end of summer time.
            case "hour" -> now.format(DateTimeFormatter.ofPattern("uuuu-MM-dd'T'HHxx", Locale.ROOT));
            case "week" -> String.format(Locale.ROOT, "%d-W%02d", now.get(IsoFields.WEEK_BASED_YEAR),
                    now.get(IsoFields.WEEK_OF_WEEK_BASED_YEAR));
            default -> name(given);
        };
    }

    private static String name(String given) {
        String advice;
        if (given.isBlank()) {
            throw new IllegalArgumentException("the slot is empty; hint: use day, hour, week or a name");
        } else if (UNFILLED.matcher(given).find()) {
            advice = "fill in the placeholder in the name, or use day, hour or week";
        } else if (SCHEDULE.matcher(given).find() || (given.contains("*") && given.strip().split("\\s+").length >= 5)) {
            advice = "pass a schedule to Job.scheduled";
        } else if (PERIOD.matcher(given.strip()).matches()) {
            advice = "use day, hour or week, or a name that changes, such as YearMonth.now().toString()";
        } else {
            return given;
        }
        throw new IllegalArgumentException("invalid slot " + Failure.quoted(given)
                + ": the name never changes, so the job would run only once; hint: " + advice);
    }
}
