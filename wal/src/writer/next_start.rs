//! What the next start needs of the directory and the disk.

use alloc::string::String;
use alloc::vec::Vec;

use super::Wal;
use crate::archive::snapshot_file;
use crate::hard::hard_state_file;
use crate::segment::{DATA_START, segment_file};

impl Wal {
    /// The files that this log and its recovery need, each with its least length. All of them exist, unless somebody else
    /// has removed them.
    pub fn needed_files(&self) -> Vec<(String, u64)> {
        let (shard, kept) = (self.config.shard, self.snapshots.floor()..self.active.number);
        // A crash can leave a segment without batches shorter than its header area.
        let len = |used| if used > DATA_START { used } else { 1 };
        // The floor falls when the older snapshot is dropped, possibly below a segment that is being removed.
        let going = self.background.as_ref().and_then(|(_, job)| job.lets_go());
        let stays = |number| kept.contains(&number) && going != Some(number);
        let closed = self.begins.iter().filter(|it| stays(it.segment)).map(|it| (it.segment, len(it.used)));
        let open = self.is_open().then_some(self.active).into_iter().chain(self.spare);
        let segments = closed.chain(open.map(|it| (it.number, it.size)));
        let snapshot = self.snapshot().map(|id| (snapshot_file(shard, id.last), id.bytes));
        let others = snapshot.into_iter().chain([(hard_state_file(shard), 1)]);
        segments.map(|(number, len)| (segment_file(shard, number), len)).chain(others).collect()
    }

    /// The size of the segment that a start creates, and how many bytes the start can free for it.
    pub fn room_for_start(&self) -> (u64, u64) {
        let (size, unused) =
            (self.config.segment_bytes, self.free.kept.len() + usize::from(self.spare.is_some()));
        (size, unused as u64 * size + self.active.size.saturating_sub(self.offset))
    }
}
