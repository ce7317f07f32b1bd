//! The file that marks a node whose cluster was replaced by a restore, and the operator's decision to use it anyway.

use std::path::Path;

use palisade_types::{ClusterIdentity, Diagnostic, Explain};

use crate::directory::{DirectoryError, failed, sync_dir};
use crate::refused::{find_mark, mark};

/// Contains the cluster ID of the successor, and the reason.
const FILE: &str = "SUPERSEDED";
/// The same file after an operator has lifted the verdict.
const LIFTED_FILE: &str = "REINSTATED";

/// The next step for a node that is marked.
pub const HINT: &str = "if the restored cluster has taken over, keep this node stopped, and empty its \
    directory before you use the host again. If the restore was only a drill or a mistake, stop the \
    restored cluster, run `palisade log reinstate` on this node's data directory, and start the node";

/// Marks the directory of a node durably.
///
/// # Errors
/// When the system refuses.
pub fn record(dir: &Path, successor: ClusterIdentity, why: &str) -> Result<(), DirectoryError> {
    mark(dir, FILE, &format!("{successor}\n{why}"))
}

/// Why the node must not start, if it is marked.
///
/// # Errors
/// When it is unknown whether the file exists.
pub fn verdict(dir: &Path) -> Result<Option<Diagnostic>, DirectoryError> {
    Ok(find_mark(dir, FILE)?.map(|path| {
        format!(
            "at an earlier start, this node found that a restore has replaced its cluster (see {})",
            path.display()
        )
        .hint(HINT)
    }))
}

/// Lifts the verdict, also for later meetings with the same successor. Returns whether there was one.
///
/// # Errors
/// When the system refuses.
pub fn lift(dir: &Path) -> Result<bool, DirectoryError> {
    let Some(path) = find_mark(dir, FILE)? else { return Ok(false) };
    std::fs::rename(&path, dir.join(LIFTED_FILE)).map_err(failed(&path, "rename"))?;
    sync_dir(dir).map(|()| true)
}

/// The cluster ID of the successor that an operator has told this node to ignore, as text.
pub fn ignored_successor(dir: &Path) -> Option<String> {
    Some(std::fs::read_to_string(dir.join(LIFTED_FILE)).ok()?.lines().next()?.to_owned())
}
