//! The backup of several shards in a directory.

use std::path::{Path, PathBuf};
use std::slice;

use palisade_client::Client;
use palisade_datadir::directory::{self, DirectoryError};
use palisade_datadir::shards::{ShardDir, shard_dirs};
use palisade_types::shards::all_shards;
use palisade_types::{Diagnostic, Explain, ShardId, explain};
use palisade_wal::{BackupError, RecoverError};

use super::earlier::{self, Extent, SetAside};
use super::running::{Attempts, Shards};
use super::staging::Staging;
use super::stopped::{check_marks, cluster_identity, is_damage};
use super::{Draft, OfflineOptions, Overwrite, Stopped, TakeError, Taken, Target, running};
use crate::files::{file_of, shards_in};

/// Why there is no backup of several shards.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ShardsError {
    /// As for one.
    #[error(transparent)]
    Take(#[from] TakeError),
    /// The directory is in use for something else.
    Foreign {
        dir: PathBuf,
        /// One of the things.
        entry: String,
    },
    /// Files would be mixed.
    OtherCluster(PathBuf),
    /// The node's files are damaged, or the node has not finished a repair.
    Damaged { dir: PathBuf, error: RecoverError, can_salvage: bool },
    /// The shards were read from different clusters.
    Replaced(PathBuf),
    /// A file of the backup that was to be completed cannot be used.
    Unusable { file: PathBuf, error: BackupError },
    /// A stream cannot be completed later by other nodes.
    Partial { dir: PathBuf, has: usize, shards: u32 },
}

explain!(ShardsError {
    Self::Take(error) => error,
    Self::Foreign { dir, entry } =>
        format!("cannot write the backup to {}: the directory contains `{entry}`, which is not part of a backup",
            dir.display())
        .hint("choose a new directory"),
    Self::OtherCluster(path) =>
        format!("{} is not a backup of this node's cluster, so it was not changed", path.display())
        .hint("choose a new directory"),
    Self::Damaged { dir, error, can_salvage } => error.context(dir.display()).hint_instead(match can_salvage {
        true => "back up an intact node. If there is none, add --salvage to save everything before the damage",
        false => "use another node or an earlier backup",
    }),
    Self::Replaced(path) =>
        format!("cannot complete the backup {}, because the cluster was replaced meanwhile", path.display())
        .hint("check that the endpoints belong to one cluster, and run the backup again"),
    Self::Unusable { file, error } =>
        error.map_message(|why| format!("cannot add to the backup, because {} is unusable ({why})", file.display()))
        .hint("copy the file again, or delete it and repeat this command for every stopped node"),
    Self::Partial { dir, has, shards } =>
        format!("cannot write a complete backup to a stream, because {} has only {has} of the {shards} shards",
            dir.display())
        .hint("write the backup to a directory, to which the other nodes can add their shards"),
});

impl From<DirectoryError> for ShardsError {
    fn from(error: DirectoryError) -> ShardsError {
        ShardsError::Take(error.into())
    }
}

/// What was done for a backup of any number of shards.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct TakenShards {
    /// The shards that were written, each with its file or stream.
    pub files: Vec<(PathBuf, Taken)>,
    /// Shards whose file was there, and has all that the node has.
    pub kept: Vec<ShardId>,
    /// Shards whose file was there and stays, although the node has more: only `force` replaces it.
    pub behind: Vec<ShardId>,
    /// Shards that have no file yet. Until other nodes have added them, it cannot be restored.
    pub missing: Vec<ShardId>,
    /// Whether the backup is a directory with a file for each shard.
    pub is_directory: bool,
    /// The earlier backup of the same name, if it was renamed.
    pub set_aside: Option<SetAside>,
    /// What the operator should know, such as why a stopped node lacks data.
    pub warnings: Vec<Diagnostic>,
}

/// Takes a backup of all shards of a running cluster, into a directory that is there whole or not at all.
pub(super) async fn into_directory(
    client: &Client,
    which: Shards,
    backup: &Path,
    force: bool,
) -> Result<TakenShards, ShardsError> {
    let shards = client.shards().await.map_err(TakeError::from)?;
    let backup = directory_named(backup, shards)?;
    let staging = Staging::begin(&backup, force)?;
    let mut attempts = Attempts::new(which);
    'attempt: loop {
        let (mut all, mut extents) =
            (TakenShards { is_directory: true, ..TakenShards::default() }, Vec::new());
        let (identity, parts) = attempts.next(client).await?;
        for part in parts {
            let shard = part.plan().shard;
            let target = Target::File(file_of(&staging.dir, shard));
            let mut draft = Draft::begin(&target)?;
            let written = running::write(client, part, identity, &mut draft).await;
            // All shards begin again, or they would show different moments.
            if written.as_ref().is_err_and(running::is_outrun) {
                continue 'attempt;
            }
            let (taken, extent) = written?;
            draft.finish(slice::from_ref(&extent), Overwrite::Always)?;
            all.files.push((file_of(&backup, shard), taken));
            extents.push(extent);
        }
        of_one_cluster(&extents, &backup)?;
        return staging.publish(&extents, &mut all).map(|()| all);
    }
}

/// A client follows a cluster that was replaced during the backup.
pub(super) fn of_one_cluster(shards: &[Extent], backup: &Path) -> Result<(), ShardsError> {
    let is_mixed =
        shards.windows(2).any(|pair| pair[0].differs_from(pair[1].header.cluster, pair[1].identity));
    if is_mixed { Err(ShardsError::Replaced(backup.to_owned())) } else { Ok(()) }
}

/// Takes a backup of the shards that a stopped node has. If the directory is a backup of the same cluster already, the
/// missing files are added. With `force` those are replaced too of which this node has more, so that after all nodes
/// each file has the highest term and index.
///
/// After an error a new directory is not there, and each file of an earlier one is whole.
pub(super) fn merge(dir: &Path, backup: &Path, options: OfflineOptions) -> Result<TakenShards, ShardsError> {
    let _node = directory::lock(dir)?;
    let (identity, shards) = (directory::peek_identity(dir)?, shard_dirs(dir)?);
    let backup = directory_named(backup, identity.shards)?;
    let warnings = check_marks(dir, &shards, options.salvage)?;
    // Also with `force`, which is how one merges: it must not cost a backup that a slip of the name has met.
    let earlier = extents_in(&backup, &shards[0])?;
    let staging = earlier.is_empty().then(|| Staging::begin(&backup, options.force)).transpose()?;
    let into = staging.as_ref().map_or(&backup, |staging| &staging.dir);
    let (mut all, mut extents) =
        (TakenShards { is_directory: true, warnings, ..TakenShards::default() }, Vec::new());
    let mut failure = TakeError::Empty(dir.to_owned());
    for of @ ShardDir { shard, .. } in &shards {
        let _shard = (of.dir != dir).then(|| directory::lock(&of.dir)).transpose()?;
        let stopped = match Stopped::read(of, options.salvage) {
            // It has only just been added.
            Err(TakeError::Empty(_)) => continue,
            // Another node may still have this shard.
            Err(TakeError::Directory(DirectoryError::Recover { dir, error }))
                if options.salvage && is_damage(&dir, &error) =>
            {
                all.warnings.push(
                    format!(
                        "{}: nothing of this shard can be salvaged ({})",
                        dir.display(),
                        error.explain().message()
                    )
                    .into(),
                );
                failure = DirectoryError::Recover { dir, error }.into();
                continue;
            }
            read => read?,
        };
        all.warnings.extend_from_slice(&stopped.warnings);
        match earlier.iter().find(|there| there.header.shard == *shard) {
            Some(there) if there.reach() >= stopped.extent.reach() => all.kept.push(*shard),
            Some(_) if !options.force => all.behind.push(*shard),
            there => {
                let target = Target::File(file_of(into, *shard));
                let mut draft = Draft::begin(&target)?;
                all.files.push((file_of(&backup, *shard), stopped.write(dir, &mut draft)?));
                draft.finish(
                    slice::from_ref(&stopped.extent),
                    there.map_or(Overwrite::Never, |_| Overwrite::Always),
                )?;
                extents.push(stopped.extent);
            }
        }
    }
    if all.files.is_empty() && all.kept.is_empty() && all.behind.is_empty() {
        return Err(failure.into());
    }
    let there = shards_in(into)?;
    all.missing = all_shards(identity.shards).filter(|shard| !there.contains(shard)).collect();
    staging.map_or(Ok(()), |staging| staging.publish(&extents, &mut all)).map(|()| all)
}

/// Reads the files that are there, all of which must be intact backups of this node's cluster.
fn extents_in(backup: &Path, node: &ShardDir) -> Result<Vec<Extent>, ShardsError> {
    let identity = cluster_identity(node);
    let extent = |shard| {
        let (file, mut found) = (file_of(backup, shard), Vec::new());
        let read = earlier::read(&file, &mut found);
        let is_other =
            |it: &Extent| it.header.shard != shard || it.differs_from(node.identity.cluster, identity);
        if found.iter().any(is_other) {
            return Err(ShardsError::OtherCluster(file));
        }
        read.map(|()| found.swap_remove(0)).map_err(|error| ShardsError::Unusable { file, error })
    };
    if backup.is_dir() { shards_in(backup)?.into_iter().map(extent).collect() } else { Ok(Vec::new()) }
}

/// The directory that a name on the command line means, in a spelling to which `.tmp` can be added.
fn directory_named(name: &Path, shards: u32) -> Result<PathBuf, TakeError> {
    match Target::of(&name.components().collect::<PathBuf>()) {
        Target::File(path) if path.file_name().is_some() => Ok(path),
        Target::File(path) => Ok(path.canonicalize().map_err(directory::failed(name, "resolve"))?),
        _ => Err(TakeError::Shards(shards)),
    }
}
