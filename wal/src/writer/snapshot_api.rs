//! The snapshot half of `Wal`: write, read and install snapshots, and delete the segments they cover.

use alloc::collections::VecDeque;
use alloc::vec::Vec;
use bytes::Bytes;
use palisade_types::{Edge, LogIndex, SnapshotId, Term, Time};

use super::{Accepted, Queued, Wal, draw_salt};
use crate::archive::LogStart;
use crate::flight::Flight;
use crate::op::{DiskOp, DiskResult, OpId};
use crate::scan::Begin;
use crate::segment::segment_file;
use crate::snapshot_pace::SnapshotPace;
use crate::snapshots::{LogEnd, Removal, SnapshotLost};

impl Wal {
    /// Begins to write a snapshot, one's own or a leader's, of the state after `last`, the end of a
    /// block of this term, chain hash and clock. Its chunks follow by [`Wal::snapshot_push`].
    ///
    /// # Panics
    /// While another is being written, and on one that is not newer than [`Wal::snapshot`].
    pub fn snapshot_begin(&mut self, last: LogIndex, term: Term, chain: u128, clock_ms: u64) {
        let salt = draw_salt(&mut self.salts, last.0, self.seq);
        self.snapshots.begin(Edge { index: last, term, chain, clock_ms }, salt);
    }

    /// Says that nothing waits for the snapshot that was just begun, so it may be spread out. It will have about
    /// `bytes`, and should be finished before the log has grown by `growth`.
    pub fn snapshot_is_routine(&mut self, bytes: u64, growth: u64) {
        self.snapshots.set_pace(SnapshotPace::routine(bytes, growth));
    }

    /// Says that something waits for the snapshot that is being written, so it must not be spread out any more.
    pub fn hurry_snapshot(&mut self) {
        self.snapshots.hurry();
    }

    /// Whether a routine snapshot is pausing to spare the disk.
    #[cfg(any(test, feature = "sim"))]
    pub fn is_snapshot_resting(&self) -> bool {
        self.snapshots.deadline() < Time::FAR
    }

    /// Says of the snapshot that was just begun how many bytes its caller has counted since the last place at which
    /// one was due. It stands in its header, so that a start goes on counting from there.
    pub fn snapshot_is_behind_mark(&mut self, bytes: u64) {
        self.snapshots.set_behind_mark(bytes);
    }

    /// What was said so of the newest durable snapshot; 0 of one that a leader has sent, and of those of older builds.
    pub fn snapshot_behind_mark(&self) -> u64 {
        self.snapshots.behind_mark()
    }

    /// Whether there is room for another chunk. Only a few wait for the disk, unless the snapshot is late.
    pub fn snapshot_wants_chunk(&self) -> bool {
        self.snapshots.wants_chunk()
    }

    /// Whether the log has grown faster than the snapshot that is being written. All of that log stays in memory until
    /// the snapshot is finished.
    pub fn snapshot_is_late(&self) -> bool {
        self.snapshots.is_late()
    }

    /// Takes the next chunk. Those of a snapshot that was given up are dropped: see
    /// [`Wal::take_snapshot_end`].
    ///
    /// # Panics
    /// On an empty chunk or one above [`palisade_types::SNAPSHOT_CHUNK_MAX`], or after
    /// [`Wal::snapshot_finish`].
    pub fn snapshot_push(&mut self, chunk: Bytes) {
        self.snapshots.push(chunk);
    }

    /// All chunks are in. Returns the name that they add up to, or `None` if the snapshot was given up
    /// meanwhile. A leader's that has another name is to be aborted: it is not what was sent.
    ///
    /// The snapshot is durable under its name only after all that was accepted until now is, except for blocks that
    /// wait for disk space.
    ///
    /// # Panics
    /// On a snapshot without a chunk.
    pub fn snapshot_finish(&mut self) -> Option<SnapshotId> {
        self.snapshots.finish(self.accepted.persist)
    }

    /// Gives up the snapshot being written; what is on the disk of it is removed. Without effect once
    /// it is being given its name: it is then a snapshot like any other.
    pub fn snapshot_abort(&mut self) {
        self.snapshots.abort();
    }

    /// A snapshot is being written: until it is durable and checked, or given up.
    pub fn is_writing_snapshot(&self) -> bool {
        self.snapshots.is_writing()
    }

    /// How the last snapshot ended, once: durable and read again, or lost. Nothing after an abort.
    pub fn take_snapshot_end(&mut self) -> Option<Result<SnapshotId, SnapshotLost>> {
        self.snapshots.take_end()
    }

    /// The newest durable snapshot: synced, its name as well, and read again.
    pub fn snapshot(&self) -> Option<SnapshotId> {
        self.snapshots.newest()
    }

    /// Deletes the older of the two kept snapshots, to make room for a new one. Returns whether there were two.
    pub fn drop_older_snapshot(&mut self) -> bool {
        self.snapshots.drop_older()
    }

    /// Lets whole segments go whose batches all end at or before `keep_after`: never what the newest
    /// snapshot needs, nor what the one before it would need should the newest rot. In the background,
    /// the oldest first.
    pub fn compact(&mut self, keep_after: LogIndex) {
        let floor = self.snapshots.floor();
        let below = |b: &Begin| b.segment <= floor && b.edge.is_some_and(|e| e.index <= keep_after);
        let Some(first) = self.begins.iter().rev().find(|b| below(b)).map(|b| b.segment) else { return };
        let queued = |number| {
            self.snapshots.removals.iter().any(|r| matches!(r, Removal::Segment(n, _) if *n == number))
        };
        let under_way =
            |number| self.background.as_ref().is_some_and(|(_, job)| job.lets_go() == Some(number));
        let go: Vec<u64> = self
            .begins
            .iter()
            .map(|b| b.segment)
            .take_while(|n| *n < first)
            .filter(|n| !queued(*n) && !under_way(*n))
            .collect();
        for number in go {
            let file = segment_file(self.config.shard, number);
            self.snapshots.removals.push_back(Removal::Segment(number, file));
        }
    }

    /// Some of the segments that go may become spares, until space is lacking. Those have format 2: this is for when no
    /// build that lacks it can be started here any more.
    pub fn reuse_segments(&mut self) {
        self.free.is_wanted = true;
    }

    /// A leader's snapshot, durable here, replaces the log: all of it goes, and it goes on behind the
    /// snapshot's end. Ordered with the persists; [`Wal::durable`] reaches `persist` when it is so. Not for
    /// a log that has that edge: it holds what follows, and nothing need be written.
    ///
    /// # Panics
    /// Unless the snapshot is [`Wal::snapshot`], and on a persist number that does not rise.
    pub fn install(&mut self, persist: u64, id: SnapshotId) {
        assert!(self.snapshot() == Some(id), "a snapshot is used once it is durable and checked");
        assert!(persist > self.accepted.persist, "persist numbers rise");
        let edge = id.edge();
        self.accepted = Accepted { persist, last: edge.index, chain: Some(edge.chain), term: edge.term };
        self.committed = self.committed.max(edge.index);
        self.queue.push_back(Queued {
            persist,
            hard_state: None,
            truncate_after: None,
            restart: Some(edge),
            blocks: VecDeque::new(),
            commit_hint: LogIndex(0),
        });
    }

    /// This replica is whole: the marker of its repair is removed, and then what was set aside.
    pub fn clear_repair(&mut self) {
        self.repair.due = true;
    }

    /// Whether the marker has been removed, durably; told once.
    pub fn take_repair_cleared(&mut self) -> bool {
        core::mem::take(&mut self.repair.done)
    }

    pub(super) fn marker_removed(&mut self) {
        self.repair.done = true;
        let aside = core::mem::take(&mut self.repair.aside);
        self.snapshots.removals.extend(aside.into_iter().map(Removal::Snapshot));
    }

    /// Until the next call, these snapshots stay readable even if newer ones replace them.
    pub fn keep_for_transfer(&mut self, ids: impl Iterator<Item = SnapshotId>) {
        self.snapshots.set_in_transfer(ids);
    }

    /// Wants a chunk of a snapshot for a peer. It comes by [`Wal::take_chunk`] under the same tag.
    pub fn read_chunk(&mut self, tag: u64, id: SnapshotId, chunk: u32) {
        self.snapshots.read_chunk(tag, id, chunk);
    }

    /// The next chunk that was read and checked, or why it could not be: then the snapshot is not to be
    /// sent any more.
    pub fn take_chunk(&mut self) -> Option<(u64, DiskResult)> {
        self.snapshots.take_chunk()
    }

    pub(super) fn snapshot_op(&mut self, now: Time) -> Option<DiskOp> {
        let rests = self.snapshots.rests(now, self.config.pace_scale);
        if !self.is_open() {
            return None;
        }
        let settled = if self.only_blocks_await_space() { self.accepted.persist } else { self.durable };
        let Wal { snapshots, next_op, begins, committed, seq, free, .. } = self;
        let mut op_id = || {
            *next_op += 1;
            OpId(*next_op)
        };
        let log_start = |edge: Edge| log_start_before(begins, edge.index.min(*committed));
        let end = LogEnd { settled, seq: *seq };
        let own = if rests { None } else { snapshots.poll(end, &mut free.snapshot, log_start, &mut op_id) };
        own.or_else(|| snapshots.poll_read(&mut op_id))
    }

    /// A snapshot may be what makes room for those blocks, so it must not wait for them. If the node crashes first,
    /// recovery continues the log after the snapshot. That needs the snapshot's term on disk, and no pending truncation.
    fn only_blocks_await_space(&self) -> bool {
        let is_plain = |f: &Flight| f.staged.is_none() && f.truncate_after.is_none() && f.restart.is_none();
        self.no_space
            && self.starved
            && self.snapshots.is_writing()
            && self.flight.as_ref().is_some_and(is_plain)
            && self
                .queue
                .iter()
                .all(|q| q.hard_state.is_none() && q.truncate_after.is_none() && q.restart.is_none())
    }

    pub(super) fn removed(&mut self, removal: &Removal) {
        match removal {
            Removal::Snapshot(file) => self.snapshots.removed(file),
            Removal::Outdated(_) => {}
            Removal::Segment(number, _) => self.begins.retain(|b| b.segment != *number),
        }
    }
}

/// The last segment that begins at or before an index that no cut goes below.
fn log_start_before(begins: &VecDeque<Begin>, index: LogIndex) -> LogStart {
    let fits = |b: &&Begin| b.edge.is_some_and(|e| e.index <= index);
    let log_start =
        |b: &Begin| b.edge.map(|edge| LogStart { segment: b.segment, seq: b.seq, chain: b.chain, edge });
    let found = begins.iter().rev().find(fits).and_then(log_start);
    found.expect("a log begins at or before what is committed")
}
