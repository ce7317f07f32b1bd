//! The one operation that runs beside the flights: the next spare, or else the removal of a file, or the cut of an old
//! segment to its used length.

use alloc::string::String;
use bytes::Bytes;
use palisade_types::Time;

use super::{Wal, draw_salt};
use crate::free::{FIRST_OF_SNAPSHOTS, OldSnapshot, free_file};
use crate::op::{DiskFault, DiskOp, DiskResult};
use crate::repair::repair_file;
use crate::segment::{DATA_START, SegmentHeader, segment_file};
use crate::snapshots::{ENOENT, Removal};

/// The next segment is made once this part of the active one is full: early, so that it can be made
/// slowly. Nodes make theirs at the same time, and on a shared disk the zeros of all would hold up
/// every batch.
const SPARE_AT: u64 = 2;

pub(super) enum Job {
    Marker,
    Spare(SegmentHeader),
    /// A spare is made of this free segment.
    Reuse(SegmentHeader, String),
    /// This segment becomes a free one.
    Free(u64),
    /// The snapshot of this name becomes a free file.
    FreeSnapshot(String, OldSnapshot),
    /// A free segment is removed.
    Surplus,
    Remove(Removal),
    Trim,
}

impl Job {
    /// The segment that leaves the log by it.
    pub(super) fn lets_go(&self) -> Option<u64> {
        match self {
            Job::Free(number) | Job::Remove(Removal::Segment(number, _)) => Some(*number),
            _ => None,
        }
    }
}

impl Wal {
    pub(super) fn background_op(&mut self, now: Time) -> Option<DiskOp> {
        if self.background.is_some() {
            return None;
        }
        let (op, job) = self.next_job(now)?;
        self.background = Some((op.id(), job));
        Some(op)
    }

    fn next_job(&mut self, now: Time) -> Option<(DiskOp, Job)> {
        if let Some(file) = self.free.surplus.pop() {
            return Some((DiskOp::Remove { id: self.op_id(), file }, Job::Surplus));
        }
        if !self.is_open() {
            // Cleaning up would only delay a start, unless the opening segment needs the room.
            return if self.no_space { self.cleanup_job() } else { None };
        }
        if core::mem::take(&mut self.repair.due) {
            let file = repair_file(self.config.shard);
            return Some((DiskOp::Remove { id: self.op_id(), file }, Job::Marker));
        }
        let due = self.offset - DATA_START > (self.active.size - DATA_START) / SPARE_AT;
        if self.spare.is_none() && (due || self.starved) && self.retry_at.is_none_or(|at| at <= now) {
            return Some(self.spare_job());
        }
        self.cleanup_job()
    }

    fn cleanup_job(&mut self) -> Option<(DiskOp, Job)> {
        if let Some(removal) = self.snapshots.next_removal() {
            return Some(self.removal_job(removal));
        }
        let (file, len) = self.trims.pop_front()?;
        Some((DiskOp::Truncate { id: self.op_id(), file, len }, Job::Trim))
    }

    fn spare_job(&mut self) -> (DiskOp, Job) {
        let (number, size) = (self.active.number + 1, self.config.segment_bytes);
        let salt = draw_salt(&mut self.salts, number, self.seq);
        let free = self.free.kept.pop();
        let spare = SegmentHeader {
            number,
            salt,
            size,
            durable_upto: self.seq,
            opening: None,
            reused: free.is_some(),
        };
        let Some(file) = free else { return (self.create_op(spare, !self.starved), Job::Spare(spare)) };
        let (to, header) = (segment_file(self.config.shard, number), Bytes::from(spare.encode(&self.owner)));
        (DiskOp::Reuse { id: self.op_id(), file: file.clone(), to, size, header }, Job::Reuse(spare, file))
    }

    fn removal_job(&mut self, removal: Removal) -> (DiskOp, Job) {
        let id = self.op_id();
        let file = String::from(removal.file());
        self.trims.retain(|(trim, _)| *trim != file);
        match removal {
            Removal::Segment(number, _) if self.free.takes(number) && !self.no_space => {
                (DiskOp::Rename { id, file, to: free_file(self.config.shard, number) }, Job::Free(number))
            }
            Removal::Outdated(old) if self.free.takes_snapshot(&old) && !self.no_space => {
                let to = free_file(self.config.shard, FIRST_OF_SNAPSHOTS + id.0);
                let free = OldSnapshot { file: to.clone(), chunks: old.chunks };
                (DiskOp::Rename { id, file, to }, Job::FreeSnapshot(old.file, free))
            }
            _ => (DiskOp::Remove { id, file }, Job::Remove(removal)),
        }
    }

    pub(super) fn job_done(&mut self, now: Time, job: Job, result: DiskResult) -> Result<(), DiskFault> {
        let shard = self.config.shard;
        match (job, result) {
            (Job::Spare(header) | Job::Reuse(header, _), Ok(_)) => {
                self.spare = Some(header);
                self.no_space = false;
            }
            (Job::Spare(_), Err(DiskFault::NoSpace { .. })) if self.free.snapshot.is_some() => {
                self.free.give_up()
            }
            (Job::Spare(_), Err(DiskFault::NoSpace { .. })) => self.lacks_space(now),
            // Whether the disk is full shows when the free segments are gone, and a new file is tried.
            (Job::Reuse(_, file), Err(DiskFault::NoSpace { .. })) => {
                self.free.kept.push(file);
                self.free.give_up();
            }
            (Job::Free(number), Ok(_)) => {
                self.begins.retain(|b| b.segment != number);
                self.free.kept.push(free_file(shard, number));
                if !self.free.is_wanted {
                    self.free.give_up();
                }
            }
            // Even a name may need room. The file goes, whichever of the two it has.
            (Job::Free(number), Err(DiskFault::NoSpace { .. })) => {
                self.free.kept.push(free_file(shard, number));
                self.free.give_up();
                self.snapshots.removals.push_front(Removal::Segment(number, segment_file(shard, number)));
            }
            (Job::FreeSnapshot(_, free), Ok(_)) if self.free.is_wanted => self.free.snapshot = Some(free),
            // An operator may have deleted the old snapshot, which is harmless.
            (
                Job::FreeSnapshot(file, free),
                Ok(_) | Err(DiskFault::NoSpace { .. } | DiskFault::Io { errno: ENOENT, .. }),
            ) => {
                self.free.surplus.extend([file, free.file]);
            }
            (Job::Marker, Ok(_)) => self.marker_removed(),
            (Job::Remove(removal), Ok(_)) => self.removed(&removal),
            (Job::Surplus | Job::Trim, Ok(_)) => {}
            (_, Err(fault)) => return Err(fault),
        }
        Ok(())
    }
}
