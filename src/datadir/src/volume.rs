//! The directory of a node that forms itself: whether it has taken part in a cluster, and whether a replacement
//! is under way.

use std::path::Path;

use palisade_types::ClusterId;
use palisade_wal::{IDENTITY_FILE, Identity, hard_state_file, initial_hard_state};

use crate::directory::{self, DirectoryError, remove};
use crate::format::{FormatError, refuse_log, refuse_used};
use crate::shards::{ShardDir, shard_dirs};

/// Exists from before the first step of a replacement until the new member votes. It holds the cluster's id.
pub(crate) const REPLACING_FILE: &str = "REPLACING";

/// What a directory holds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Volume {
    /// It is missing or empty, or its format was interrupted.
    Empty,
    /// It has no vote and no log. It is of a founder that has not met all others, or of a replacement that has
    /// never been started.
    Unused(Identity),
    /// It may have taken part, and is never formatted again.
    Used,
}

/// Tells what a directory holds.
///
/// # Errors
/// When it is in use or unreadable, or holds other things and no identity.
pub fn examine(dir: &Path) -> Result<Volume, FormatError> {
    if dir.join(IDENTITY_FILE).exists() {
        let _lock = directory::lock(dir)?;
        return Ok(unused(dir)?.map_or(Volume::Used, Volume::Unused));
    }
    if dir.exists() {
        if let Some(entry) = crate::swap::trace(&directory::entries(dir)?) {
            return Err(DirectoryError::Foreign { dir: dir.to_owned(), entry }.into());
        }
        refuse_used(dir)?;
    }
    Ok(Volume::Empty)
}

/// A node is used once any of its shards is, or if one is missing that no replacement is about to make. The
/// caller holds the lock.
fn unused(dir: &Path) -> Result<Option<Identity>, DirectoryError> {
    if refuse_log(dir).is_err() {
        return Ok(None);
    }
    let (identity, shards) = (directory::identity(dir)?, shard_dirs(dir)?);
    for shard in &shards {
        if !is_unused(shard, is_replacing(dir))? {
            return Ok(None);
        }
    }
    Ok((shards.len() == identity.shards as usize || is_replacing(dir)).then_some(identity))
}

fn is_unused(
    ShardDir { shard, dir, identity }: &ShardDir,
    is_replacing: bool,
) -> Result<bool, DirectoryError> {
    if refuse_log(dir).is_err() {
        return Ok(false);
    }
    let boot = directory::boot(dir, identity)?;
    let is_new = match identity.is_founder() {
        true => boot.value().members.is_empty(),
        false => boot.value().starts.number == 0 && is_replacing,
    };
    let votes = std::fs::read(dir.join(hard_state_file(*shard)));
    Ok(is_new && votes.is_ok_and(|bytes| bytes == initial_hard_state(identity, *shard)))
}

/// Makes a [`Volume::Unused`] empty in one step. What remains looks like an interrupted format.
///
/// # Errors
/// [`FormatError::AlreadyFormatted`] for a directory that may have taken part; when the system refuses.
pub fn discard(dir: &Path) -> Result<(), FormatError> {
    let _lock = directory::lock(dir)?;
    if unused(dir)?.is_none() {
        return Err(FormatError::AlreadyFormatted(dir.display().to_string()));
    }
    Ok(remove(dir, IDENTITY_FILE)?)
}

/// Records durably that this directory is to replace a member of a cluster.
///
/// # Errors
/// When the directory is in use, or the system refuses.
pub fn begin_replacing(dir: &Path, cluster: ClusterId) -> Result<(), DirectoryError> {
    directory::create_dir_private(dir)?;
    let _lock = directory::lock_new(dir)?;
    directory::write_new(dir, REPLACING_FILE, format!("{cluster}\n").as_bytes())
}

/// Whether a replacement has begun and not ended.
pub fn is_replacing(dir: &Path) -> bool {
    dir.join(REPLACING_FILE).exists()
}

/// Whether a replacement has begun in this cluster.
pub fn is_replacing_in(dir: &Path, cluster: ClusterId) -> bool {
    std::fs::read_to_string(dir.join(REPLACING_FILE)).is_ok_and(|id| id.trim() == cluster.to_string())
}

/// Records that the new member votes.
///
/// # Errors
/// When the system refuses.
pub fn end_replacing(dir: &Path) -> Result<(), DirectoryError> {
    remove(dir, REPLACING_FILE)
}
