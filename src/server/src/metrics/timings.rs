//! The count of grants, and the histograms of wait and hold times.

use palisade_listener::metrics::{Metric, Reading, each};
use palisade_shard::timings::{BOUNDS_MS, ClaimKind, Phase, Timings};

use super::{Shards, histogram};

const KINDS: [(ClaimKind, &str); 4] = [
    (ClaimKind::Lock, "lock"),
    (ClaimKind::Place, "pool"),
    (ClaimKind::Job, "job"),
    (ClaimKind::Election, "election"),
];
const PHASES: [Phase; 3] = [Phase::GrantedWait, Phase::UngrantedWait, Phase::Hold];

#[derive(Debug, Default)]
struct Histogram {
    buckets: [Metric; BOUNDS_MS.len() + 1],
    sum_ms: Metric,
}

/// A copy of a shard's [`Timings`] that other threads can read.
#[derive(Debug, Default)]
pub(crate) struct TimingMetrics([[Histogram; PHASES.len()]; KINDS.len()]);

impl TimingMetrics {
    fn of(&self, kind: ClaimKind, phase: Phase) -> &Histogram {
        &self.0[kind as usize][phase as usize]
    }

    pub(crate) fn copy_from(&self, timings: &Timings) {
        for (kind, _) in KINDS {
            for phase in PHASES {
                let (from, to) = (timings.of(kind, phase), self.of(kind, phase));
                to.buckets.iter().zip(from.buckets).for_each(|(bucket, count)| bucket.set(count));
                to.sum_ms.set(from.sum_ms);
            }
        }
    }
}

/// The histograms of a phase, each with its labels `core` and `kind`.
fn labeled(shards: &Shards, phase: Phase) -> impl Iterator<Item = ([String; 2], &Histogram)> {
    shards.iter().flat_map(move |(shard, metrics)| {
        KINDS.map(|(kind, name)| ([shard.to_string(), name.to_owned()], metrics.timings.of(kind, phase)))
    })
}

pub(super) fn grants(shards: &Shards) -> Reading {
    let waits = labeled(shards, Phase::GrantedWait);
    each(waits.map(|(labels, waits)| (labels, waits.buckets.iter().map(Metric::get).sum::<u64>())))
}

pub(super) fn durations(shards: &Shards, phase: Phase) -> Reading {
    let bounds = BOUNDS_MS.map(|ms| ms as f64 / 1e3);
    let series = labeled(shards, phase)
        .flat_map(|(labels, it)| histogram(&labels, &bounds, &it.buckets, it.sum_ms.get() as f64 / 1e3));
    Some(series.collect())
}
