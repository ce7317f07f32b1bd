//! Times as people type them.

use std::ops::RangeInclusive;

use jiff::Timestamp;
use jiff::civil::{Date, Time};
use jiff::tz::TimeZone;
use palisade_os::clock;

const FORMS: &str = "expected a time such as 03:00, 'yesterday 03:00', '2026-12-28 03:00', \
                     2026-12-28T03:00:00Z, or 8h for 8 hours ago";

/// The milliseconds since 1970 that a text names: the whole day, minute or second, as far as it is given.
type Period = RangeInclusive<u64>;

/// A time that the user has given.
#[derive(Clone, Debug)]
pub(crate) struct When {
    pub(crate) period: Period,
    /// If only a time of day was given, that time today. It may be in the future.
    pub(crate) today: Option<Period>,
}

/// Reads a time in this host's zone.
pub(crate) fn when(text: &str) -> Result<When, String> {
    let zone = TimeZone::try_system().unwrap_or(TimeZone::UTC);
    let read = |text: &str| read(text, clock::wall_ms(), &zone);
    let period = read(text).ok_or_else(|| FORMS.to_owned())?;
    Ok(When { period, today: read(&format!("today {}", text.trim())) })
}

fn read(text: &str, now_ms: u64, zone: &TimeZone) -> Option<Period> {
    let text = text.trim();
    if let Some(ms) = ago_ms(text).or(text.eq_ignore_ascii_case("now").then_some(0)) {
        let then = now_ms.saturating_sub(ms);
        return Some(then..=then);
    }
    // The command prints times with the name of their zone, and they may be pasted.
    let named = text.rsplit_once(' ').and_then(|(rest, name)| Some((rest, zone_named(name, zone, now_ms)?)));
    let (text, zone) = named.as_ref().map_or((text, zone), |(rest, zone)| (*rest, zone));
    if let Ok(instant) = text.parse::<Timestamp>() {
        let ms = u64::try_from(instant.as_millisecond()).ok()?;
        let clock = text.split_once(['T', 't', ' '])?.1.split(['Z', 'z', '+', '-']).next()?;
        return Some(ms..=ms + unit_ms(clock) - 1);
    }
    let today = zone.to_datetime(Timestamp::from_millisecond(now_ms.try_into().ok()?).ok()?).date();
    let day = |word: &str| match word.to_ascii_lowercase().as_str() {
        "today" => Some(today),
        "yesterday" => today.yesterday().ok(),
        _ => word.parse::<Date>().ok(),
    };
    let ms =
        |day: Date, time| u64::try_from(zone.to_timestamp(day.to_datetime(time)).ok()?.as_millisecond()).ok();
    let at = |day, clock: &str| {
        let start = ms(day, time_of_day(clock)?)?;
        Some(start..=start + unit_ms(clock) - 1)
    };
    match text.split_once([' ', 'T']) {
        Some((date, clock)) => at(day(date)?, clock.trim()),
        // The last time that the clock showed this.
        None if text.contains(':') => at(today, text)
            .filter(|when| *when.start() <= now_ms)
            .or_else(|| at(today.yesterday().ok()?, text)),
        None => {
            Some(ms(day(text)?, Time::midnight())?..=ms(day(text)?.tomorrow().ok()?, Time::midnight())? - 1)
        }
    }
}

/// The fixed offset that a name stands for: UTC, or the abbreviation of the local zone in summer or in winter.
fn zone_named(name: &str, zone: &TimeZone, now_ms: u64) -> Option<TimeZone> {
    const QUARTER_MS: u64 = 91 * 86_400_000;
    let local = (0..4).find_map(|quarters| {
        let then =
            Timestamp::from_millisecond(now_ms.saturating_sub(quarters * QUARTER_MS).cast_signed()).ok()?;
        let is_named = then.to_zoned_datetime(zone.clone()).strftime("%Z").to_string() == name;
        is_named.then(|| TimeZone::fixed(zone.to_offset(then)))
    });
    local.or((name == "UTC").then_some(TimeZone::UTC))
}

/// Reads `90m`, `8h`, `2d` or `8h ago`. A number alone is refused, because `3` could mean 03:00.
fn ago_ms(text: &str) -> Option<u64> {
    let text = text.strip_suffix(" ago").unwrap_or(text);
    let (time, times) = text.strip_suffix('d').map_or((text.to_owned(), 1), |days| (format!("{days}h"), 24));
    let time = super::duration(&time).ok().filter(|_| text.ends_with(char::is_alphabetic))?;
    u64::try_from(time.as_millis() * times).ok()
}

fn time_of_day(clock: &str) -> Option<Time> {
    let hours = clock.find(':').filter(|_| clock.chars().all(|c| c.is_ascii_digit() || ":.".contains(c)))?;
    format!("{}{clock}", if hours == 1 { "0" } else { "" }).parse().ok()
}

/// The length of the last unit that a time of day gives.
fn unit_ms(clock: &str) -> u64 {
    match clock.matches(':').count() {
        _ if clock.contains('.') => 1,
        1 => 60_000,
        _ => 1_000,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn utc(text: &str) -> u64 {
        format!("{text}Z").parse::<Timestamp>().unwrap().as_millisecond().cast_unsigned()
    }

    fn in_berlin(text: &str) -> Option<Period> {
        read(text, utc("2026-12-29T08:00:00"), &TimeZone::posix("CET-1CEST,M3.5.0,M10.5.0/3").unwrap())
    }

    #[test]
    fn a_time_is_read_in_the_local_zone_and_lasts_for_its_last_unit() {
        for (text, start, length) in [
            ("03:00", "2026-12-29T02:00:00", 60_000),
            ("3:00:05", "2026-12-29T02:00:05", 1_000),
            ("23:30", "2026-12-28T22:30:00", 60_000),
            ("yesterday 03:00", "2026-12-28T02:00:00", 60_000),
            ("2026-07-01 03:00", "2026-07-01T01:00:00", 60_000),
            ("2026-07-01 03:00:05 CEST", "2026-07-01T01:00:05", 1_000),
            ("2026-12-28 03:00:05 CEST", "2026-12-28T01:00:05", 1_000),
            ("Yesterday 3:00", "2026-12-28T02:00:00", 60_000),
            ("now", "2026-12-29T08:00:00", 1),
            ("2026-07-01 03:00:05 UTC", "2026-07-01T03:00:05", 1_000),
            ("2026-12-28T03:00:00.250", "2026-12-28T02:00:00.250", 1),
            ("2026-12-28T03:00:00-05:00", "2026-12-28T08:00:00", 1_000),
            ("2026-12-28T03:00:00.5Z", "2026-12-28T03:00:00.5", 1),
            ("today", "2026-12-28T23:00:00", 86_400_000),
            ("2026-10-25", "2026-10-24T22:00:00", 90_000_000),
            ("8h", "2026-12-29T00:00:00", 1),
            ("2d ago", "2026-12-27T08:00:00", 1),
        ] {
            assert_eq!(in_berlin(text), Some(utc(start)..=utc(start) + length - 1), "{text}");
        }
    }

    #[test]
    fn what_could_mean_another_time_is_refused() {
        for text in
            ["", "3", "0300", "25:00", "03:00 PST", "03:00+02:00", "2026-02-30", "1969-01-01", "d", "8w"]
        {
            assert_eq!(in_berlin(text), None, "{text}");
        }
    }
}
