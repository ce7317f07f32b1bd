//! The file that marks a shard's directory as an old copy, once a peer has recognized it as one.

use std::io::{ErrorKind, Write};
use std::path::{Path, PathBuf};

use palisade_types::{Diagnostic, Explain};

use crate::directory::{DirectoryError, create_private, failed, remove, sync_dir};

const FILE: &str = "REFUSED";

/// Marks the directory durably, unless it is marked. The name alone counts, so that a full disk can still be marked.
///
/// # Errors
/// When the system refuses.
pub fn record(dir: &Path, why: &str) -> Result<(), DirectoryError> {
    mark(dir, FILE, why)
}

pub(crate) fn mark(dir: &Path, name: &str, why: &str) -> Result<(), DirectoryError> {
    let path = dir.join(name);
    if !path.exists() {
        let mut file = create_private(&path).map_err(failed(&path, "create"))?;
        let _ = writeln!(file, "{why}");
        let _ = file.sync_all();
    }
    sync_dir(dir)
}

/// Why the directory must not be used, if it is marked.
///
/// # Errors
/// When it is unknown whether the file exists.
pub fn verdict(dir: &Path) -> Result<Option<Diagnostic>, DirectoryError> {
    Ok(find_mark(dir, FILE)?.map(|path| {
        format!("at an earlier start, a peer refused this directory as an old copy (see {})", path.display())
            .hint(
                "put the original back, or replace the node, using a new node ID. Only if this is the \
                 original, run `palisade log vouch` on the node's data directory",
            )
    }))
}

pub(crate) fn find_mark(dir: &Path, name: &str) -> Result<Option<PathBuf>, DirectoryError> {
    let path = dir.join(name);
    match path.symlink_metadata() {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) => Err(failed(&path, "stat")(error)),
        Ok(_) => Ok(Some(path)),
    }
}

/// Removes the mark. Returns whether there was one.
///
/// # Errors
/// When the system refuses.
pub fn lift(dir: &Path) -> Result<bool, DirectoryError> {
    verdict(dir)?.map_or(Ok(false), |_| remove(dir, FILE).map(|()| true))
}
