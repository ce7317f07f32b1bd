//! Snapshots of the shard: when one is taken, and how it gets onto the disk in slices between requests.
//! How a leader's is received, checked and put in the place of the state is in `receive.rs`.
//!
//! The log on disk says how a snapshot is written, the machine what is in it, Raft what it means for
//! the log and when which chunk is sent. Here is what joins them:
//!
//! - Own snapshots are taken at *marks*: the ends of blocks at which the log since the last mark has become too long
//!   to replay or to keep ([`Replica::weight_of`]). All nodes count alike, from the blocks and the state
//!   alone, and go on counting after a start, so they take theirs at the same places; who cannot take one at a
//!   mark takes the next.
//! - One is taken between marks where the log must be let go at once ([`crate::replica::disk_full`]), and after the newest
//!   has turned out to be unreadable.
//! - A leader's snapshot goes before an own one.

mod backup;
pub(crate) mod load;
mod receive;
mod shortage;

use alloc::collections::BTreeMap;
use alloc::string::ToString;
use core::time::Duration;

use palisade_raft::ChunkWanted;
use palisade_types::{Block, ClusterVersion, Edge, Explain, LogIndex, Mutant, SnapshotId, Time};
use palisade_wal::{DiskFault, SnapshotLost, batch_span};

use crate::action::{Actions, Note};
use crate::replica::Replica;
use crate::replica::snapshot::backup::Lent;
use crate::replica::snapshot::receive::{Ready, Receiving};
use crate::replica::snapshot::shortage::Shortage;

/// A slice counts as at least so many bytes of a turn's share.
const SLICE_BYTES: usize = 24 << 10;
/// A turn may give a late snapshot so many more bytes for each byte of the log that the turn has applied.
const LATE_PER_APPLIED: usize = 8;
/// The log that is kept for a follower or a backup may have so many times what lies between two marks.
const MARKS_HELD: u64 = 4;
/// The pause between attempts to replace an unreadable snapshot.
const REPLACE_EVERY: Duration = Duration::from_secs(5);

#[derive(Default)]
pub(crate) struct Snapshots {
    /// The weight of the log since the last mark, as far as it was applied.
    pub(crate) since: u64,
    /// Bytes of the blocks that this turn has applied.
    applied_in_turn: usize,
    /// One is to be taken at the next edge, mark or not.
    overdue: bool,
    /// The last snapshot that could not be read.
    unreadable: Option<SnapshotId>,
    /// The earliest time for the next attempt to replace that snapshot.
    replace_at: Time,
    /// The earliest time for the next attempt to read that snapshot.
    reread_at: Time,
    /// The end of the last block that was applied.
    last_block: Option<Edge>,
    shortage: Shortage,
    /// The index of an own snapshot whose chunks are not all made.
    pub(crate) taking: Option<LogIndex>,
    /// The last one of the own state whose chunks are all made.
    own: Option<SnapshotId>,
    pub(crate) receiving: Option<Receiving>,
    pub(crate) ready: Option<Ready>,
    /// Chunks that are being read for other nodes.
    reads: BTreeMap<u64, ChunkWanted>,
    /// Chunks that are being read for backups.
    pub(crate) lent: Lent,
    last_read: u64,
}

impl Snapshots {
    /// A number for the next read of a chunk.
    pub(crate) fn next_read(&mut self) -> u64 {
        self.last_read += 1;
        self.last_read
    }
}

impl Replica {
    /// Takes one with the next block, mark or not. False if one is due already, or under way.
    pub(crate) fn take_snapshot_soon(&mut self) -> bool {
        let is_free = !self.machine.is_frozen() && !self.wal.is_writing_snapshot();
        is_free && !core::mem::replace(&mut self.snapshots.overdue, true)
    }

    /// Asks for snapshots until the newest one is readable. True if a snapshot waits for a block, which the leader of
    /// an idle cluster must propose.
    pub(crate) fn replace_unreadable(&mut self, now: Time) -> bool {
        if !self.is_newest_unreadable() {
            return false;
        }
        if now >= self.snapshots.replace_at && self.take_snapshot_soon() {
            self.snapshots.replace_at = now + REPLACE_EVERY;
        }
        // No newer snapshot can be taken before the next commit, so the only hope is that the fault has passed.
        if let Some(id) = self.snapshots.unreadable.filter(|id| id.last == self.applied)
            && now >= self.snapshots.reread_at
        {
            self.snapshots.reread_at = now + self.config.raft.election_min;
            self.raft.on_snapshot_durable(now, id);
        }
        // The next commit may need the very follower that waits for this snapshot.
        if self.awaits_block(now)
            && let Some(edge) = self.snapshots.last_block.filter(|edge| edge.index == self.applied)
        {
            self.begin_snapshot(now, edge);
        }
        // Attempts must not use up the reserve of a full disk.
        !self.wal.is_out_of_space() && self.awaits_block(now)
    }

    fn is_newest_unreadable(&self) -> bool {
        self.snapshots.unreadable.is_some_and(|id| self.wal.snapshot() == Some(id))
    }

    /// How much of the log lies between two marks.
    fn mark_every(&self) -> u64 {
        self.config.snapshot_every(self.machine.state_bytes())
    }

    /// The most disk space that the log takes between two marks.
    fn mark_span(&self) -> u64 {
        // Older builds must find the same marks.
        match self.machine.version() >= ClusterVersion::PACKING {
            true => self.config.snapshot_span(self.machine.state_bytes()),
            false => self.mark_every(),
        }
    }

    /// What a block counts toward [`Replica::mark_every`]: its bytes, which cost memory and replay time, or else its
    /// share of [`Replica::mark_span`]. At light load each block takes whole pages on disk, however little is in them.
    fn weight_of(&self, block: &Block) -> u64 {
        let bytes = block.bytes().len();
        let share = u128::from(batch_span(bytes)) * u128::from(self.mark_every())
            / u128::from(self.mark_span().max(1));
        (share as u64).max(bytes as u64)
    }

    /// Whether a snapshot is to be taken with the next block and could be.
    pub(crate) fn awaits_block(&self, now: Time) -> bool {
        self.snapshots.overdue && self.may_take_snapshot(now)
    }

    /// Counts a block that was applied, and begins a snapshot at a mark. `before` is the edge before it.
    pub(crate) fn mark_block(&mut self, now: Time, block: &Block, before: Edge) {
        self.snapshots.since += self.weight_of(block);
        self.snapshots.applied_in_turn += block.bytes().len();
        self.snapshots.last_block = Some(block.edge());
        let is_mark = self.snapshots.since >= self.mark_every();
        if is_mark {
            self.snapshots.since = 0;
        }
        if (is_mark || self.snapshots.overdue) && self.may_take_snapshot(now) {
            let label =
                if self.config.mutants.has(Mutant::SnapshotLabelledEarly) { before } else { block.edge() };
            self.begin_snapshot(now, label);
        }
    }

    /// How much of the log is kept for a follower or a backup that began with an earlier snapshot, if so much lies
    /// between two marks.
    fn hold_bytes(&self, between_marks: u64) -> u64 {
        self.config.snapshot_hold_bytes.max(MARKS_HELD.saturating_mul(between_marks))
    }

    /// One at a time, and none that a backup under way would have to begin anew for.
    fn may_take_snapshot(&self, now: Time) -> bool {
        let is_held = self.snapshots.lent.is_in_use(now)
            && !self.is_newest_unreadable()
            && self.wal.log_bytes() < self.hold_bytes(self.mark_span()).min(self.config.log_bytes_max / 2);
        let is_busy = self.machine.is_frozen() || self.wal.is_writing_snapshot();
        !is_held && !is_busy && self.snapshots.receiving.is_none() && self.snapshots.ready.is_none()
    }

    fn begin_snapshot(&mut self, now: Time, edge: Edge) {
        if self.wal.snapshot().is_some_and(|newest| newest.last >= edge.index) || edge.index.0 == 0 {
            return;
        }
        self.raft.on_snapshot_begun();
        self.machine.freeze();
        self.wal.snapshot_begin(edge.index, edge.term, edge.chain, edge.clock_ms);
        self.wal.snapshot_is_behind_mark(self.snapshots.since);
        if !core::mem::take(&mut self.snapshots.overdue) {
            // A snapshot of locks has about a third of what the account says, and one of values has more.
            let bytes = self.wal.snapshot().map_or(0, |id| id.bytes).max(self.machine.state_bytes() / 3);
            self.wal.snapshot_is_routine(bytes, self.mark_every() / 2);
        }
        self.hurry_awaited_snapshot();
        self.snapshots.taking = Some(edge.index);
        if self.config.mutants.has(Mutant::CompactBeforeDurable) {
            let Edge { index: last, term, chain, clock_ms } = edge;
            let id = SnapshotId { last, term, chain, clock_ms, bytes: 1, chunks: 1, digest: 0 };
            self.raft.on_snapshot_durable(now, id);
        }
    }

    /// A snapshot that began as a routine one can become urgent at any time.
    pub(crate) fn hurry_awaited_snapshot(&mut self) {
        let is_awaited = || {
            self.wal.is_out_of_space()
                || self.snapshots.shortage.has_begun()
                || self.is_log_long()
                || self.is_newest_unreadable()
        };
        if self.wal.is_writing_snapshot()
            && is_awaited()
            && !self.config.mutants.has(Mutant::SnapshotRestsInShortage)
        {
            self.wal.hurry_snapshot();
        }
    }

    /// Whether a turn would move a snapshot on.
    pub(crate) fn has_slices(&self) -> bool {
        let s = &self.snapshots;
        let takes =
            s.taking.is_some() || s.receiving.as_ref().is_some_and(|r| r.begun && !r.queue.is_empty());
        let waits = s.receiving.as_ref().is_some_and(|r| !r.begun && !r.queue.is_empty());
        (takes && self.wal.snapshot_wants_chunk())
            || (waits && !self.wal.is_writing_snapshot())
            || s.receiving.as_ref().is_some_and(Receiving::is_joining)
            || self.machine.has_garbage()
    }

    /// Moves a snapshot on by as many chunks as a turn may.
    pub(crate) fn take_slices(&mut self, now: Time, out: &mut Actions) {
        let usual = self.config.snapshot_slices as usize * SLICE_BYTES;
        let late = usual + core::mem::take(&mut self.snapshots.applied_in_turn) * LATE_PER_APPLIED;
        let mut spent = 0;
        while self.has_slices() && spent < if self.wal.snapshot_is_late() { late } else { usual } {
            spent += SLICE_BYTES;
            match self.snapshots.taking {
                // What is not needed any more makes room for what comes.
                _ if self.machine.has_garbage() => self.machine.drop_garbage(),
                Some(last) => spent += self.take_slice(last).saturating_sub(SLICE_BYTES),
                None => self.receive_slice(now, out),
            }
        }
        while let Some(op) = self.wal.poll_op(now) {
            out.disk.push(op);
        }
    }

    /// Returns the bytes of the chunk that was made.
    fn take_slice(&mut self, last: LogIndex) -> usize {
        self.counters.snapshot_slices += 1;
        let Some(chunk) = self.machine.next_chunk() else {
            self.snapshots.taking = None;
            let name = self.wal.snapshot_finish();
            assert!(name.is_none_or(|id| id.last == last), "the snapshot that was begun is finished");
            self.snapshots.own = name;
            return 0;
        };
        let bytes = chunk.len();
        self.wal.snapshot_push(chunk.into());
        bytes
    }

    /// What disk and Raft have to say about snapshots. Whether anything moved.
    pub(crate) fn tend_snapshots(&mut self, now: Time, out: &mut Actions) -> bool {
        let mut moved = false;
        while let Some((tag, result)) = self.wal.take_chunk() {
            moved = true;
            let Some(want) = self.snapshots.reads.remove(&tag) else {
                self.lend_chunk(tag, result, out);
                continue;
            };
            match result {
                Ok(data) => {
                    self.counters.snapshot_chunks_sent += 1;
                    self.raft.on_chunk_read(now, want.to, want.id, want.chunk, data);
                }
                Err(fault) => self.chunk_unreadable(want.id, fault, out),
            }
        }
        if let Some(end) = self.wal.take_snapshot_end() {
            moved = true;
            match end {
                Ok(id) => self.snapshot_durable(now, id, out),
                Err(SnapshotLost::NoSpace)
                    if self.snapshots.receiving.is_none() && self.snapshots.ready.is_none() =>
                {
                    // The retries of a lasting shortage are not logged.
                    let mut unlogged = Actions::default();
                    let notes = if self.lacks_room_for_snapshot() { &mut unlogged } else { &mut *out };
                    self.give_up_snapshot(SnapshotLost::NoSpace.to_string(), notes);
                    self.snapshot_did_not_fit(now);
                }
                Err(lost) => self.give_up_snapshot(lost.to_string(), out),
            }
        }
        self.drop_outrun();
        self.snapshots.lent.forget_if_unused(now);
        let has_room = !self.wal.is_out_of_space() && !self.snapshots.shortage.has_begun();
        self.wal.keep_for_transfer(self.raft.snapshots_in_transfer().filter(|_| has_room));
        moved
    }

    /// A chunk could not be read. Of a snapshot that was replaced meanwhile that is no loss.
    pub(crate) fn chunk_unreadable(&mut self, id: SnapshotId, fault: DiskFault, out: &mut Actions) {
        self.raft.on_snapshot_lost(id);
        if self.wal.snapshot() == Some(id) && !self.is_newest_unreadable() {
            self.snapshots.unreadable = Some(id);
            out.notes.push(Note::SnapshotUnreadable { last: id.last, fault });
        }
    }

    /// A snapshot is written, named and was read again.
    fn snapshot_durable(&mut self, now: Time, id: SnapshotId, out: &mut Actions) {
        self.snapshot_did_fit();
        match &self.snapshots.ready {
            Some(ready) if ready.id == id => {
                self.raft.on_snapshot_complete(now, id, ready.machine.members().cloned());
            }
            // A leader's that was outrun by another one of its after it had got its name.
            _ if id.last > self.applied => {}
            _ => {
                self.counters.snapshots_taken += 1;
                out.notes.push(Note::SnapshotTaken(id));
                self.keep_lent_blocks(now, id);
                self.raft.set_catch_up_bytes(self.hold_bytes(self.mark_every()));
                self.raft.on_snapshot_durable(now, id);
                // One that a leader has sent, and the log outran, says nothing of the state here.
                if self.snapshots.own.take() == Some(id) {
                    self.report_snapshot(id, out);
                }
            }
        }
        self.compact_log();
    }

    /// The log on disk keeps what a start needs, and so reaches back behind the older of two snapshots. That in
    /// memory may reach further, for those who are a little behind: many small blocks are little there and much here.
    pub(crate) fn compact_log(&mut self) {
        // Builds that cannot read a reused segment are those that cannot be members from this version on.
        if self.machine.version() >= ClusterVersion::LIMITS {
            self.wal.reuse_segments();
        }
        self.wal.compact(self.raft.durable());
    }

    /// What was being written came to nothing.
    pub(crate) fn give_up_snapshot(&mut self, why: impl Explain, out: &mut Actions) {
        let received = self.drop_receiving().or_else(|| self.drop_ready());
        let taking = self.snapshots.taking.take();
        if taking.is_some() && self.machine.is_frozen() {
            self.machine.thaw();
        }
        if let Some(id) = received {
            self.raft.on_snapshot_failed(id);
        }
        let last = received.map(|id| id.last).or(taking).unwrap_or(self.applied);
        out.notes.push(Note::SnapshotGivenUp { last, why: why.explain() });
    }

    /// Reads chunks for other nodes.
    pub(crate) fn read_chunks(&mut self, wanted: alloc::vec::Vec<ChunkWanted>) {
        for want in wanted {
            let tag = self.snapshots.next_read();
            self.snapshots.reads.insert(tag, want);
            self.wal.read_chunk(tag, want.id, want.chunk);
        }
    }
}
