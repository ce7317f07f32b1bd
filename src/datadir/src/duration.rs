//! Durations as people type them and as Palisade prints them. All options and settings use this parser.

use std::time::Duration;

use jiff::{Span, SpanRelativeTo};

const FORMS: &str = "expected a duration such as 500ms, 30s, 1h30m or '2 days'";

/// Reads a duration. A number alone means seconds, and a day has 24 hours.
///
/// # Errors
/// Says what to write instead.
pub fn duration(text: &str) -> Result<Duration, String> {
    let text = text.trim();
    let unit = text.trim_start_matches(|c: char| c.is_ascii_digit() || c == '.');
    // jiff rejects `.5s` and `1.5d`, so a single number is multiplied here.
    match text[..text.len() - unit.len()].parse::<f64>() {
        Ok(number) if unit.trim().chars().all(char::is_alphabetic) => {
            let seconds = if unit.is_empty() { 1.0 } else { span(&format!("1{unit}"))?.as_secs_f64() };
            Duration::try_from_secs_f64(number * seconds).map_err(|_| "the duration is too long".to_owned())
        }
        _ => span(text),
    }
}

fn span(text: &str) -> Result<Duration, String> {
    if !text.starts_with('P') && text.split(|c: char| !c.is_alphabetic()).any(|unit| unit == "M") {
        return Err("the unit M is ambiguous; write m for minutes, or 30d for a month".to_owned());
    }
    if has_thousands_comma(text) {
        return Err(
            "a comma before three digits is ambiguous; write 3600s or 3.6s instead of 3,600s".to_owned()
        );
    }
    let span: Span = text.to_ascii_lowercase().parse().map_err(|_| FORMS)?;
    let signed = span
        .to_duration(SpanRelativeTo::days_are_24_hours())
        .map_err(|_| "months and years have no fixed length; write days, such as 30d")?;
    signed.try_into().map_err(|_| "a duration cannot be negative".to_owned())
}

/// Whether a comma may separate thousands. jiff would read it as a decimal point.
fn has_thousands_comma(text: &str) -> bool {
    text.match_indices(',').any(|(at, _)| {
        text[..at].ends_with(|c: char| c.is_ascii_digit())
            && text[at + 1..].bytes().take_while(u8::is_ascii_digit).count() == 3
    })
}

/// Reads the value of an option or a setting that has a unit in its name, such as `ms`. A number alone has that unit.
///
/// # Errors
/// Also if the duration is not a whole number of units. Rounding down to 0 would turn some features off.
pub fn in_units(text: &str, unit: &str) -> Result<i64, String> {
    let not_whole = || format!("expected a whole number of {unit}");
    if !text.contains(char::is_alphabetic) {
        return text.replace('_', "").parse().ok().filter(|number| *number >= 0).ok_or_else(not_whole);
    }
    let (nanos, unit) = (duration(text)?.as_nanos(), span(&format!("1{unit}"))?.as_nanos());
    i64::try_from(nanos / unit).ok().filter(|_| nanos.is_multiple_of(unit)).ok_or_else(not_whole)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_read_as_people_and_other_tools_write_them() {
        for (ms, spellings) in [
            (0, "0|0s"),
            (500, "500ms|.5|.5s|0.5 sec|500000us|500000µs"),
            (5_000, "5|5.| 5s |5S|5 seconds"),
            (5_400_000, "1h30m|90min|1.5h|1,5h|1,50h|88m, 120s|1h30m0s|1 hour, 30 minutes|PT1H30M|01:30:00"),
            (129_600_000, "1.5d|1d12h|1 day 12 hours"),
            (604_800_000, "1w|7 days"),
        ] {
            for text in spellings.split('|') {
                assert_eq!(duration(text), Ok(Duration::from_millis(ms)), "{text}");
            }
        }
    }

    #[test]
    fn every_printed_duration_is_read_back() {
        for ms in [7, 3_500, 331_000, 11_100_000, 900 * 3_600_000] {
            let time = Duration::from_millis(ms);
            assert_eq!(duration(&palisade_types::time::Span(ms).to_string()), Ok(time));
            assert_eq!(duration(&format!("{time:?}")), Ok(time));
        }
    }

    #[test]
    fn an_unclear_duration_is_rejected_with_the_reason() {
        for (reason, spellings) in [
            ("such as", "|s|-1|1.2.3|1:30|1h30|1e3|inf|5 é"),
            ("ambiguous", "1M|3,600s|30,000ms|1,440 min|1h 1,800s|PT3,600S|1,000,000us|3,600|1,000d"),
            ("no fixed length", "1 month|1y|P1M"),
            ("negative", "-1s|1h ago"),
            ("too long", "99999999999999999999h"),
        ] {
            for text in spellings.split('|') {
                assert!(duration(text).is_err_and(|why| why.contains(reason)), "{text}");
            }
        }
    }
}
