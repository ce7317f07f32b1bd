//! Room for the log, which needs it on the disk and below its limit.
//!
//! What makes room is the same for both. Two new snapshots let all of the log go that is older than the first of them: where a
//! disk is full, or a log comes near its limit, they are taken at once, mark or not. Each node looks after its own log. Where
//! nobody asks for anything any more the leader proposes empty sweeps, so that there are blocks to take snapshots behind.
//!
//! The log makes its next segment when the present one is half used, so a lack of space is met with half a segment to go.
//! That half is kept for what frees something. A leader with a full disk hands over to a voter that has room. Where no
//! majority has any, whoever leads takes releases, ends of sessions and the like, renews and reads, and refuses the rest. If
//! snapshots were not enough others must make room. The log tries again every second, and all goes on by itself.
//!
//! If the state itself has filled the disks, deletes are the way out (`lead/intake/cleanup.rs`, `snapshot/shortage.rs`).

use core::time::Duration;

use palisade_types::{NodeId, Time};

use crate::action::{Actions, Note};
use crate::replica::Replica;

/// What did not help is tried again after this long.
const AGAIN_AFTER: Duration = Duration::from_secs(5);
/// Snapshots taken at once to make room: two, and one in case that the first came to nothing.
const SNAPSHOTS: u32 = 3;
/// Blocks proposed so that others, whose disks are full, have something to take them behind.
const BLOCKS: u32 = 6;
/// New snapshots are worth trying once the state has shrunk by one part in so many, and by at least so many bytes.
const SHRUNK_PART: u64 = 16;
const SHRUNK_BYTES_MIN: u64 = 64 << 10;

pub(crate) fn has_shrunk(from: u64, to: u64) -> bool {
    to + (from / SHRUNK_PART).max(SHRUNK_BYTES_MIN) <= from
}

/// How much room there is.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Space {
    /// This node's disk is full.
    pub(crate) is_full: bool,
    /// This node's log is near its limit.
    is_long: bool,
    /// The voter whose full disk keeps the log of this leader from growing.
    pub(crate) short_at: Option<NodeId>,
    /// A disk or the log was full at the last look.
    pub(crate) refuses_growth: bool,
    /// When something is tried again.
    again_at: Time,
    /// Since this disk is full, or this log long.
    snapshots: u32,
    /// Since the disk of `short_at` is full.
    blocks: u32,
    /// The largest size of the state since those two counts began.
    state_bytes: u64,
    pub(crate) allowances: Allowances,
}

/// What a leader has admitted since a disk or the log became full.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Allowances {
    /// For each kind of cleanup, the number of requests and the time of the last one.
    pub(crate) used: [(u64, Time); 3],
    /// The number and the bytes of the lasting keys at the last request.
    pub(crate) lasting: (u64, u64),
}

impl Space {
    /// Snapshots can make more room than they could before.
    pub(crate) fn try_again(&mut self) {
        (self.snapshots, self.blocks, self.state_bytes) = (0, 0, 0);
    }
}

impl Replica {
    /// Looks how much room there is, once a turn.
    pub(crate) fn look_for_room(&mut self, now: Time, out: &mut Actions) {
        self.retry_snapshot(now);
        self.hurry_awaited_snapshot();
        // The log leaves half a segment free for snapshots, so only a larger state needs more room kept for it.
        let is_full = self.wal.is_out_of_space()
            || self.lacks_room_for_snapshot()
                && self.machine.state_bytes() > self.config.wal.segment_bytes / 2;
        if is_full != self.space.is_full {
            self.space = Space { is_full, snapshots: 0, again_at: now, ..self.space };
            self.raft.set_full(is_full);
            out.notes.push(if is_full { Note::DiskFull } else { Note::DiskHasRoom });
        }
        let short_at = self.raft.full_voter();
        if short_at.is_some() != self.space.short_at.is_some() {
            self.space = Space { blocks: 0, again_at: now, ..self.space };
        }
        self.space.short_at = short_at;
        if is_full || short_at.is_some() || self.lacks_room_for_snapshot() {
            let bytes = self.machine.state_bytes();
            if has_shrunk(self.space.state_bytes, bytes) {
                self.space.try_again();
            }
            self.space.state_bytes = self.space.state_bytes.max(bytes);
        } else {
            self.space.state_bytes = 0;
        }
        self.space.refuses_growth = short_at.is_some() || self.is_log_full();
        if !self.space.refuses_growth {
            self.space.allowances = Allowances::default();
        }
    }

    /// Whether a leader should now propose a block that changes nothing, so that a full voter can take a snapshot behind it.
    pub(crate) fn take_block_for_room(&mut self, now: Time) -> bool {
        let is_due =
            now >= self.space.again_at && self.space.short_at.is_some() && self.space.blocks < BLOCKS;
        if is_due {
            self.space.blocks += 1;
            self.space.again_at = now + AGAIN_AFTER;
        }
        is_due
    }

    /// Whether the log has reached its limit, so that what needs room is refused. A leader whose disk hangs keeps its
    /// new entries in memory, where the same limit applies.
    pub(crate) fn is_log_full(&self) -> bool {
        self.wal.log_bytes().max(self.wal.queued_bytes()) >= self.config.log_bytes_max
    }

    /// Whether the log is near its limit.
    pub(crate) fn is_log_long(&self) -> bool {
        self.wal.log_bytes() >= self.config.log_bytes_max / 4 * 3
    }

    /// Whether the disks have room for lists that grow with the number of sessions. Else what is left is for those who free
    /// something. The log's limit does not apply: without the lists, each new leader would extend the dead sessions.
    pub(crate) fn has_room_for_lists(&self) -> bool {
        !self.space.is_full && self.space.short_at.is_none()
    }

    /// Takes snapshots, mark or not, as long as the own log is in the way. True if one waits for a block to be
    /// taken behind.
    pub(crate) fn shorten_log(&mut self, now: Time) -> bool {
        let is_long = self.is_log_long();
        if is_long != self.space.is_long {
            self.space = Space { is_long, snapshots: 0, ..self.space };
        }
        let is_full = self.space.is_full;
        if !is_full && !is_long {
            return false;
        }
        // A full disk is others' to free, and what is left of it is not used up by trying. A log at its limit is this
        // node's alone.
        if !is_full && self.space.snapshots >= SNAPSHOTS && now >= self.space.again_at {
            self.space.snapshots = SNAPSHOTS - 1;
            self.space.again_at = now + AGAIN_AFTER;
        }
        if self.space.snapshots < SNAPSHOTS && self.take_snapshot_soon() {
            self.space.snapshots += 1;
        }
        !is_full && self.awaits_block(now)
    }
}
