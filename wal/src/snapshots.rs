//! The snapshots of one shard while its log runs: one that is being written, those that are kept, and
//! reads of their chunks for peers.
//!
//! Everything here is background work: one operation at a time writes a snapshot, and several
//! read chunks. The order is what makes it safe: chunks written, the header synced with all of them under the
//! temporary name, renamed, read again and checked; only then is the snapshot one, and only then may what
//! it replaces be removed.

use alloc::collections::VecDeque;
use alloc::string::String;
use alloc::vec;
use alloc::vec::Vec;
use bytes::Bytes;
use palisade_types::snapshot::{Edge, SNAPSHOT_CHUNK_MAX, SnapshotId};
use palisade_types::{Mutant, Mutants, Time};

use crate::archive::{
    LogStart, SnapshotHeader, Sum, chunk_buffers, chunk_offset, read_header, snapshot_file, temporary_file,
    unfinished,
};
use crate::chunk_reads::ChunkReads;
use crate::free::OldSnapshot;
use crate::op::{DiskFault, DiskOp, DiskResult, OpId, Part};
use crate::page::{Owner, PAGE};
use crate::snapshot_pace::SnapshotPace;

/// The most bytes of one write.
const WRITE_MAX: usize = 256 << 10;
/// Chunks are synced after so many bytes: each sync makes the log's wait, and so does one of very much at once.
const SYNC_EVERY: usize = 4 << 20;
/// Chunks taken ahead of the disk.
const QUEUE_MAX: usize = 4;
/// Chunks that are read for peers and backups at a time.
const READS_MAX: usize = 8;
/// The bytes of a late snapshot that wait for the disk, and that are written or checked at a time.
const LATE_BYTES: usize = 4 << 20;
/// How many snapshots are kept: the newest, and one in case that rots. The log reaches back to the older.
pub(crate) const KEPT: usize = 2;
/// Linux's number for a file that does not exist.
pub(crate) const ENOENT: i32 = 2;

/// Why a snapshot that was begun came to nothing. What was written of it is removed; the log goes on.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SnapshotLost {
    /// The disk is full.
    #[error("not enough disk space for the snapshot")]
    NoSpace,
    /// What was written reads back as something else.
    #[error("the snapshot failed verification after it was written: {0}")]
    Unverified(String),
}

/// What a file is removed for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Removal {
    /// A snapshot that is not needed, or what is left of one.
    Snapshot(String),
    /// A segment below all that is needed.
    Segment(u64, String),
    /// A whole snapshot that two newer ones have replaced.
    Outdated(OldSnapshot),
}

impl Removal {
    pub(crate) fn file(&self) -> &str {
        let (Removal::Snapshot(file)
        | Removal::Segment(_, file)
        | Removal::Outdated(OldSnapshot { file, .. })) = self;
        file
    }
}

/// What a snapshot is named after and where the log stands, for its header.
#[derive(Clone, Copy)]
pub(crate) struct LogEnd {
    /// The highest persist number that a snapshot need not wait for.
    pub(crate) settled: u64,
    /// The last durable batch.
    pub(crate) seq: u64,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Step {
    Create,
    Chunks,
    /// Cuts off what remains of a longer snapshot that was in the file before.
    Cut,
    Header,
    Rename,
    CheckHeader,
    CheckChunk,
}

struct Writing {
    edge: Edge,
    behind_mark: u64,
    salt: u128,
    temporary: String,
    step: Step,
    queue: VecDeque<(u32, Bytes)>,
    /// Bytes of chunks written since the last sync.
    unsynced: usize,
    pushed: Sum,
    /// Set when all chunks are in: the name, and the persist number that must be durable first.
    finish: Option<(SnapshotId, u64)>,
    header: Option<SnapshotHeader>,
    checked: Sum,
    /// Why the check has failed. The snapshot is given up once no read is under way.
    flaw: Option<String>,
    checks: ChunkReads,
    /// The chunks that the file held before.
    old_chunks: u32,
    /// Bytes of the chunks in `queue`.
    queued: usize,
    pace: SnapshotPace,
}

pub(crate) struct Snapshots {
    owner: Owner,
    mutants: Mutants,
    /// Whole and durable, by rising index.
    kept: Vec<SnapshotHeader>,
    /// The snapshots that peers are being sent.
    in_transfer: Vec<SnapshotId>,
    /// Outdated snapshots that stay until their transfers end. The log does not reach back to them.
    outdated: Vec<SnapshotHeader>,
    /// The log was replaced: what is older than the oldest kept is of no use.
    replaced: bool,
    /// Rotten ones, to be removed with the next that is whole.
    stale: Vec<String>,
    writing: Option<Writing>,
    op: Option<OpId>,
    /// That operation is of a snapshot that was given up while it was under way: its end is no step of the next.
    op_is_orphan: bool,
    /// What is left of one that was given up; whether its removal has begun.
    scrap: Option<(String, bool)>,
    pub(crate) removals: VecDeque<Removal>,
    ended: Option<Result<SnapshotId, SnapshotLost>>,
    /// The free file that the operation under way takes over.
    reusing: Option<String>,
    reads: ChunkReads,
    read: VecDeque<(u64, DiskResult)>,
}

impl Snapshots {
    pub(crate) fn new(
        owner: Owner,
        mutants: Mutants,
        kept: Vec<SnapshotHeader>,
        stale: Vec<String>,
        removals: VecDeque<Removal>,
    ) -> Snapshots {
        Snapshots {
            owner,
            mutants,
            kept,
            in_transfer: Vec::new(),
            outdated: Vec::new(),
            replaced: false,
            stale,
            writing: None,
            op: None,
            op_is_orphan: false,
            scrap: None,
            removals,
            ended: None,
            reusing: None,
            reads: ChunkReads::new(owner),
            read: VecDeque::new(),
        }
    }

    pub(crate) fn newest(&self) -> Option<SnapshotId> {
        self.kept.last().map(|h| h.id)
    }

    pub(crate) fn is_writing(&self) -> bool {
        self.writing.is_some()
    }

    pub(crate) fn take_end(&mut self) -> Option<Result<SnapshotId, SnapshotLost>> {
        self.ended.take()
    }

    /// No segment from this one on is removed: the older of the kept snapshots needs it.
    pub(crate) fn floor(&self) -> u64 {
        let needed = match self.kept.as_slice() {
            [.., before, _] => before.log_start.segment,
            [only] if self.replaced => only.log_start.segment,
            _ => LogStart::START.segment,
        };
        match self.kept.last() {
            // The bug to be found: what goes before the newest is durable is what it replaces.
            Some(newest) if self.mutants.has(Mutant::DeleteBeforeRenameDurable) => newest.log_start.segment,
            _ => needed,
        }
    }

    pub(crate) fn begin(&mut self, edge: Edge, salt: u128) {
        assert!(self.writing.is_none(), "one snapshot is written at a time");
        assert!(self.newest().is_none_or(|n| n.last < edge.index), "a snapshot is newer than the last");
        self.ended = None;
        self.writing = Some(Writing {
            edge,
            behind_mark: 0,
            salt,
            temporary: temporary_file(self.owner.shard, edge.index, salt),
            step: Step::Create,
            queue: VecDeque::new(),
            unsynced: 0,
            pushed: Sum::default(),
            finish: None,
            header: None,
            checked: Sum::default(),
            flaw: None,
            checks: ChunkReads::new(self.owner),
            old_chunks: 0,
            queued: 0,
            pace: SnapshotPace::default(),
        });
    }

    /// Says how far behind the last mark the snapshot being written is.
    pub(crate) fn set_behind_mark(&mut self, bytes: u64) {
        if let Some(writing) = &mut self.writing {
            writing.behind_mark = bytes;
        }
    }

    /// The same of the newest that is durable.
    pub(crate) fn behind_mark(&self) -> u64 {
        self.kept.last().map_or(0, |newest| newest.behind_mark)
    }

    pub(crate) fn wants_chunk(&self) -> bool {
        let has_room = |w: &Writing| w.queue.len() < QUEUE_MAX || (w.lag() > 0 && w.queued < LATE_BYTES);
        self.writing.as_ref().is_some_and(|w| w.finish.is_none() && has_room(w))
    }

    pub(crate) fn logged(&mut self, bytes: usize) {
        if let Some(writing) = &mut self.writing {
            writing.pace.logged += bytes as u64;
        }
    }

    pub(crate) fn set_pace(&mut self, pace: SnapshotPace) {
        if let Some(writing) = &mut self.writing {
            writing.pace = pace;
        }
    }

    pub(crate) fn hurry(&mut self) {
        self.writing.iter_mut().for_each(|writing| writing.pace.hurry());
    }

    /// Whether the snapshot that is being written must wait until [`Snapshots::deadline`].
    pub(crate) fn rests(&mut self, now: Time, scale: u64) -> bool {
        self.writing
            .as_mut()
            .is_some_and(|w| w.pace.rests(now, scale * (w.pushed.bytes - w.queued as u64 + w.checked.bytes)))
    }

    pub(crate) fn deadline(&self) -> Time {
        self.writing.as_ref().map_or(Time::FAR, |w| w.pace.deadline())
    }

    pub(crate) fn is_late(&self) -> bool {
        self.writing.as_ref().is_some_and(|w| w.lag() > 0)
    }

    pub(crate) fn push(&mut self, chunk: Bytes) {
        // One that was given up for lack of space takes its chunks in silence.
        let Some(writing) = &mut self.writing else { return };
        assert!(writing.finish.is_none(), "chunks come before the end");
        assert!(!chunk.is_empty() && chunk.len() <= SNAPSHOT_CHUNK_MAX, "a chunk has a size");
        writing.queue.push_back((writing.pushed.chunks, chunk.clone()));
        writing.queued += chunk.len();
        writing.pushed.add(&chunk);
    }

    /// All chunks are in. The header is written once persist `after` is durable.
    pub(crate) fn finish(&mut self, after: u64) -> Option<SnapshotId> {
        let writing = self.writing.as_mut()?;
        assert!(writing.pushed.chunks > 0, "a snapshot has a chunk");
        let id = writing.pushed.id(writing.edge);
        writing.finish = Some((id, after));
        Some(id)
    }

    /// Gives up what is being written, unless it has its name already.
    pub(crate) fn abort(&mut self) {
        let named = |w: &Writing| w.step > Step::Rename || (w.step == Step::Rename && self.op.is_some());
        if self.writing.as_ref().is_some_and(|w| !named(w)) {
            self.give_up();
        }
    }

    /// The file of what was being written goes as soon as nothing works on it.
    fn give_up(&mut self) {
        let Some(writing) = self.writing.take() else { return };
        self.op_is_orphan = self.op.is_some();
        if writing.step > Step::Rename {
            self.scrap = Some((snapshot_file(self.owner.shard, writing.edge.index), false));
        } else if writing.step > Step::Create || self.op.is_some() {
            self.scrap = Some((writing.temporary, false));
        }
    }

    /// The log begins behind a snapshot that replaced another log: nothing older is of use.
    pub(crate) fn log_restarted(&mut self) {
        self.replaced = true;
    }

    /// The log was replaced by this snapshot: no older one, and nothing it needs, is of use again.
    pub(crate) fn replaced_by(&mut self, edge: Edge) {
        let shard = self.owner.shard;
        self.replaced = true;
        for old in self.kept.extract_if(.., |k| k.id.last < edge.index) {
            self.removals.push_back(Removal::Snapshot(snapshot_file(shard, old.id.last)));
        }
    }

    pub(crate) fn drop_older(&mut self) -> bool {
        let [older, _, ..] = self.kept[..] else { return false };
        self.kept.remove(0);
        self.removals.push_back(Removal::Snapshot(snapshot_file(self.owner.shard, older.id.last)));
        true
    }

    /// What is to be removed next; a file being worked on waits.
    pub(crate) fn next_removal(&mut self) -> Option<Removal> {
        if self.op.is_none()
            && let Some((file, begun)) = &mut self.scrap
            && !*begun
        {
            *begun = true;
            return Some(Removal::Snapshot(file.clone()));
        }
        self.removals.pop_front()
    }

    /// A file is gone.
    pub(crate) fn removed(&mut self, file: &str) {
        self.scrap.take_if(|(scrap, _)| scrap == file);
    }

    /// The next step of the snapshot being written. `log_start` says where the log can be begun with it.
    pub(crate) fn poll(
        &mut self,
        end: LogEnd,
        free: &mut Option<OldSnapshot>,
        log_start: impl FnOnce(Edge) -> LogStart,
        op_id: impl FnOnce() -> OpId,
    ) -> Option<DiskOp> {
        if self.op.is_some() || self.scrap.is_some() {
            return None;
        }
        let owner = self.owner;
        let w = self.writing.as_mut()?;
        if w.step == Step::CheckChunk {
            return w.next_check(op_id);
        }
        let to = snapshot_file(owner.shard, w.edge.index);
        if w.step == Step::Chunks && w.queue.is_empty() {
            let (id, after) = w.finish?;
            if end.settled < after {
                return None;
            }
            w.header = Some(SnapshotHeader {
                id,
                salt: w.salt,
                log_start: log_start(w.edge),
                durable_upto: end.seq,
                behind_mark: w.behind_mark,
            });
            w.step = if w.old_chunks > id.chunks { Step::Cut } else { Step::Header };
        }
        let id = op_id();
        self.op = Some(id);
        Some(match w.step {
            Step::Create => {
                let header = Bytes::from(unfinished(&owner, w.edge.index));
                let (to, size) = (w.temporary.clone(), PAGE as u64);
                match free.take() {
                    Some(OldSnapshot { file, chunks }) => {
                        (w.old_chunks, self.reusing) = (chunks, Some(file.clone()));
                        DiskOp::Reuse { id, file, to, size, header }
                    }
                    None => DiskOp::Create { id, file: to, size, header, ahead: false },
                }
            }
            Step::Cut => {
                DiskOp::Truncate { id, file: w.temporary.clone(), len: chunk_offset(w.pushed.chunks) }
            }
            Step::Chunks => w.next_write(id, &owner),
            Step::Header => {
                let page = w.header.as_ref().map(|h| h.encode(&owner)).expect("the header was made");
                let (file, parts) = (w.temporary.clone(), vec![(0, vec![Bytes::from(page)])]);
                if self.mutants.has(Mutant::RenameBeforeSync) {
                    // The bug to be found: a name that outlives what it names.
                    DiskOp::Fill { id, file, parts }
                } else {
                    DiskOp::Write { id, file, parts }
                }
            }
            Step::Rename => DiskOp::Rename { id, file: w.temporary.clone(), to },
            Step::CheckHeader => DiskOp::Read { id, file: to, offset: 0, len: PAGE },
            Step::CheckChunk => unreachable!("chunks are checked by reads of their own"),
        })
    }

    /// Whether the operation is one of these; then its end is taken in.
    ///
    /// # Errors
    /// The fault of a write that leaves it unknown what the disk holds.
    pub(crate) fn on_done(&mut self, id: OpId, result: &DiskResult) -> Result<bool, DiskFault> {
        if self.reads.on_done(id, result) {
            self.read.extend(core::iter::from_fn(|| self.reads.take()));
            return Ok(true);
        }
        if self.writing.as_mut().is_some_and(|w| w.checks.on_done(id, result)) {
            self.chunk_checked();
            return Ok(true);
        }
        if self.op != Some(id) {
            return Ok(false);
        }
        self.op = None;
        // After a failure the file may still have its old name.
        self.removals.extend(self.reusing.take().filter(|_| result.is_err()).map(Removal::Snapshot));
        if core::mem::take(&mut self.op_is_orphan) {
            // Its file is removed next.
            return Ok(true);
        }
        let Some(w) = &mut self.writing else { return Ok(true) };
        let bytes = match result {
            Ok(bytes) => bytes,
            Err(DiskFault::NoSpace { .. }) if w.step <= Step::Rename => {
                // The create may have left a file.
                w.step = w.step.max(Step::Chunks);
                self.give_up();
                self.ended = Some(Err(SnapshotLost::NoSpace));
                return Ok(true);
            }
            Err(fault) if w.step > Step::Rename => {
                self.unverified(alloc::format!("{fault}"));
                return Ok(true);
            }
            Err(fault) => return Err(fault.clone()),
        };
        self.step_done(bytes);
        Ok(true)
    }

    fn step_done(&mut self, bytes: &Bytes) {
        let owner = self.owner;
        let early = self.mutants.has(Mutant::DeleteBeforeRenameDurable);
        let Some(w) = &mut self.writing else { return };
        match w.step {
            Step::Create => w.step = Step::Chunks,
            Step::Chunks | Step::CheckChunk => {}
            Step::Cut => w.step = Step::Header,
            Step::Header => {
                w.step = Step::Rename;
                if early {
                    self.keep();
                }
            }
            Step::Rename => w.step = Step::CheckHeader,
            Step::CheckHeader => {
                let file = snapshot_file(owner.shard, w.edge.index);
                let read = read_header(&file, bytes, &owner).ok().flatten();
                if read == w.header {
                    w.step = Step::CheckChunk;
                } else {
                    self.unverified("the header does not match".into());
                }
            }
        }
    }

    fn chunk_checked(&mut self) {
        let Some(w) = &mut self.writing else { return };
        while let Some((number, result)) = w.checks.take() {
            match result {
                Ok(chunk) => w.checked.add(&chunk),
                Err(fault) if w.flaw.is_none() => w.flaw = Some(alloc::format!("chunk {number}: {fault}")),
                Err(_) => {}
            }
        }
        if let Some(flaw) = w.flaw.take_if(|_| w.checks.len() == 0) {
            return self.unverified(flaw);
        }
        if w.checked.chunks < w.pushed.chunks {
            return;
        }
        let id = w.checked.id(w.edge);
        if w.header.is_none_or(|h| h.id != id) {
            return self.unverified("the digest does not match".into());
        }
        if !self.mutants.has(Mutant::DeleteBeforeRenameDurable) {
            self.keep();
        }
        self.writing = None;
        self.ended = Some(Ok(id));
    }

    fn unverified(&mut self, what: String) {
        self.give_up();
        self.ended = Some(Err(SnapshotLost::Unverified(what)));
    }

    /// The snapshot is whole, durable under its name and was read again: what it replaces may go.
    fn keep(&mut self) {
        let Some(header) = self.writing.as_ref().and_then(|w| w.header) else { return };
        let shard = self.owner.shard;
        let file = snapshot_file(shard, header.id.last);
        self.kept.push(header);
        let surplus = self
            .kept
            .len()
            .saturating_sub(if self.mutants.has(Mutant::DeleteBeforeRenameDurable) { 1 } else { KEPT });
        self.outdated.extend(self.kept.drain(..surplus));
        self.remove_outdated();
        let stale = core::mem::take(&mut self.stale);
        self.removals.extend(stale.into_iter().filter(|s| *s != file).map(Removal::Snapshot));
    }

    pub(crate) fn set_in_transfer(&mut self, ids: impl Iterator<Item = SnapshotId>) {
        self.in_transfer.clear();
        self.in_transfer.extend(ids);
        self.remove_outdated();
    }

    fn remove_outdated(&mut self) {
        for old in self.outdated.extract_if(.., |old| !self.in_transfer.contains(&old.id)) {
            let old =
                OldSnapshot { file: snapshot_file(self.owner.shard, old.id.last), chunks: old.id.chunks };
            self.removals.push_back(Removal::Outdated(old));
        }
    }

    /// Queues the read of a chunk for a peer.
    pub(crate) fn read_chunk(&mut self, tag: u64, id: SnapshotId, chunk: u32) {
        let header = self.kept.iter().chain(&self.outdated).find(|h| h.id == id && chunk < id.chunks);
        match header {
            Some(header) => self.reads.ask(tag, *header, chunk),
            None => {
                let file = snapshot_file(self.owner.shard, id.last);
                let fault = DiskFault::Io { file, op: "opening the snapshot", errno: ENOENT };
                self.read.push_back((tag, Err(fault)));
            }
        }
    }

    pub(crate) fn take_chunk(&mut self) -> Option<(u64, DiskResult)> {
        self.read.pop_front()
    }

    pub(crate) fn poll_read(&mut self, op_id: impl FnOnce() -> OpId) -> Option<DiskOp> {
        self.reads.poll(READS_MAX, op_id)
    }
}

impl Writing {
    /// The bytes by which the snapshot is late.
    fn lag(&self) -> usize {
        self.pace.due().saturating_sub(self.pushed.bytes + self.checked.bytes) as usize
    }

    fn next_check(&mut self, op_id: impl FnOnce() -> OpId) -> Option<DiskOp> {
        let header = self.header?;
        let window = QUEUE_MAX + self.lag().min(LATE_BYTES) / header.first_read();
        let next = self.checked.chunks + self.checks.len() as u32;
        if self.flaw.is_none() && next < self.pushed.chunks && self.checks.len() < window {
            self.checks.ask(next.into(), header, next);
        }
        self.checks.poll(usize::MAX, op_id)
    }

    /// The next write of chunks. What it does not sync, the header's write does.
    fn next_write(&mut self, id: OpId, owner: &Owner) -> DiskOp {
        let (file, parts) = (self.temporary.clone(), self.next_parts(owner));
        self.unsynced += parts.iter().flat_map(|(_, buffers)| buffers).map(Bytes::len).sum::<usize>();
        if self.unsynced < SYNC_EVERY {
            return DiskOp::Fill { id, file, parts };
        }
        self.unsynced = 0;
        DiskOp::Write { id, file, parts }
    }

    /// The chunks that the next write takes: at least one.
    fn next_parts(&mut self, owner: &Owner) -> Vec<Part> {
        let mut parts = Vec::new();
        let mut bytes = 0;
        let is_late = self.pace.due() > self.pushed.bytes - self.queued as u64;
        let most = if is_late { LATE_BYTES } else { WRITE_MAX - 2 * PAGE };
        while let Some((number, chunk)) =
            self.queue.pop_front_if(|(_, c)| bytes == 0 || bytes + c.len() <= most)
        {
            bytes += chunk.len();
            parts.push((chunk_offset(number), chunk_buffers(owner, self.salt, number, chunk)));
        }
        self.queued -= bytes;
        parts
    }
}
