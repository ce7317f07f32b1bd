//! Segments that the log has let go, kept under another name to become spares. A new file costs as many bytes of zeros as
//! the log will write to it; one that was a segment before costs a page.
//!
//! The file of one old snapshot is kept in the same way, and the next snapshot overwrites it. Each chunk is an extent of
//! its own, which the file system would otherwise discard and allocate again.
//!
//! They hold nothing that counts, and their room is anybody's who lacks it: a start removes them before all else, and so
//! does the first lack of space.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use palisade_types::ShardId;

use crate::hard::shard_dir;
use crate::segment::number_behind;

const PREFIX: &str = "free-";
/// How many are kept. By default a snapshot lets two or three segments go, and about ten with 100,000 locks at light load.
/// Unit tests reach the limit with shorter logs.
pub(crate) const FREE_MAX: usize = if cfg!(test) { 4 } else { 16 };

/// The file of a snapshot with fewer chunks is not worth keeping.
pub(crate) const REUSED_CHUNKS_MIN: u32 = 64;
/// The files of snapshots are numbered from here on while they are free. No segment has such a number.
pub(crate) const FIRST_OF_SNAPSHOTS: u64 = 10_u64.pow(15);

/// The file of a snapshot that is no longer needed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct OldSnapshot {
    pub(crate) file: String,
    pub(crate) chunks: u32,
}

/// The name that a segment has while it is free.
pub(crate) fn free_file(shard: ShardId, number: u64) -> String {
    format!("{}/{PREFIX}{number:016}", shard_dir(shard))
}

/// Whether a file name, without its directory, is that of a free segment.
pub(crate) fn is_free(name: &str) -> bool {
    number_behind(PREFIX, name).is_some()
}

/// The free segments of a shard.
pub(crate) struct Free {
    pub(crate) is_wanted: bool,
    /// The first segment of this run. Earlier ones are cut to their used length.
    first: u64,
    pub(crate) kept: Vec<String>,
    pub(crate) snapshot: Option<OldSnapshot>,
    /// To be removed before any segment is made.
    pub(crate) surplus: Vec<String>,
}

impl Free {
    pub(crate) fn new(first: u64, surplus: Vec<String>) -> Free {
        Free { is_wanted: false, first, kept: Vec::new(), snapshot: None, surplus }
    }

    /// Whether this segment is to be kept instead of removed.
    pub(crate) fn takes(&self, number: u64) -> bool {
        self.is_wanted && number >= self.first && self.kept.len() < FREE_MAX
    }

    /// The same for a snapshot.
    pub(crate) fn takes_snapshot(&self, old: &OldSnapshot) -> bool {
        self.is_wanted && self.snapshot.is_none() && old.chunks >= REUSED_CHUNKS_MIN
    }

    /// Room is short: all go, and none is kept until that is asked for again.
    pub(crate) fn give_up(&mut self) {
        self.is_wanted = false;
        self.surplus.append(&mut self.kept);
        self.surplus.extend(self.snapshot.take().map(|old| old.file));
    }
}
