//! Segments that the log has let go, kept under another name to become spares. A new file costs as many bytes of zeros as
//! the log will write to it; one that was a segment before costs a page.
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
/// How many are kept. By default a snapshot lets two or three segments go.
pub(crate) const FREE_MAX: usize = 4;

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
    /// To be removed before any segment is made.
    pub(crate) surplus: Vec<String>,
}

impl Free {
    pub(crate) fn new(first: u64, surplus: Vec<String>) -> Free {
        Free { is_wanted: false, first, kept: Vec::new(), surplus }
    }

    /// Whether this segment is to be kept instead of removed.
    pub(crate) fn takes(&self, number: u64) -> bool {
        self.is_wanted && number >= self.first && self.kept.len() < FREE_MAX
    }

    /// Room is short: all go, and none is kept until that is asked for again.
    pub(crate) fn give_up(&mut self) {
        self.is_wanted = false;
        self.surplus.append(&mut self.kept);
    }
}
