//! The backup of several shards. They need no common moment, because a restore ends all sessions.

use std::path::{Path, PathBuf};

use palisade_client::Client;
use palisade_datadir::directory::{self, DirectoryError};
use palisade_datadir::shards::{ShardDir, shard_dirs};
use palisade_types::ShardId;
use palisade_types::shards::all_shards;
use palisade_wal::{BackupHeader, Identity};

use super::staging::Staging;
use super::{Stopped, TakeError, Taken, Target, take_running};
use crate::files::{file_of, header_of, shards_in};

/// Why there is no backup of several shards.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ShardsError {
    /// As for one.
    #[error(transparent)]
    Take(#[from] TakeError),
    /// The directory is in use for something else.
    #[error("cannot write the backup to {}: the directory contains `{entry}`, which is not part of a \
        backup; hint: choose a new directory", dir.display())]
    Foreign {
        dir: PathBuf,
        /// One of the things.
        entry: String,
    },
    /// Files would be mixed.
    #[error(
        "{} is not a backup of this node's cluster, so it was not changed; hint: choose a new directory",
        .0.display()
    )]
    OtherCluster(PathBuf),
}

impl From<DirectoryError> for ShardsError {
    fn from(error: DirectoryError) -> ShardsError {
        ShardsError::Take(error.into())
    }
}

/// What was done for a backup of several shards.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct TakenShards {
    /// The files that were written.
    pub files: Vec<(PathBuf, Taken)>,
    /// Shards whose file was there, and has all that the node has.
    pub kept: Vec<ShardId>,
    /// Shards whose file was there and stays, although the node has more: only `force` replaces it.
    pub behind: Vec<ShardId>,
    /// Shards that have no file yet. Until other nodes have added them, it cannot be restored.
    pub missing: Vec<ShardId>,
}

/// Takes a backup of all shards of a running cluster, into a directory that is there whole or not at all.
///
/// # Errors
/// [`ShardsError`]; then nothing has changed.
pub async fn take_running_shards(
    client: &Client,
    backup: &Path,
    force: bool,
) -> Result<TakenShards, ShardsError> {
    let shards = client.shards().await.map_err(TakeError::from)?;
    let backup = directory_named(backup, shards)?;
    let (staging, mut taken) = (Staging::begin(&backup, force)?, TakenShards::default());
    for shard in all_shards(shards) {
        let one = take_running(&client.shard(shard), &file_of(&staging.dir, shard), false).await?;
        // A client follows a cluster that was replaced meanwhile.
        if taken.files.first().is_some_and(|(_, first)| first.header.cluster != one.header.cluster) {
            return Err(ShardsError::OtherCluster(file_of(&backup, shard)));
        }
        taken.files.push((file_of(&backup, shard), one));
    }
    staging.publish().map(|()| taken)
}

/// Takes a backup of the shards that a stopped node has. If the directory is a backup of the same cluster already, the
/// missing files are added. With `force` those are replaced too of which this node has more, so that after all nodes
/// each file has the highest term and index.
///
/// # Errors
/// [`ShardsError`]; then a new directory is not there, and each file of an earlier one is whole.
pub fn take_offline_shards(dir: &Path, backup: &Path, force: bool) -> Result<TakenShards, ShardsError> {
    let _node = directory::lock(dir)?;
    let (identity, shards) = (directory::peek_identity(dir)?, shard_dirs(dir)?);
    let backup = directory_named(backup, identity.shards)?;
    // Also with `force`, which is how one merges: it must not cost a backup that a slip of the name has met.
    let earlier = headers_in(&backup, &identity)?;
    let staging = earlier.is_empty().then(|| Staging::begin(&backup, force)).transpose()?;
    let into = staging.as_ref().map_or(&backup, |staging| &staging.dir);
    let mut taken = TakenShards::default();
    for of @ ShardDir { shard, .. } in &shards {
        let _shard = (of.dir != dir).then(|| directory::lock(&of.dir)).transpose()?;
        let stopped = match Stopped::read(of) {
            // It has only just been added.
            Err(TakeError::Empty(_)) => continue,
            read => read?,
        };
        // As an election compares two logs.
        let reach = |header: &BackupHeader| (header.end.term, header.end.index);
        match earlier.iter().find(|header| header.shard == *shard) {
            Some(there) if reach(there) >= reach(&stopped.header) => taken.kept.push(*shard),
            Some(_) if !force => taken.behind.push(*shard),
            _ => {
                let one = stopped.write(dir, &Target::File(file_of(into, *shard)), force)?;
                taken.files.push((file_of(&backup, *shard), one));
            }
        }
    }
    let there = shards_in(into)?;
    if there.is_empty() {
        return Err(TakeError::Empty(dir.to_owned()).into());
    }
    taken.missing = all_shards(identity.shards).filter(|shard| !there.contains(shard)).collect();
    staging.map_or(Ok(()), Staging::publish).map(|()| taken)
}

/// The headers of the files that are there, all of which must be of this node's cluster.
fn headers_in(backup: &Path, node: &Identity) -> Result<Vec<BackupHeader>, ShardsError> {
    let header = |shard| {
        let file = file_of(backup, shard);
        let header = header_of(&file).ok().filter(|it| (it.cluster, it.shard) == (node.cluster, shard));
        header.ok_or(ShardsError::OtherCluster(file))
    };
    if backup.is_dir() { shards_in(backup)?.into_iter().map(header).collect() } else { Ok(Vec::new()) }
}

/// The directory that a name on the command line means, in a spelling to which `.tmp` can be added.
fn directory_named(name: &Path, shards: u32) -> Result<PathBuf, TakeError> {
    match Target::of(&name.components().collect::<PathBuf>()) {
        Target::File(path) if path.file_name().is_some() => Ok(path),
        Target::File(path) => Ok(path.canonicalize().map_err(directory::failed(name, "resolve"))?),
        _ => Err(TakeError::Shards(shards)),
    }
}
