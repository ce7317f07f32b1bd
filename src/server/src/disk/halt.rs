//! What a node does whose files were deleted, moved or replaced. A write would go to a file that no start will find, so
//! the node starts none. To the shard that is a stalled disk: the node acknowledges nothing and casts no vote, and a leader
//! transfers its leadership. The process goes on and serves backups, because it may have the last copy of the data.

use std::collections::BTreeSet;
use std::fs::File;
use std::sync::Arc;

use palisade_types::{LogIndex, ShardId, Time};
use palisade_wal::{DiskFault, DiskOp, OpId, snapshot_file};

use super::Disk;
use super::examination::means_missing;
use crate::inbox::{Done, Owner};

#[derive(Default)]
pub(super) struct Halt {
    /// The operations that wait for the files to return. `None` while no file is lost.
    waiting: Option<Vec<(Owner, DiskOp)>>,
    /// Operations that did not find their file, and when. The probe may not have noticed the loss yet.
    failures: Vec<(Time, Done)>,
    /// The reads under way. Their failure ends no process.
    reads: BTreeSet<u64>,
    /// The newest snapshot, with its name and its open file.
    snapshot: Option<(LogIndex, String, Option<Arc<File>>)>,
}

impl Halt {
    /// Returns the operation if it may start.
    pub(super) fn admit(&mut self, owner: Owner, op: DiskOp) -> Option<DiskOp> {
        match (&op, &mut self.waiting) {
            (DiskOp::Read { id: OpId(id), .. }, _) => _ = self.reads.insert(*id),
            (_, Some(waiting)) => {
                waiting.push((owner, op));
                return None;
            }
            (_, None) => {}
        }
        Some(op)
    }

    pub(super) fn open_snapshot(&self, name: &str) -> Option<Arc<File>> {
        self.snapshot.as_ref().filter(|(_, open, _)| open == name)?.2.clone()
    }
}

impl Disk {
    /// Keeps the newest snapshot open, so that a backup can read it after it was deleted.
    pub(crate) fn keep_open(&mut self, shard: ShardId, snapshot: Option<LogIndex>) {
        if snapshot != self.halt.snapshot.as_ref().map(|(last, ..)| *last) {
            self.halt.snapshot = snapshot.map(|last| {
                let name = snapshot_file(shard, last);
                let open = self.files.open_to_read(&name).ok().map(Arc::new);
                (last, name, open)
            });
        }
    }

    /// Returns the end of an operation, unless it must wait for [`Disk::follow_probe`].
    pub(crate) fn screen(&mut self, now: Time, done: Done) -> Option<Done> {
        let is_read = done.owner == Owner::Shard && self.halt.reads.remove(&done.id.0);
        if is_read || !done.result.as_ref().is_err_and(is_missing) {
            return Some(done);
        }
        self.halt.failures.push((now, done));
        None
    }

    /// Stops or resumes the writes. `intact_at` is when all needed files were last seen, or `None` if some are lost.
    /// Returns the failures that no such loss explains.
    pub(crate) fn follow_probe(&mut self, intact_at: Option<Time>) -> Vec<Done> {
        let Some(intact_at) = intact_at else {
            self.halt.waiting.get_or_insert_default();
            return Vec::new();
        };
        self.halt.waiting.take().into_iter().flatten().for_each(|(owner, op)| self.start(owner, op));
        self.halt.failures.extract_if(.., |(at, _)| *at < intact_at).map(|(_, done)| done).collect()
    }
}

pub(super) fn is_missing(fault: &DiskFault) -> bool {
    matches!(fault, DiskFault::Io { errno, .. } if means_missing(*errno))
}
