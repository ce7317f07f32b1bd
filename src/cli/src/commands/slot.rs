//! What `--schedule` and `--slot` mean: a scheduled instant, a period of the host's calendar, or a name.

use std::time::SystemTime;

use palisade_client::{Period, ScheduleError};
use palisade_types::Explain;

use crate::exec::hold::check_name;
use crate::exit::{self, Failure};

const PERIODS: [(&str, Period); 3] = [("day", Period::Day), ("hour", Period::Hour), ("week", Period::Week)];

/// Words that look like a period. As names they would run the job once and never again.
const NEAR_MISSES: &str = "second sec minute min minutely hour hourly hr h day daily d date today yesterday now \
                           night nightly midnight weekday week weekly w month monthly quarter quarterly year \
                           yearly annually";

/// What programs print for a value that is missing.
const NOTHING: [&str; 6] = ["null", "undefined", "None", "nil", "<nil>", "<no value>"];

/// What templates and formats of dates leave behind.
const UNFILLED: [&str; 4] = ["{{", "#{", "{date}", "YYYY"];

pub(crate) fn failure(error: ScheduleError) -> Failure {
    match error {
        ScheduleError::Expression(_) => Failure::usage(error.context("--schedule")),
        ScheduleError::Zone(_) => Failure::new(exit::CONFIG, error.context("TZ")),
        _ => Failure::new(exit::OS, error),
    }
}

/// The slot's name at this time.
pub(crate) fn resolve(given: &str, now: SystemTime) -> Result<String, Failure> {
    if let Some((_, period)) = PERIODS.iter().find(|(word, _)| *word == given) {
        return period.slot_at(now).map_err(failure);
    }
    if given.trim().is_empty() {
        return Err(Failure::usage(
            "--slot is empty"
                .hint("give day, hour, week or a name. If you passed a variable, check that it is set"),
        ));
    }
    check_name("--slot", given)?;
    let advice = if given.contains(['%', '$', '`']) {
        "the value was not expanded by a shell. Use day, hour or week, or run `palisade` through `sh -c`"
    } else if UNFILLED.iter().any(|mark| given.contains(mark)) || NOTHING.contains(&given.trim()) {
        "the value looks like an unfilled template. Check the program that builds it"
    } else if looks_like_a_schedule(given) {
        "pass a schedule to --schedule instead of --slot"
    } else if looks_like_a_period(given) {
        "the supported periods are day, hour and week. For other periods, use --schedule, as in --schedule \
         '0 4 1 * *'"
    } else {
        return Ok(given.to_owned());
    };
    Err(Failure::usage(format!("--slot {given:?} would run the job once and never again").hint(advice)))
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
            assert_eq!(resolve(miss, SystemTime::UNIX_EPOCH).unwrap_err().code, exit::USAGE, "{miss:?}");
        }
        for name in ["2026-03-01", "7", "v1.4", "add-index", "day-1", "123456d", "2026 03 01 04 00", "{a}"] {
            assert_eq!(resolve(name, SystemTime::UNIX_EPOCH).unwrap(), name);
        }
    }
}
