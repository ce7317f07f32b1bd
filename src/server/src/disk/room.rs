//! How much room a file system has for a node.

use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};

use rustix::fs::StatVfs;

/// What the log wanted when it last found no room, for those who look after the disk.
#[derive(Debug, Default)]
pub(super) struct Refused(AtomicU64);

/// Why a disk counts as full.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Shortage {
    /// Bytes that must be free before the log goes on.
    pub(crate) needed: u64,
    /// Bytes that are free, if the file system says so.
    pub(crate) free: Option<u64>,
}

impl Refused {
    /// A file of so many bytes found no room.
    pub(super) fn note(&self, bytes: u64) {
        self.0.store(needed(bytes), Ordering::Relaxed);
    }

    /// What is lacking at present.
    pub(super) fn shortage(&self, dir: &Path) -> Shortage {
        Shortage { needed: self.0.load(Ordering::Relaxed), free: free(dir) }
    }
}

/// Whether there is room for a file of so many bytes, as far as the file system says. To find out by allocating would take
/// from others what there is, if only for a moment.
pub(super) fn has_room(dir: &Path, bytes: u64) -> bool {
    free(dir).is_none_or(|free| free >= needed(bytes))
}

/// The same for a file that has its bytes already.
pub(super) fn has_room_beside(dir: &Path, bytes: u64) -> bool {
    free(dir).is_none_or(|free| free >= needed(bytes) - bytes)
}

/// The file, and half as much again for snapshots, which let the log go that has filled the disk.
pub(super) fn needed(bytes: u64) -> u64 {
    bytes + bytes / 2
}

/// The bytes that an ordinary process can still have, if the file system says so.
pub(crate) fn free(dir: &Path) -> Option<u64> {
    rustix::fs::statvfs(dir).ok().as_ref().and_then(available)
}

/// What an ordinary process can still have. Free blocks are more on many file systems: ext4 counts among them what it keeps
/// for root, and what it gives to nobody. Some file systems count nothing.
fn available(seen: &StatVfs) -> Option<u64> {
    (seen.f_blocks > 0).then(|| seen.f_bavail.saturating_mul(seen.f_frsize))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_kept_for_root_is_no_room() {
        let mut seen = rustix::fs::statvfs("/").unwrap();
        (seen.f_frsize, seen.f_blocks, seen.f_bfree, seen.f_bavail) = (4_096, 10_000, 5_000, 3);
        assert_eq!(available(&seen), Some(3 * 4_096));
        seen.f_blocks = 0;
        assert_eq!(available(&seen), None, "it counts nothing");
    }
}
