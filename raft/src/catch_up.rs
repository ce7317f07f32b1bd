//! A follower that was sent a snapshot must be able to catch up while the log grows.
//!
//! Newer snapshots therefore do not interrupt a transfer, and the leader keeps the blocks after the transferred snapshot
//! in memory until the follower has them. Nothing waits for the follower: the log on disk is compacted as usual. The
//! leader gives up on a follower that stops, or that falls further behind than [`Raft::set_catch_up_bytes`] allows.

use palisade_types::{LogIndex, SnapshotId, Time};

use crate::node::{Raft, State};
use crate::progress::Progress;

/// The snapshot from which a follower is catching up.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CatchUp {
    pub(crate) id: SnapshotId,
    /// When the transfer began, or the follower last said that it has a part of the snapshot.
    pub(crate) confirmed_at: Time,
}

impl Progress {
    /// A follower that is catching up needs the blocks after this index.
    pub(crate) fn needs_after(&self) -> Option<LogIndex> {
        self.catch_up.map(|catch_up| catch_up.id.last.max(self.match_index))
    }
}

impl Raft {
    /// Sets how many bytes of blocks a leader keeps for a follower that is catching up from a snapshot. At first it
    /// keeps none. A driver that allows more must keep [`Raft::snapshots_in_transfer`] readable.
    pub fn set_catch_up_bytes(&mut self, bytes: u64) {
        self.catch_up_bytes = bytes;
    }

    /// The snapshots that this leader is sending.
    pub fn snapshots_in_transfer(&self) -> impl Iterator<Item = SnapshotId> {
        self.led().filter_map(|(_, peer)| peer.sending.as_ref().map(|sending| sending.id))
    }

    /// There is a new snapshot. Keeps nothing more for followers that have reached it, or that are not going to.
    pub(crate) fn review_catch_ups(&mut self, newest: SnapshotId) {
        let State::Leader(lead) = &mut self.state else { return };
        for peer in lead.peers.values_mut() {
            let Some(after) = peer.needs_after() else { continue };
            let lacks: u64 = self.log.after(after).map(|block| block.bytes().len() as u64).sum();
            let answers = self.now < peer.contact + self.config.election_max;
            let can_write = !peer.condition.is_full && !peer.condition.is_stalled;
            if after >= newest.last || lacks > self.catch_up_bytes || !answers || !can_write {
                peer.catch_up = None;
            }
        }
    }
}
