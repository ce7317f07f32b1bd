//! Histograms of wait and hold times, for metrics. They are not part of the replicated state.

use alloc::boxed::Box;

use palisade_types::Class;

use crate::machine::Machine;
use crate::records::calendar::Calendar;
use crate::records::claims::{Claim, flag};
use crate::records::locks::Lock;

/// The upper bounds of the buckets. The first is the resolution of the cluster clock.
pub const BOUNDS_MS: [u64; 13] =
    [1, 3, 10, 30, 100, 300, 1_000, 3_000, 10_000, 30_000, 120_000, 600_000, 3_600_000];

/// What a client has asked for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClaimKind {
    Lock,
    Place,
    Job,
    Election,
}

/// A part of a claim's life.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Phase {
    /// Every grant ends a wait, which takes no time if the key was free.
    GrantedWait,
    /// A wait that has ended without a grant.
    UngrantedWait,
    Hold,
}

/// The durations of one phase of one kind of claim.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Histogram {
    /// The counts are not cumulative. The last bucket has no upper bound.
    pub buckets: [u64; BOUNDS_MS.len() + 1],
    pub sum_ms: u64,
}

/// A histogram for each kind of claim and each phase.
#[derive(Debug, Default)]
pub struct Timings([[Histogram; 3]; 4]);

impl Timings {
    pub fn of(&self, kind: ClaimKind, phase: Phase) -> &Histogram {
        &self.0[kind as usize][phase as usize]
    }
}

#[derive(Default)]
pub(crate) struct Stopwatch {
    timings: Option<Box<Timings>>,
    /// The time of the current command, as records are stamped.
    pub(crate) now: u64,
}

impl Stopwatch {
    /// Records a phase that began at the claim's stamp and ends now.
    #[inline(always)]
    pub(crate) fn stop(&mut self, phase: Phase, claim: &Claim, lock: &Lock, calendar: &Calendar) {
        let Some(timings) = &mut self.timings else { return };
        let kind = match lock.class {
            Class::Election => ClaimKind::Election,
            _ if lock.is_job() => ClaimKind::Job,
            _ if claim.flags & flag::PLACE != 0 => ClaimKind::Place,
            _ if lock.has_member(claim) => return,
            _ => ClaimKind::Lock,
        };
        let histogram = &mut timings.0[kind as usize][phase as usize];
        // Most keys are free, so most waits take no time.
        if self.now == claim.since.clock_ms {
            histogram.buckets[0] += 1;
            return;
        }
        let ms = calendar.ago(self.now, claim.since.clock_ms);
        histogram.buckets[BOUNDS_MS.iter().take_while(|bound| **bound < ms).count()] += 1;
        histogram.sum_ms = histogram.sum_ms.wrapping_add(ms);
    }
}

impl Machine {
    /// Lends histograms to the machine, or takes them back. While it has them, it adds each wait and hold that ends.
    pub fn swap_timings(&mut self, timings: &mut Option<Box<Timings>>) {
        core::mem::swap(&mut self.stopwatch.timings, timings);
    }
}
