//! The time of a run, in nanoseconds since its start.

use std::time::{Duration, Instant};

pub(crate) use palisade_types::time::nanos;

pub(crate) const MILLISECOND: u64 = 1_000_000;
pub(crate) const SECOND: u64 = 1_000 * MILLISECOND;
/// A deadline that never comes.
pub(crate) const NEVER: u64 = u64::MAX;

#[derive(Clone, Copy, Debug)]
pub(crate) struct Clock(Instant);

impl Clock {
    pub(crate) fn start() -> Clock {
        Clock(Instant::now())
    }

    pub(crate) fn now(&self) -> u64 {
        self.0.elapsed().as_nanos() as u64
    }

    /// A time of this clock, for other threads to sleep until.
    pub(crate) fn instant(&self, at: u64) -> Instant {
        self.0 + Duration::from_nanos(at)
    }
}

/// Evenly spaced arrivals.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Schedule {
    pub(crate) start: u64,
    pub(crate) per_second: u64,
}

impl Schedule {
    /// When the nth arrival, from 0, is due.
    pub(crate) fn at(&self, n: u64) -> u64 {
        self.start + (u128::from(n) * u128::from(SECOND) / u128::from(self.per_second)) as u64
    }

    /// How many arrivals are due by now.
    pub(crate) fn due(&self, now: u64) -> u64 {
        // at(n) rounds down, so it is at most `now` exactly as long as n / per_second is below the
        // nanosecond after it.
        let Some(elapsed) = now.checked_sub(self.start) else { return 0 };
        ((u128::from(elapsed) + 1) * u128::from(self.per_second)).div_ceil(u128::from(SECOND)) as u64
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn arrivals_are_evenly_spaced_and_do_not_drift() {
        let schedule = Schedule { start: 7, per_second: 3 };
        assert_eq!([0, 1, 2, 3].map(|n| schedule.at(n)), [7, 333_333_340, 666_666_673, 1_000_000_007]);
        assert_eq!(schedule.at(3_000_000_000), 7 + 1_000_000_000 * 1_000_000_000);
    }

    #[test]
    fn what_is_due_is_what_lies_at_or_before_now() {
        for per_second in [1, 3, 7, 1000, 50_000, 999_999] {
            let schedule = Schedule { start: 5, per_second };
            assert_eq!(schedule.due(4), 0);
            assert_eq!(schedule.due(5), 1);
            for n in [1, 2, 3, 10, 12_345] {
                let at = schedule.at(n);
                assert_eq!(schedule.due(at), n + 1, "{per_second}/s, arrival {n}");
                assert_eq!(schedule.due(at - 1), n, "{per_second}/s, before arrival {n}");
            }
        }
    }
}
