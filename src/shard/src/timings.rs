//! Histograms of wait and hold times, for metrics.

use palisade_machine::Timing;
pub use palisade_machine::{ClaimKind, Phase};

/// The upper bounds of the buckets. The first is the resolution of the cluster clock.
pub const BOUNDS_MS: [u64; 13] =
    [1, 3, 10, 30, 100, 300, 1_000, 3_000, 10_000, 30_000, 120_000, 600_000, 3_600_000];

/// The durations of one phase of one kind of claim.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Histogram {
    /// The counts are not cumulative. The last bucket has no upper bound.
    pub buckets: [u64; BOUNDS_MS.len() + 1],
    pub sum_ms: u64,
}

/// The waits and holds that were ended by commands which this node proposed as the leader. A replay counts nothing, and
/// no other node counts the same command, so the nodes' counts can be added up.
#[derive(Debug, Default)]
pub struct Timings([[Histogram; 3]; 4]);

impl Timings {
    pub fn of(&self, kind: ClaimKind, phase: Phase) -> &Histogram {
        &self.0[kind as usize][phase as usize]
    }

    #[inline]
    pub(crate) fn record(&mut self, timings: &[Timing]) {
        for &Timing { kind, phase, ms } in timings {
            let histogram = &mut self.0[kind as usize][phase as usize];
            // Short times are the frequent ones, so a linear search beats a binary search.
            histogram.buckets[BOUNDS_MS.iter().take_while(|bound| **bound < ms).count()] += 1;
            histogram.sum_ms = histogram.sum_ms.wrapping_add(ms);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bucket_includes_its_upper_bound() {
        let (kind, phase, mut timings) = (ClaimKind::Election, Phase::Hold, Timings::default());
        timings.record(&[0, 1, 2, 3_600_000, 3_600_001].map(|ms| Timing { kind, phase, ms }));
        let buckets = [2, 1, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1, 1];
        assert_eq!(timings.of(kind, phase), &Histogram { buckets, sum_ms: 7_200_004 });
        assert_eq!(timings.of(ClaimKind::Lock, phase), &Histogram::default());
    }
}
