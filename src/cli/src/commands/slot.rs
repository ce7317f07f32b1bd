//! What `--slot` means: a period of the host's calendar, or a name.

use std::ffi::CStr;

use crate::exec::keep::check_name;
use crate::exit::{self, Failure};
use crate::sys;

/// An hour has its offset, because cron starts an hourly job twice in the hour that ends summer time.
const PERIODS: [(&str, &CStr); 3] = [("day", c"%F"), ("hour", c"%FT%H%z"), ("week", c"%G-W%V")];

/// Words that look like a period. As names they would run the job once and never again.
const NEAR_MISSES: &str = "second sec minute min minutely hour hourly hr h day daily d date today yesterday now \
                           night nightly midnight weekday week weekly w month monthly quarter quarterly year \
                           yearly annually";

/// The slot's name at this time, in seconds since 1970.
pub(crate) fn resolve(given: &str, now: u64) -> Result<String, Failure> {
    if let Some((_, format)) = PERIODS.iter().find(|(period, _)| *period == given) {
        return sys::local_time(now, format)
            .ok_or_else(|| Failure::new(exit::OS, "cannot read the local time"));
    }
    if given.trim().is_empty() {
        return Err(Failure::usage(
            "--slot is empty: give day, hour, week or a name. Is a variable not set?",
        ));
    }
    check_name("--slot", given)?;
    let advice = if given.contains(['%', '$', '`']) {
        "no shell has expanded it. Use day, hour or week, or start `palisade` from `sh -c`"
    } else if looks_like_a_period(given) {
        "the periods are day, hour and week. For others, give a name that changes, such as \"$(date +%Y-%m)\""
    } else {
        return Ok(given.to_owned());
    };
    Err(Failure::usage(format!("--slot {given:?} would run the job once and never again: {advice}")))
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
        for miss in
            ["", " ", "daily", "Day", "day ", "days", "@weekly", "month", "24h", "5m", "$(date)", "%F"]
        {
            assert_eq!(resolve(miss, 0).unwrap_err().code, exit::USAGE, "{miss:?}");
        }
        for name in ["2026-03-01", "7", "v1.4", "add-index", "day-1", "123456d"] {
            assert_eq!(resolve(name, 0).unwrap(), name);
        }
    }

    #[test]
    fn periods_follow_the_local_calendar() {
        const BERLIN: &str = "CET-1CEST,M3.5.0,M10.5.0/3";
        // The time zone belongs to the whole process.
        if std::env::var("TZ").as_deref() != Ok(BERLIN) {
            let mut again = std::process::Command::new(std::env::current_exe().unwrap());
            let end = again.arg("periods_follow_the_local_calendar").env("TZ", BERLIN).output().unwrap();
            let said = String::from_utf8_lossy(&end.stdout);
            assert!(said.contains("1 passed"), "{said}");
            return;
        }
        let (new_year, end_of_summer) = (1_798_758_000, 1_792_890_000);
        for (period, at, slot) in [
            ("day", new_year - 1, "2026-12-31"),
            ("day", new_year, "2027-01-01"),
            ("week", new_year, "2026-W53"),
            ("week", new_year + 3 * 86_400, "2027-W01"),
            ("hour", end_of_summer - 1, "2026-10-25T02+0200"),
            ("hour", end_of_summer, "2026-10-25T02+0100"),
        ] {
            assert_eq!(resolve(period, at).unwrap(), slot);
        }
    }
}
