//! What a caller's slot means: a period of the host's calendar, or a name.

use std::time::SystemTime;

use palisade_types::{Diagnostic, Explain};

use crate::jobs::schedule::{Period, ScheduleError};

const PERIODS: [(&str, Period); 3] = [("day", Period::Day), ("hour", Period::Hour), ("week", Period::Week)];

/// Words that look like a period. As names they would run the job once and never again.
const NEAR_MISSES: &str = "second sec minute min minutely hour hourly hr h day daily d date today yesterday now \
                           night nightly midnight weekday week weekly w month monthly quarter quarterly year \
                           yearly annually";

/// What programs print for a value that is missing.
const NOTHING: [&str; 6] = ["null", "undefined", "None", "nil", "<nil>", "<no value>"];

/// What templates and formats of dates leave behind.
const UNFILLED: [&str; 4] = ["{{", "#{", "{date}", "YYYY"];

/// Returns the name of the slot that [`crate::Session::once`] runs at `time`. `day`, `hour` and `week` stand for a
/// [`Period`], and any other text is the name itself.
///
/// # Errors
/// Returns [`ScheduleError::Slot`] for a name that was probably meant to change, such as `daily` or `$DATE`. Also
/// fails for the same reasons as [`Period::slot_at`].
pub fn resolve_slot(given: &str, time: SystemTime) -> Result<String, ScheduleError> {
    if let Some((_, period)) = PERIODS.iter().find(|(word, _)| *word == given) {
        return period.slot_at(time);
    }
    check_slot(given).map_err(ScheduleError::Slot)?;
    Ok(given.to_owned())
}

/// Refuses a name that was probably meant to change. The proxy calls this for all other libraries.
#[doc(hidden)]
pub fn check_slot(given: &str) -> Result<(), Diagnostic> {
    if given.trim().is_empty() {
        return Err("the slot is empty"
            .hint("give day, hour, week or a name. If you passed a variable, check that it is set"));
    }
    let advice = if given.contains(['%', '$', '`']) {
        "the value was not expanded. Use day, hour or week, or start the program through `sh -c`"
    } else if UNFILLED.iter().any(|mark| given.contains(mark)) || NOTHING.contains(&given.trim()) {
        "the value looks like an unfilled template. Check the program that builds it"
    } else if looks_like_a_schedule(given) {
        "pass a schedule to the option `schedule`, such as --schedule of the command"
    } else if PERIODS.iter().any(|(word, _)| *word == given) {
        "the HTTP API does not know your calendar. Send the current period, such as a date"
    } else if looks_like_a_period(given) {
        "the supported periods are day, hour and week. For other periods, pass a schedule such as '0 4 1 * *' \
         to the option `schedule`, such as --schedule of the command"
    } else {
        return Ok(());
    };
    Err(format!("the slot {given:?} would run the job once and never again").hint(advice))
}

/// A line of cron, a calendar event of systemd such as `*-*-* 04:00`, or an interval of another scheduler.
fn looks_like_a_schedule(given: &str) -> bool {
    ["@every", "rate(", "cron("].iter().any(|word| given.starts_with(word))
        || given.contains("*-*")
        || (given.contains('*') && given.split_whitespace().count() >= 5)
}

/// Also finds `Day`, `@daily`, `days` and `24h`.
fn looks_like_a_period(given: &str) -> bool {
    let lower = given.trim().to_lowercase();
    let unit = lower.trim_start_matches(|c: char| c.is_ascii_digit());
    // More digits are a date or a commit's hash.
    let is_count = lower.len() - unit.len() <= 2;
    let word = unit.trim_start_matches(['@', ' ']);
    let word = word.strip_suffix('s').unwrap_or(word);
    is_count && (unit == "m" || NEAR_MISSES.split(' ').any(|miss| miss == word))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_that_was_meant_to_change_is_refused() {
        let periods = ["", " ", "daily", "Day", "day ", "days", "@weekly", "month", "24h", "5m"];
        let schedules =
            ["0 2 * * *", "*/5 * * * *", "0 0 4 ? * MON", "Mon *-*-* 04:00", "@every 1h", "rate(1 day)"];
        let templates =
            ["$(date)", "%F", "{{ds}}", "run-{{ .Date }}", "#{day}", "YYYY-MM-DD", "null", "<no value>"];
        for miss in [&periods[..], &schedules, &templates].concat() {
            assert!(
                matches!(resolve_slot(miss, SystemTime::UNIX_EPOCH), Err(ScheduleError::Slot(_))),
                "{miss:?}"
            );
        }
        for name in ["2026-03-01", "7", "v1.4", "add-index", "day-1", "123456d", "2026 03 01 04 00", "{a}"] {
            assert_eq!(resolve_slot(name, SystemTime::UNIX_EPOCH).unwrap(), name);
        }
    }
}
