//! How a core stops. A leader hands over first, so that the cluster need not wait for an election timeout.
//! The handover lasts the shortest election timeout at most. It is skipped or given up if no node can take
//! over: a single node stops at once, and so does one whose peers stop with it.

use std::time::Duration;

use palisade_shard::{Input, Shard};
use palisade_types::Time;

use super::Group;

/// How long a stopping node waits for the disk.
const DISK_PATIENCE: Duration = Duration::from_secs(3);

/// A group that was told to stop.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Stopping {
    HandingOver {
        until: Time,
    },
    /// Nothing but the disk is waited for.
    Writing {
        until: Time,
    },
}

impl Stopping {
    /// Begins to hand over, if this node leads and has a peer to hand over to.
    pub(crate) fn begin(now: Time, group: &mut Group, is_linked: bool, election_min: Duration) -> Stopping {
        if is_linked && group.shard().is_some_and(Shard::is_leading) {
            group.handle(now, Input::HandOver);
            if group.shard().is_some_and(Shard::is_handing_over) {
                return Stopping::HandingOver { until: now + election_min };
            }
        }
        Stopping::Writing { until: now + DISK_PATIENCE }
    }

    /// Takes the next step, if it is due. Returns whether the process may end.
    pub(crate) fn advance(&mut self, now: Time, group: &Group, is_linked: bool) -> bool {
        if let Stopping::HandingOver { until } = *self {
            // Once it no longer leads, its vote may be needed until another does.
            let goes_on =
                |shard: &Shard| shard.is_handing_over() || !shard.is_leading() && shard.leader().is_none();
            if now < until && is_linked && group.shard().is_some_and(goes_on) {
                return false;
            }
            let leader = group.shard().and_then(Shard::leader);
            tracing::info!(
                leader = ?leader.map(|node| node.0),
                "finished waiting for the leadership transfer"
            );
            *self = Stopping::Writing { until: now + DISK_PATIENCE };
        }
        let gives_up = !group.disk.is_idle() && now >= self.deadline();
        if gives_up {
            tracing::warn!("stopping without waiting for unfinished disk writes");
        }
        gives_up || group.disk.is_idle()
    }

    pub(crate) fn deadline(self) -> Time {
        let (Stopping::HandingOver { until } | Stopping::Writing { until }) = self;
        until
    }
}
