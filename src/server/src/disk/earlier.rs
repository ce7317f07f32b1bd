//! Writes that outlive their process. A killed process does not wait for what its ring has passed to the device, so the
//! next start could read a mark whose batch is still on its way.
//!
//! Such a write keeps its file open, and with it the file's lock. The writer therefore locks each file, and a start waits
//! for the locks.

use std::fs::{File, TryLockError};
use std::path::Path;
use std::time::Duration;

use palisade_os::clock;
use palisade_types::ShardId;
use palisade_wal::shard_dir;

/// Another program may hold a lock too, so the wait has an end.
const PATIENCE: Duration = Duration::from_secs(30);
const PAUSE: Duration = Duration::from_millis(2);

/// Without the lock, the worst outcome is a tail in doubt, so a failure is ignored.
pub(super) fn announce_writes(file: &File) {
    let _ = file.try_lock_shared();
}

/// Waits until no earlier process writes to a shard's log. Recovery reports the files that cannot be opened.
pub(crate) fn await_earlier_writes(dir: &Path, shard: ShardId) {
    let until = clock::now() + PATIENCE;
    for entry in std::fs::read_dir(dir.join(shard_dir(shard))).into_iter().flatten().flatten() {
        let path = entry.path();
        if !super::is_segment(&path.to_string_lossy()) {
            continue;
        }
        let Ok(file) = File::open(&path) else { continue };
        while matches!(file.try_lock(), Err(TryLockError::WouldBlock)) {
            if clock::now() >= until {
                return tracing::warn!(file = %path.display(), "a log file is still locked; starting anyway");
            }
            std::thread::sleep(PAUSE);
        }
    }
}
