//! Sorts the words of a time into a zone, a time of day and a date. Each tool prints them in another order.

use jiff::civil::{Date, Time, Weekday};
use jiff::fmt::strtime;
use jiff::tz::TimeZone;
use jiff::{Timestamp, ToSpan};

/// Formats that leave no doubt which number is the day.
const DATES: [&str; 6] = ["%Y-%m-%d", "%Y/%m/%d", "%d %b %Y", "%d %B %Y", "%b %d %Y", "%B %d %Y"];

/// A time of day.
#[derive(Clone, Copy, Debug)]
pub(super) struct Clock {
    pub(super) time: Time,
    pub(super) unit_ms: u64,
}

#[derive(Default)]
pub(super) struct Words {
    pub(super) zone: Option<TimeZone>,
    pub(super) clock: Option<Clock>,
    weekday: Option<Weekday>,
    /// All other words, in lower case.
    date: String,
}

impl Words {
    pub(super) fn of(text: &str, now: Timestamp, local: &TimeZone) -> Option<Words> {
        // Python's and Java's logs have a comma before the milliseconds.
        let text = text.to_ascii_lowercase().replace(", ", " ").replace(',', ".");
        let mut words =
            text.split_whitespace().flat_map(pieces).filter(|word| !["", "at"].contains(word)).peekable();
        let (mut found, mut date) = (Words::default(), Vec::new());
        while let Some(word) = words.next() {
            let word =
                word.to_owned() + words.next_if(|next| ["am", "pm"].contains(next)).unwrap_or_default();
            if let Some(clock) = clock(&word).filter(|_| found.clock.is_none()) {
                found.clock = Some(clock);
            } else if let Some(weekday) = weekday(&word).filter(|_| found.weekday.is_none()) {
                found.weekday = Some(weekday);
            } else if let Some(zone) = zone(&word, now, local) {
                // Go prints an offset and then its name. In `UTC +2`, dropping the offset would give a wrong time.
                if found.zone.get_or_insert_with(|| zone.clone()).to_offset(now) != zone.to_offset(now) {
                    return None;
                }
            } else {
                // Browsers abbreviate September with four letters.
                date.push(if word == "sept" { "sep".to_owned() } else { word });
            }
        }
        Some(Words { date: date.join(" "), ..found })
    }

    pub(super) fn has_day(&self) -> bool {
        self.weekday.is_some() || !self.date.is_empty()
    }

    /// The date, if it was given with its year.
    fn full_date(&self) -> Option<Date> {
        date(&self.date)
    }

    /// The first day and the number of days. An incomplete date means the most recent such day.
    pub(super) fn days(&self, today: Date) -> Option<(Date, i64)> {
        if let Ok(monday) = Date::strptime("%G-w%V %u", format!("{} 1", self.date)) {
            return (self.clock.is_none() && self.weekday.is_none()).then_some((monday, 7));
        }
        let day = match self.date.as_str() {
            "today" => today,
            "yesterday" => today.yesterday().ok()?,
            "" => today.tomorrow().ok()?.nth_weekday(-1, self.weekday?).ok()?,
            "last" => today.nth_weekday(-1, self.weekday?).ok()?,
            text => self.full_date().or_else(|| {
                let mut days = (0..=4).filter_map(|years| date(&format!("{text} {}", today.year() - years)));
                days.find(|day| *day <= today)
            })?,
        };
        self.weekday.is_none_or(|weekday| weekday == day.weekday()).then_some((day, 1))
    }
}

/// Splits `2026-12-28t03:00+01:00` into the date, the time of day and the offset. Each can be empty.
fn pieces(word: &str) -> [&str; 3] {
    if !word.contains(':') {
        return [word, "", ""];
    }
    let (date, rest) = word.rsplit_once('t').unwrap_or(("", word));
    let (clock, offset) = rest.split_at(rest.find(['+', '-', 'z']).unwrap_or(rest.len()));
    [date, clock, offset]
}

fn date(text: &str) -> Option<Date> {
    // jiff would read `2026-12-28 03` as a date and drop the hour, and `dec 2026` as 20 December of the year 26.
    let iso = text.parse().ok().filter(|_| !text.contains([' ', 't']));
    let formats = DATES.iter().filter(|format| format.matches(' ').count() == text.matches(' ').count());
    iso.or_else(|| formats.flat_map(|format| Date::strptime(format, text)).next())
        .or_else(|| with_year_last(text))
}

/// Reads `30.12.2026` or `12/30/2026`, unless the other order of day and month gives another date.
fn with_year_last(text: &str) -> Option<Date> {
    let text = text.replace('.', "/");
    let mut dates = ["%d/%m/%Y", "%m/%d/%Y"].into_iter().flat_map(|format| Date::strptime(format, &text));
    dates.next().filter(|first| dates.all(|other| other == *first))
}

fn weekday(word: &str) -> Option<Weekday> {
    ["%a", "%A"].iter().find_map(|format| strtime::parse(format, word).ok()?.weekday())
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
    let formats = ["%H:%M", "%H:%M:%S%.f", "%I%p", "%I:%M%p", "%I:%M:%S%p"];
    let time = formats.iter().find_map(|format| Time::strptime(format, word).ok())?;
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
        "utc" | "gmt" | "z" => Some(TimeZone::UTC),
        _ if word.contains('/') => TimeZone::get(word).ok(),
        _ => None,
    })
}
