//! Times as people type them, and as the command line, the logs and the web UI print them.

mod forms;

use std::ops::RangeInclusive;

use jiff::civil::{Date, Time};
use jiff::tz::{AmbiguousOffset, TimeZone};
use jiff::{Timestamp, ToSpan};
use palisade_os::clock;
use palisade_types::{Diagnostic, Explain};

use self::forms::{Clock, unit_ms};

const FORMS: &str = "the time is invalid or ambiguous; expected a time such as 03:00, 'yesterday 3am', \
                     '2026-12-28 03:00 -0400', 2026-12-28T03:00:00Z, or 8h for 8 hours ago; for a range, use --since \
                     and --until";

/// The milliseconds since 1970 that a text names: the whole day, minute or second, as far as it is given.
type Period = RangeInclusive<u64>;

/// A time that the user has given.
#[derive(Clone, Debug)]
pub(crate) struct When {
    pub(crate) period: Period,
    /// Present if the user may have meant another time.
    pub(crate) warning: Option<Diagnostic>,
    /// Present if only a time of day was given.
    daily: Option<(Clock, TimeZone)>,
}

impl When {
    fn new(start: Timestamp, length_ms: u64) -> Option<When> {
        let start = u64::try_from(start.as_millisecond()).ok()?;
        Some(When { period: start..=start + length_ms.checked_sub(1)?, warning: None, daily: None })
    }

    /// This time as the end of a period that begins at `since_ms`.
    pub(crate) fn as_end(&self, since_ms: u64) -> When {
        let Some((clock, zone)) = &self.daily else { return self.clone() };
        let first = timestamp(since_ms)
            .and_then(|since| around(since, *clock, zone).find(|when| *when.period.end() >= since_ms));
        match first {
            // `--since 22:00 --until 06:00` means this night, even if it is not over yet.
            Some(first) if *self.period.end() < since_ms => first,
            Some(first) if first.period != self.period && self.warning.is_none() => {
                let [used, other] = [self, &first]
                    .map(|when| spelled(timestamp(*when.period.start()).unwrap_or_default(), *clock, zone));
                let warning = format!("--until is ambiguous without a date, and was read as {used}")
                    .hint(format!("for the first such time after --since, write {other}"));
                When { warning: Some(warning), ..self.clone() }
            }
            _ => self.clone(),
        }
    }
}

/// Reads a time. The default zone is this host's.
pub(crate) fn when(text: &str) -> Result<When, String> {
    let zone = TimeZone::try_system().unwrap_or(TimeZone::UTC);
    read(text.trim(), timestamp(clock::wall_ms()).unwrap_or_default(), &zone).ok_or_else(|| FORMS.to_owned())
}

fn timestamp(ms: u64) -> Option<Timestamp> {
    Timestamp::from_millisecond(ms.try_into().ok()?).ok()
}

fn read(text: &str, now: Timestamp, local: &TimeZone) -> Option<When> {
    let now_ms = u64::try_from(now.as_millisecond()).ok()?;
    if let Some(age) = age_ms(text) {
        return When::new(timestamp(now_ms.saturating_sub(age))?, 1);
    }
    if let Some((instant, length_ms)) = instant(text) {
        return When::new(instant, length_ms);
    }
    let (day, clock, zone) = forms::split(text, now, local);
    if let Some(clock) = clock.filter(|_| day.is_empty()) {
        let latest = around(now, clock, &zone).rfind(|when| *when.period.start() <= now_ms)?;
        return Some(When { daily: Some((clock, zone)), ..latest });
    }
    let (day, days) = forms::days(&day, zone.to_datetime(now).date())?;
    if let Some(clock) = clock {
        return on_day(day, clock, &zone).next().filter(|_| days == 1);
    }
    let midnight = |day: Date| zone.to_timestamp(day.to_datetime(Time::midnight())).ok();
    let (start, end) = (midnight(day)?, midnight(day.checked_add(days.days()).ok()?)?);
    When::new(start, end.as_millisecond().abs_diff(start.as_millisecond()))
}

/// Reads `now`, `8h`, `-8h` or `1 hour ago`. An age needs a unit, because `3` could mean 03:00.
fn age_ms(text: &str) -> Option<u64> {
    if text.eq_ignore_ascii_case("now") {
        return Some(0);
    }
    let text = text.strip_suffix(" ago").or(text.strip_prefix('-')).unwrap_or(text);
    let age = super::duration(text).ok()?;
    age.as_millis().try_into().ok().filter(|_| text.ends_with(char::is_alphabetic) && !text.starts_with('+'))
}

/// Reads what programs print: RFC 3339, or the seconds or milliseconds since 1970. Also returns the precision.
fn instant(text: &str) -> Option<(Timestamp, u64)> {
    match (text.parse::<u64>(), text.len()) {
        (Ok(seconds), 10) => Some((timestamp(seconds * 1_000)?, 1_000)),
        (Ok(ms), 13) => Some((timestamp(ms)?, 1)),
        _ => {
            let time = text.split_once(['T', 't', ' '])?.1;
            let (clock, offset) = time.split_once(['Z', 'z', '+', '-'])?;
            // `2026-12-28 03:00-04:00` may be a range. Programs print a `T`, or seconds before the offset only.
            let is_printed =
                !text.contains(' ') || clock.matches(':').count() > offset.matches(':').count().max(1);
            Some((text.parse().ok().filter(|_| is_printed)?, unit_ms(clock)))
        }
    }
}

/// Each occurrence of a time of day, from the day before `middle` to the day after.
fn around(middle: Timestamp, clock: Clock, zone: &TimeZone) -> impl DoubleEndedIterator<Item = When> {
    let day = zone.to_datetime(middle).date();
    [day.yesterday(), Ok(day), day.tomorrow()]
        .into_iter()
        .flatten()
        .flat_map(move |day| on_day(day, clock, zone))
}

/// Each occurrence of a time on one day. A change of the clocks repeats or skips some times.
fn on_day(day: Date, clock: Clock, zone: &TimeZone) -> impl DoubleEndedIterator<Item = When> {
    let civil = day.to_datetime(clock.time);
    let (found, typed) = (zone.to_ambiguous_timestamp(civil), civil.strftime("%F %R"));
    let repeated = |used, other| {
        let warning = format!(
            "{typed} is ambiguous, because the clocks go back and show that time twice. It was read as {}",
            spelled(used, clock, zone)
        )
        .hint(format!("for the other time, write {}", spelled(other, clock, zone)));
        (used, Some(warning))
    };
    let starts = match (found.offset(), found.earlier(), found.later()) {
        (AmbiguousOffset::Fold { .. }, Ok(first), Ok(second)) => {
            vec![repeated(first, second), repeated(second, first)]
        }
        (AmbiguousOffset::Gap { .. }, _, Ok(later)) => {
            let used = spelled(later, clock, zone);
            vec![(
                later,
                Some(
                    format!(
                        "{typed} does not exist, because the clocks skip that time. It was read as {used}"
                    )
                    .into(),
                ),
            )]
        }
        (_, only, _) => only.into_iter().map(|only| (only, None)).collect(),
    };
    starts
        .into_iter()
        .filter_map(move |(start, warning)| Some(When { warning, ..When::new(start, clock.unit_ms)? }))
}

/// An unambiguous time to paste into a shell, as precise as the time that was typed.
fn spelled(time: Timestamp, clock: Clock, zone: &TimeZone) -> String {
    let format = if clock.unit_ms > 1_000 { "'%F %R %:z'" } else { "'%F %T%.f %:z'" };
    time.to_zoned_datetime(zone.clone()).strftime(format).to_string()
}

#[cfg(test)]
mod tests;
