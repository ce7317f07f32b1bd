//! The files in the directory that is the backup of several shards.

use std::fs::File;
use std::path::{Path, PathBuf};

use palisade_datadir::directory::{DirectoryError, failed};
use palisade_types::ShardId;
use palisade_wal::{BackupError, BackupHeader, BackupReader};

use crate::take::pull_from;

pub(crate) fn file_of(dir: &Path, shard: ShardId) -> PathBuf {
    dir.join(format!("shard-{shard}.backup"))
}

/// The shard whose file has this name.
pub(crate) fn shard_named(name: &str) -> Option<ShardId> {
    let digits = name.strip_prefix("shard-")?.strip_suffix(".backup")?;
    digits.parse().ok().filter(|number: &u32| number.to_string() == digits).map(ShardId)
}

pub(crate) fn names(dir: &Path) -> Result<Vec<String>, DirectoryError> {
    let name = |entry: std::fs::DirEntry| entry.file_name().to_string_lossy().into_owned();
    let names = std::fs::read_dir(dir).and_then(|all| all.map(|entry| entry.map(name)).collect());
    names.map_err(failed(dir, "read the directory"))
}

/// The shards that have a file there, rising.
pub(crate) fn shards_in(dir: &Path) -> Result<Vec<ShardId>, DirectoryError> {
    let mut shards: Vec<ShardId> = names(dir)?.iter().filter_map(|name| shard_named(name)).collect();
    shards.sort();
    Ok(shards)
}

/// Reads no more than the header.
pub(crate) fn header_of(file: &Path) -> Result<BackupHeader, BackupError> {
    let mut pull = pull_from(File::open(file).map_err(|e| BackupError::Unreadable(e.to_string()))?);
    Ok(BackupReader::begin(&mut pull)?.header().clone())
}
