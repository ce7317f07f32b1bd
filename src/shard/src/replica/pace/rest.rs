//! Recognizes a disk that has a quota of writes.
//!
//! Such a disk is fast until it stalls, and only the next stall shows whether the quota is still there. After a stall the
//! leader gives the disk a *rest*, in which blocks are rare. Stalls that return whenever a rest ends come from the pace,
//! so the rests grow. Stalls that go on during a rest have another cause, such as a busy host, so the rests shrink.

use core::time::Duration;

use palisade_types::Time;

const SHORTEST: Duration = Duration::from_millis(250);
const LONGEST: Duration = Duration::from_secs(128);
const GROWTH: u32 = 8;
/// A stall has returned if it begins so soon after a rest. Some quotas are counted for each second, and a shorter
/// rest can save enough for the whole of its second.
const SOON: Duration = Duration::from_secs(1);

/// The latest rest.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Rest {
    began: Time,
    length: Duration,
    /// The disk also stalled in the second half of the rest.
    is_in_vain: bool,
}

impl Rest {
    /// The disk has stalled from `since` until `now`.
    pub(super) fn stalled(&mut self, since: Time, now: Time) {
        let length = match since.since(self.began) {
            age if age < self.length => return self.is_in_vain |= age >= self.length / 2,
            age if age >= self.length.max(SOON) + SOON => SHORTEST,
            _ if self.is_in_vain => self.length / GROWTH,
            _ => self.length * GROWTH,
        };
        *self = Rest { began: now, length: length.clamp(SHORTEST, LONGEST), is_in_vain: false };
    }

    pub(super) fn lasts_at(self, now: Time) -> bool {
        now.since(self.began) < self.length
    }
}

#[cfg(test)]
mod tests {
    use palisade_types::Rng;

    use super::*;

    /// The length of the rest after stalls with these distances, in milliseconds.
    fn after(distances: &[u64]) -> u128 {
        let (mut rest, mut ms) = (Rest::default(), 0);
        for distance in [0].iter().chain(distances) {
            ms += distance;
            rest.stalled(Time::from_millis(ms), Time::from_millis(ms));
        }
        rest.length.as_millis()
    }

    #[test]
    fn rests_grow_only_while_stalls_return_soon_after_them() {
        for (distances, length) in [
            (&[][..], 250),
            (&[249], 250),
            (&[250], 2_000),
            (&[1_999], 2_000),
            (&[2_000], 250),
            (&[300, 100, 1_800], 2_000),
            (&[300, 999, 2_000], 16_000),
            (&[300, 1_000, 1_999], 250),
            (&[300, 3_000], 250),
            (&[300, 2_100, 8_000, 8_100], 2_000),
            (&[300, 2_100, 8_000, 8_100, 2_100], 16_000),
            (&[300, 2_100, 16_100, 128_100], 128_000),
        ] {
            assert_eq!(after(distances), length, "{distances:?}");
        }
    }

    #[test]
    fn stalls_that_come_whatever_the_pace_leave_most_of_the_time_without_a_rest() {
        for (mean_ms, percent) in [(2_000, 50), (3_000, 40), (10_000, 10), (60_000, 2)] {
            let (mut rest, mut rng) = (Rest::default(), Rng::new(1));
            let resting = (0..3_600_000).step_by(10).map(Time::from_millis).filter(|&now| {
                (rng.below(mean_ms / 10) == 0).then(|| rest.stalled(now, now));
                rest.lasts_at(now)
            });
            let resting = resting.count();
            assert!(resting <= 3_600 * percent, "{mean_ms}: {resting}");
        }
    }
}
