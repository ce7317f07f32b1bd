//! The date for a leap, and the gaps in a wall clock that call for one (`docs/internals/leaps.md`).
//!
//! A virtual machine that resumes from a snapshot has its memory, and its monotonic clock may show nothing. Only its
//! wall clock jumps. All that the node has heard about the other clocks is then as old as the snapshot.

use core::time::Duration;

use palisade_types::health::Reason;
use palisade_types::time::millis;
use palisade_types::{Mutant, NodeId, Time};

use crate::replica::Replica;

/// Two readings of a wall clock that are further apart have a gap between them.
pub(crate) const GAP_MS: u64 = 2_000;
/// How long after a gap a voter that has not told its date is awaited, if that date can change the majority's.
const PATIENCE: Duration = Duration::from_millis(500);

#[derive(Default)]
pub(crate) struct Gaps {
    /// How many gaps this node's clock has had. The start counts as one.
    pub(crate) count: u64,
    /// When the last one was noticed, in whole milliseconds, as the stamps of reports are.
    last: Time,
    /// How often this node has learned something about a clock.
    pub(crate) readings: u64,
    /// A peer may be waiting for this node's report.
    pub(crate) is_report_due: bool,
}

fn has_gap(last_ms: Option<u64>, ms: u64) -> bool {
    last_ms.is_none_or(|last| ms.abs_diff(last) > GAP_MS)
}

impl Gaps {
    pub(super) fn on_wall_clock(&mut self, now: Time, last_ms: Option<u64>, ms: u64) {
        self.readings += 1;
        if has_gap(last_ms, ms) {
            self.last = Time::from_millis(millis(now.since(Time::ZERO)));
            (self.count, self.is_report_due) = (self.count + 1, true);
        }
    }

    pub(super) fn on_report(&mut self, last_ms: Option<u64>, ms: Option<u64>) {
        self.readings += 1;
        self.is_report_due |= ms.is_some_and(|ms| has_gap(last_ms, ms));
    }
}

impl Replica {
    /// What a member's wall clock shows, if that member has told so since this node's last gap.
    fn date_of(&self, node: NodeId, now: Time) -> Option<u64> {
        if node == self.config.node {
            return self.reports.own_date_ms(now);
        }
        self.reports.received.get(&node).filter(|it| it.made_after >= self.reports.gaps.last)?.date_ms(now)
    }

    /// The latest date that the clocks of a majority of the voters have reached. One wrong clock never decides it, unless
    /// that clock is behind and another voter is missing.
    pub(crate) fn majority_date_ms(&self, now: Time) -> Option<u64> {
        if self.config.mutants.has(Mutant::LeapByOwnClock) {
            return self.reports.own_date_ms(now);
        }
        let (least, most) = (self.majority_date_or(0, now), self.majority_date_or(u64::MAX, now));
        let is_settled = most - least <= GAP_MS || now >= self.reports.gaps.last + PATIENCE;
        (most < u64::MAX && is_settled).then_some(least)
    }

    /// The majority's date, if the clocks that this node has not heard show `unknown_ms`.
    pub(crate) fn majority_date_or(&self, unknown_ms: u64, now: Time) -> u64 {
        self.raft.membership().reached(|node| self.date_of(node, now).unwrap_or(unknown_ms))
    }

    /// A voter without which a cluster that was just formatted or restored does not take its first leap. No stored
    /// number protects such a cluster from a clock that is behind, and any voter may still be hearing its predecessor.
    pub(crate) fn awaited_for_birth(&self, now: Time) -> Option<NodeId> {
        if self.config.mutants.has(Mutant::BirthWithoutAllVoters) {
            return None;
        }
        self.machine.birth().is_none().then(|| self.unready_voter(now)).flatten()
    }

    /// A voter that has not told its date, or whose last report, however old, says that it is still forming.
    pub(crate) fn unready_voter(&self, now: Time) -> Option<NodeId> {
        let is_forming = |node| {
            let last = self.reports.received.get(&node).map_or(&self.reports.own, |it| &it.report);
            last.problems.iter().any(|it| it.reason == Reason::Forming)
        };
        let voters = self.raft.membership().voters();
        voters.iter().copied().find(|node| self.date_of(*node, now).is_none() || is_forming(*node))
    }
}
