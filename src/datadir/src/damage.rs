//! The record that a disk has returned damaged data. It outlasts the process and the repair, so that monitoring sees it.

use std::path::Path;
use std::time::UNIX_EPOCH;

use crate::directory::write_new;

/// What was found last, as text. The file's modification time says when.
pub const FILE: &str = "DAMAGED";

/// Replaces the record. A failure is only logged, because the repair must go on without it.
pub fn record(dir: &Path, what: &str) {
    if let Err(error) = write_new(dir, FILE, format!("{what}\n").as_bytes()) {
        tracing::warn!(%error, "cannot record the disk damage, so the damage alert may clear at the next \
            start");
    }
}

/// When damage was last found, in seconds since 1970.
pub fn last_found(dir: &Path) -> Option<u64> {
    let modified = std::fs::metadata(dir.join(FILE)).and_then(|file| file.modified()).ok()?;
    Some(modified.duration_since(UNIX_EPOCH).ok()?.as_secs())
}
