//! How many bytes of backups this process has written and read, for whoever shows progress.

use std::sync::atomic::{AtomicU64, Ordering};

/// A count of bytes.
pub struct Tally(AtomicU64);

/// Into backups.
pub static WRITTEN: Tally = Tally(AtomicU64::new(0));
/// Out of backups, also to check one that was just written.
pub static READ: Tally = Tally(AtomicU64::new(0));

impl Tally {
    pub(crate) fn add(&self, bytes: usize) {
        self.0.fetch_add(bytes as u64, Ordering::Relaxed);
    }

    /// So far.
    pub fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}
