//! Snapshots that do not fit on the disk.
//!
//! Only a snapshot lets the log go, so a node whose snapshots do not fit would fill the rest of its disk with log. The
//! disk therefore counts as full early, while there is still room to log deletes, and the snapshot is retried.
//!
//! A new snapshot needs room beside the two that are kept. The room of the older one is a reserve: it is given up only
//! after the state has shrunk, so that growth cannot use it up.

use core::time::Duration;

use palisade_types::Time;

use crate::replica::Replica;
use crate::replica::disk_full::has_shrunk;

/// The first failure makes the log delete its spare files, which may be enough.
const FIRST_PAUSE: Duration = Duration::from_millis(100);
/// Later attempts are a second apart, and another second for so many bytes of state.
const BYTES_PER_SECOND: u64 = 16 << 20;

#[derive(Default)]
pub(crate) struct Shortage {
    /// Set while the last snapshot has failed for lack of space.
    retry_at: Option<Time>,
    /// A retry has failed too, and this node cannot make room.
    is_lasting: bool,
    /// The largest state whose snapshot has not fitted, since a snapshot last fitted without the reserve.
    state_bytes: u64,
    uses_reserve: bool,
}

impl Shortage {
    pub(super) fn has_begun(&self) -> bool {
        self.retry_at.is_some()
    }
}

impl Replica {
    /// Whether this node's snapshots keep failing for lack of space.
    pub(crate) fn lacks_room_for_snapshot(&self) -> bool {
        self.snapshots.shortage.is_lasting
    }

    /// A snapshot of this node's state has failed for lack of space.
    pub(super) fn snapshot_did_not_fit(&mut self, now: Time) {
        let (bytes, pause) = (self.machine.state_bytes(), self.snapshot_pause());
        let needs_older = self.is_newest_unreadable();
        let shortage = &mut self.snapshots.shortage;
        let is_first = shortage.retry_at.is_none();
        shortage.retry_at = Some(now + if is_first { FIRST_PAUSE } else { pause });
        shortage.state_bytes = shortage.state_bytes.max(bytes);
        if is_first {
            return;
        }
        if has_shrunk(shortage.state_bytes, bytes) && !needs_older && self.wal.drop_older_snapshot() {
            shortage.uses_reserve = true;
        } else {
            shortage.is_lasting = true;
        }
    }

    pub(super) fn snapshot_did_fit(&mut self) {
        let before = core::mem::take(&mut self.snapshots.shortage);
        if before.uses_reserve {
            self.snapshots.shortage.state_bytes = before.state_bytes;
        }
        if before.is_lasting {
            self.space.try_again();
        }
    }

    /// Retries a snapshot that did not fit. This needs no new block, for which there may be no room either.
    pub(crate) fn retry_snapshot(&mut self, now: Time) {
        if self.snapshots.shortage.retry_at.is_some_and(|at| now >= at)
            && let Some(edge) = self.snapshots.last_block.filter(|edge| edge.index == self.applied)
            && self.may_take_snapshot(now)
        {
            self.snapshots.shortage.retry_at = Some(now + self.snapshot_pause());
            self.begin_snapshot(now, edge);
        }
    }

    fn snapshot_pause(&self) -> Duration {
        Duration::from_secs(1 + self.machine.state_bytes() / BYTES_PER_SECOND)
    }
}
