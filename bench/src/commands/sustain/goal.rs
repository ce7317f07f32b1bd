//! Pass or fail.

use std::time::Duration;

use crate::measure::Histogram;
use crate::report::{Report, report};

pub(super) const DEFAULT_P99: Duration = Duration::from_millis(20);

/// How many values are above a limit.
pub(super) fn above(micros: &Histogram, limit: Duration) -> u64 {
    micros.len() - micros.count_between(0, limit.as_micros() as u64)
}

/// The goal is that 99% of the cycles that were due get their locks within `p99`. A cycle that was skipped or is still
/// unanswered counts as late, so a cluster cannot pass by serving a lower rate.
pub(super) fn check(
    p99: Duration,
    latency: &Histogram,
    rate: Option<u64>,
    seconds: u32,
    skipped: u64,
) -> Report {
    // The last cycles may rightly be under way at the end.
    let expected = rate.unwrap_or(0) as f64 * (f64::from(seconds) - p99.as_secs_f64()) - 1.0;
    let unserved = (expected as u64).saturating_sub(latency.len()).max(skipped);
    let (late, due) = (above(latency, p99) + unserved, latency.len() + unserved);
    report! {
        "p99_ms": p99.as_secs_f64() * 1e3,
        "late_percent": 100.0 * late as f64 / due.max(1) as f64,
        "passed": due > 0 && 100 * late <= due,
    }
}

#[cfg(test)]
mod tests {
    use std::iter::repeat_n;

    use super::*;
    use crate::measure::histogram;

    #[test]
    fn slow_skipped_and_unanswered_cycles_all_count_as_late() {
        let passes = |fast, slow, skipped| {
            let latency = histogram(repeat_n(19_000, fast).chain(repeat_n(21_000, slow)));
            check(DEFAULT_P99, &latency, Some(100), 10, skipped).get("passed") == true
        };
        assert!(passes(990, 10, 0) && passes(990, 5, 5) && passes(998, 0, 0));
        assert!(!passes(989, 11, 0) && !passes(989, 5, 6) && !passes(900, 0, 0) && !passes(0, 0, 0));
    }
}
