//! How a restored cluster gets its floors (`docs/internals/storage.md`, "The floors of a restore").
//!
//! A restore leaves each node with a provisional state, in which a node votes but does not stand. When all initial
//! members are ready, the one with the lowest ID raises the floors of its own state to the current time, and stores the
//! result as a newer snapshot. That node is then the only one that can lead, and Raft sends its snapshot to the others.

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::vec::Vec;
use core::time::Duration;

use palisade_machine::{FloorError, Machine};
use palisade_types::health::Reason;
use palisade_types::time::millis;
use palisade_types::{Edge, Epoch, LogIndex, NodeId, SnapshotId, Time, explain};
use palisade_wal::snapshot_of;

use crate::floors::rise_in;
use crate::replica::lag::MISSED_AFTER;
use crate::replica::reports::HealthReport;
use crate::restored::chunks_of;

/// One clock that is far ahead would give this cluster higher fences than a later restore of the same backup.
const CLOCKS_APART_MAX: Duration = Duration::from_secs(24 * 3_600);

/// What the first leader knows of the other initial members.
pub struct FirstLeader {
    /// The time of this node's provisional floors, and its index.
    own: (u64, LogIndex),
    others: BTreeMap<NodeId, Other>,
}

#[derive(Default)]
struct Other {
    /// The index of its provisional state, which shows the time of its restore.
    index: LogIndex,
    /// When it last reported that it is ready, and what its wall clock showed.
    ready: Option<(Time, u64)>,
}

/// Why the floors cannot be chosen yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Delay {
    Awaited(NodeId),
    Clocks(NodeId),
}

explain!(Delay {
    Self::Awaited(node) => format!("node {node} is not ready yet").hint("if this persists, see the log of that node"),
    Self::Clocks(node) => format!("the clocks of this node and node {node} differ by more than a day")
        .hint("correct the clock that is wrong, because the clocks determine the new fences"),
});

/// The first snapshot of a restored shard, with its final floors.
pub struct Settled {
    pub floor: Epoch,
    pub id: SnapshotId,
    pub chunks: Vec<Vec<u8>>,
}

impl FirstLeader {
    /// `None` unless `own` is to be the first leader, and its state is still provisional.
    pub fn new(own: NodeId, voters: &[NodeId], state: &Machine) -> Option<FirstLeader> {
        let as_of_ms = state.provisional_since().filter(|_| voters.iter().min() == Some(&own))?;
        let others = voters.iter().filter(|node| **node != own).map(|node| (*node, Other::default()));
        Some(FirstLeader { own: (as_of_ms, state.index()), others: others.collect() })
    }

    /// A member was admitted, whose log ends at this index.
    pub fn on_admitted(&mut self, node: NodeId, last: LogIndex) {
        // A damaged node claims the highest index.
        if let Some(other) = self.others.get_mut(&node).filter(|_| last.0 < u64::MAX) {
            other.index = last;
        }
    }

    /// A member is ready unless it reports that it is still forming.
    pub fn on_report(&mut self, now: Time, from: NodeId, report: &HealthReport) {
        let is_ready = report.problems.iter().all(|it| it.reason != Reason::Forming);
        if let Some(other) = self.others.get_mut(&from) {
            other.ready = report.date_ms.filter(|_| is_ready).map(|date_ms| (now, date_ms));
        }
    }

    /// How far the floors must rise to be above the clocks, and above the provisional floors, of all initial members.
    ///
    /// # Errors
    /// What to wait for.
    pub fn rise(&self, now: Time, wall_ms: u64) -> Result<u64, Delay> {
        let ((as_of_ms, index), mut latest_ms, mut highest) = (self.own, wall_ms, self.own.1);
        for (&node, other) in &self.others {
            let fresh = other.ready.filter(|(at, _)| now.since(*at) < MISSED_AFTER);
            let (at, date_ms) = fresh.ok_or(Delay::Awaited(node))?;
            if date_ms.abs_diff(wall_ms) > millis(CLOCKS_APART_MAX) {
                return Err(Delay::Clocks(node));
            }
            latest_ms = latest_ms.max(date_ms + millis(now.since(at)));
            highest = highest.max(other.index);
        }
        Ok(rise_in(latest_ms).saturating_sub(rise_in(as_of_ms)).max(highest.0 - index.0 + 1))
    }
}

/// Raises the floors of the provisional state of this snapshot.
///
/// # Errors
/// When that leaves too few epochs.
pub fn settle(mut state: Machine, provisional: SnapshotId, rise: u64) -> Result<Settled, FloorError> {
    let floor = state.settle_floors(rise)?;
    let (edge, chunks) = (Edge { index: state.index(), ..provisional.edge() }, chunks_of(&mut state));
    Ok(Settled { floor, id: snapshot_of(edge, chunks.iter().map(Vec::as_slice)), chunks })
}
