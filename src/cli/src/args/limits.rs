//! Parses amounts and the values of limits.

use palisade_client::{ClusterLimit, LimitChanges};
use palisade_datadir::duration::duration;
use palisade_types::time::millis;
use palisade_types::{Diagnostic, Explain};

pub(crate) fn change(text: &str) -> Result<(ClusterLimit, u64), Diagnostic> {
    let (name, value) =
        text.split_once('=').ok_or("expected NAME=VALUE without spaces, such as sessions=1000000")?;
    let word = name.trim().to_lowercase().replace('_', "-");
    let Some(&limit) = ClusterLimit::ALL.iter().find(|limit| limit.word() == word) else {
        let words: Vec<&str> = ClusterLimit::ALL.iter().map(|limit| limit.word()).collect();
        return Err(format!("unknown limit; use one of {}", words.join(", ")).into());
    };
    let value = match limit {
        ClusterLimit::TtlMax => millis(duration(value)?),
        ClusterLimit::StateBytes => amount(value, true).ok_or("expected a size such as 512MiB or 4GiB")?,
        _ => amount(value, false).ok_or("expected a number such as 1000000 or 1M")?,
    };
    LimitChanges::new([(limit, value)]).map_err(|error| error.explain())?;
    Ok((limit, value))
}

/// A number with groups of digits, or with a unit and perhaps a fraction. In a size, K, M and G alone count in 1,024s.
pub(crate) fn amount(text: &str, is_size: bool) -> Option<u64> {
    let text = text.trim().to_lowercase();
    let (number, unit) = text.split_at(text.find(char::is_alphabetic).unwrap_or(text.len()));
    let (power, rest) = match unit.chars().next().and_then(|prefix| "kmgt".find(prefix)) {
        Some(place) => (place as u32 + 1, &unit[1..]),
        None => (0, unit),
    };
    let base: u128 = match (is_size, rest) {
        (false, "") | (true, "b") => 1_000,
        (true, "" | "i" | "ib") => 1_024,
        _ => return None,
    };
    // Without a unit, a point may be meant to group digits.
    let (whole, fraction) =
        number.trim().split_once('.').filter(|_| power > 0).unwrap_or((number.trim(), ""));
    // And a comma that groups no three digits may be meant as a point.
    let groups: Vec<&str> = whole.split([',', '_', ' ']).collect();
    // So may the commas in 0,500G and 1536,000M, because no grouped number begins like that.
    let begins_badly = groups[0].starts_with('0') || !(1..=3).contains(&groups[0].len());
    if groups[1..].iter().any(|group| group.len() != 3) || (whole.contains(',') && begins_badly) {
        return None;
    }
    let digits: u64 = (groups.concat() + fraction).parse().ok()?;
    let scale = 10_u128.checked_pow(fraction.len() as u32)?;
    (u128::from(digits) * base.pow(power) / scale).try_into().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_read_as_people_write_them() {
        for text in ["1000000", "1_000_000", "1,000,000", " 1 000 000 ", "1M", "1m", "1,000k", "0.001G"] {
            assert_eq!(
                change(&format!("Sessions={text}")),
                Ok((ClusterLimit::Sessions, 1_000_000)),
                "{text}"
            );
        }
        for text in ["1610612736", "1.5GiB", "1.5 gib", "1.5G", "1536Mi", "1,610,612,736B", "1610.612736MB"] {
            assert_eq!(
                change(&format!("state_bytes={text}")),
                Ok((ClusterLimit::StateBytes, 3 << 29)),
                "{text}"
            );
        }
    }

    #[test]
    fn a_ttl_is_read_as_a_duration_and_every_shown_ttl_is_read_back() {
        for text in ["10m", "600", "600s", "10 minutes", "PT10M", "600000ms"] {
            assert_eq!(change(&format!("ttl_max={text}")), Ok((ClusterLimit::TtlMax, 600_000)), "{text}");
        }
        for ms in ClusterLimit::TtlMax.bounds().step_by(997).chain([90_000, 300_000, 3_600_000]) {
            let text = format!("ttl-max={}", ClusterLimit::TtlMax.spell(ms));
            assert_eq!(change(&text), Ok((ClusterLimit::TtlMax, ms)), "{text}");
        }
    }

    #[test]
    fn what_is_unclear_or_out_of_bounds_is_refused_with_what_to_write() {
        for (text, advice) in [
            ("sessions", "NAME=VALUE"),
            ("session=5", "one of sessions, "),
            ("sessions=", "a number such as"),
            ("sessions=-1", "a number such as"),
            ("sessions=1.000", "a number such as"),
            ("sessions=1GiB", "a number such as"),
            ("sessions=1é", "a number such as"),
            ("sessions=99999999999999999999", "a number such as"),
            ("state-bytes=1,5GiB", "a size such as"),
            ("state-bytes=0,050GiB", "a size such as"),
            ("sessions=,500k", "a number such as"),
            ("sessions=1000,500k", "a number such as"),
            ("sessions=0", "from 1 to 20000000"),
            ("sessions=4294967297", "from 1 to 20000000"),
            ("state-bytes=4", "from 16384 to"),
            ("ttl-max=soon", "a duration such as"),
            ("ttl-max=10M", "write m for minutes"),
            ("ttl-max=10", "from 30s to 1h"),
            ("ttl-max=2h", "from 30s to 1h"),
        ] {
            assert!(
                change(text).is_err_and(|said| said.to_string().contains(advice)),
                "{text}: {:?}",
                change(text)
            );
        }
    }
}
