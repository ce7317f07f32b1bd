//! The forms of a day, a time of day and a zone. A time has these three parts in this order, and can omit any of them.

use jiff::civil::{Date, Time};
use jiff::fmt::strtime;
use jiff::tz::TimeZone;
use jiff::{Timestamp, ToSpan};

/// No format leaves a doubt which number is the day. The web UI prints the last two.
const DATES: [&str; 4] = ["%Y-%m-%d", "%d %B %Y", "%d %b %Y", "%a %d %b %Y"];
const CLOCKS: [&str; 4] = ["%H:%M", "%H:%M:%S%.f", "%I%p", "%I:%M%p"];

/// A time of day.
#[derive(Clone, Copy, Debug)]
pub(super) struct Clock {
    pub(super) time: Time,
    pub(super) unit_ms: u64,
}

/// Splits a time into the words of its day, its time of day and its zone.
pub(super) fn split(text: &str, now: Timestamp, local: &TimeZone) -> (String, Option<Clock>, TimeZone) {
    // Browsers abbreviate September with four letters.
    let text = text.to_ascii_lowercase().replace(", ", " ").replace("sept ", "sep ");
    // A `T` can join the date and the time of day.
    let words = text.split_whitespace().flat_map(|word| word.split(move |c| c == 't' && word.contains(':')));
    let mut words = words.rev().peekable();
    let zone = words.next_if_map(|word| zone(word, now, local).ok_or(word));
    let clock = words.next_if_map(|word| clock(word).ok_or(word));
    (words.rev().collect::<Vec<_>>().join(" "), clock, zone.unwrap_or_else(|| local.clone()))
}

/// The first day and the number of days. A weekday, or a date without a year, means the most recent such day.
pub(super) fn days(text: &str, today: Date) -> Option<(Date, i64)> {
    if let Ok(monday) = Date::strptime("%G-w%V %u", format!("{text} 1")) {
        return Some((monday, 7));
    }
    let date = |text: &str| DATES.iter().find_map(|format| Date::strptime(format, text).ok());
    let weekday = ["%a", "%A"].iter().find_map(|format| strtime::parse(format, text).ok()?.weekday());
    let day = match (text, weekday) {
        ("today", _) => today,
        ("yesterday", _) => today.yesterday().ok()?,
        (_, Some(weekday)) => today.tomorrow().ok()?.nth_weekday(-1, weekday).ok()?,
        _ => date(text).or_else(|| {
            let mut days = (0..=4).filter_map(|years| date(&format!("{text} {}", today.year() - years)));
            days.find(|day| *day <= today)
        })?,
    };
    Some((day, 1))
}

fn clock(word: &str) -> Option<Clock> {
    let word = match word {
        "noon" => "12:00",
        "midnight" => "00:00",
        _ => word,
    };
    // jiff would also accept `3:5`, which may be a slip for 3:50.
    if word.split(':').skip(1).any(|part| part.bytes().take_while(u8::is_ascii_digit).count() != 2) {
        return None;
    }
    let time = CLOCKS.iter().find_map(|format| Time::strptime(format, word).ok())?;
    Some(Clock { time, unit_ms: if word.contains(':') { unit_ms(word) } else { 60_000 } })
}

/// The length of the last unit that a time of day gives.
pub(super) fn unit_ms(clock: &str) -> u64 {
    match clock.matches(':').count() {
        _ if clock.contains('.') => 1,
        1 => 60_000,
        _ => 1_000,
    }
}

/// Reads an offset, a name such as Europe/Berlin, UTC, or the local zone's abbreviation in summer or in winter. Other
/// abbreviations are not unique.
fn zone(word: &str, now: Timestamp, local: &TimeZone) -> Option<TimeZone> {
    let offset = || ["%z", "%:::z"].iter().find_map(|format| strtime::parse(format, word).ok()?.offset());
    let abbreviated = (0..4).find_map(|quarters| {
        let info = local.to_offset_info(now.checked_sub((quarters * 91 * 24).hours()).ok()?);
        info.abbreviation().eq_ignore_ascii_case(word).then(|| info.offset())
    });
    abbreviated.or_else(offset).map(TimeZone::fixed).or_else(|| match word {
        "utc" | "gmt" => Some(TimeZone::UTC),
        _ if word.contains('/') => TimeZone::get(word).ok(),
        _ => None,
    })
}
