//! What the next start needs of the directory and the disk.

use alloc::string::String;
use alloc::vec::Vec;

use super::Wal;
use crate::archive::snapshot_file;
use crate::hard::hard_state_file;
use crate::segment::segment_file;

impl Wal {
    /// The files from which a start recovers this log. Each of them exists, unless somebody else has removed it.
    pub fn needed_files(&self) -> Vec<String> {
        let shard = self.config.shard;
        let kept = self.snapshots.floor()..self.active.number + u64::from(self.is_open());
        let segments = self.begins.iter().map(|it| it.segment).filter(|number| kept.contains(number));
        let snapshot = self.snapshot().map(|id| snapshot_file(shard, id.last));
        segments
            .map(|number| segment_file(shard, number))
            .chain(snapshot)
            .chain([hard_state_file(shard)])
            .collect()
    }

    /// The size of the segment that a start creates, and how many bytes the start can free for it.
    pub fn room_for_start(&self) -> (u64, u64) {
        let (size, unused) =
            (self.config.segment_bytes, self.free.kept.len() + usize::from(self.spare.is_some()));
        (size, unused as u64 * size + self.active.size.saturating_sub(self.offset))
    }
}
