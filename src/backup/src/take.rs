//! `palisade backup`: everything a running cluster has acknowledged, in one file; or with `--offline` everything
//! a stopped node has on its disk, and what may be missing from it.

mod draft;
mod earlier;
mod running;
mod shards;
mod staging;
mod stopped;

use std::path::{Path, PathBuf};

use palisade_client::{CallError, Client};
use palisade_datadir::directory::{self, DirectoryError};
use palisade_datadir::shards::{ShardDir, shard_dirs};
use palisade_types::{Diagnostic, LogIndex, NodeId, explain};
use palisade_wal::{BackupError, BackupHeader, Note};

use draft::{Draft, Overwrite, Target};
use earlier::Extent;
use running::{Attempts, Shards};
use stopped::{Stopped, check_marks, is_damage};

pub use earlier::SetAside;
pub use shards::{ShardsError, TakenShards};

/// Why there is no backup.
#[derive(Debug, thiserror::Error)]
pub enum TakeError {
    /// The directory.
    #[error(transparent)]
    Directory(#[from] DirectoryError),
    /// There is such a file.
    Exists(PathBuf),
    /// Another backup is being written to it.
    Busy(PathBuf),
    /// The node has nothing.
    Empty(PathBuf),
    /// The directory is marked as an old copy, or as one of a cluster that a restore has replaced.
    Outdated(Diagnostic),
    /// The running cluster does not answer, or refuses.
    #[error(transparent)]
    Call(#[from] CallError),
    /// No copy was whole before the cluster had moved on.
    Outrun(u32),
    /// The same, where what has come of it is gone into a pipe or a device.
    CutShort,
    /// The leaders of the shards never held their writes at the same time.
    Apart,
    /// Nobody reads a backup on a screen.
    Terminal,
    /// One file, or a stream, cannot hold several shards.
    Shards(u32),
    /// What was written is not what was meant.
    Unverified {
        /// The file.
        path: PathBuf,
        /// How that shows.
        error: BackupError,
    },
}

explain!(TakeError {
    Self::Directory(error) => error,
    Self::Exists(path) => format!("{} already exists", path.display())
        .hint("choose another name, or use --force to overwrite it"),
    Self::Busy(path) => format!("another `palisade backup` is already writing {}", path.display()),
    Self::Empty(path) => format!("cannot back up {}: the node's log is empty", path.display()),
    Self::Outdated(why) => why.hint("to back up this directory anyway, add --salvage"),
    Self::Call(error) => error,
    Self::Outrun(attempts) =>
        format!("the backup failed {attempts} times, because the nodes compacted their logs before the download \
         finished")
        .hint("the network may be too slow, so run `palisade backup` on or near a node"),
    Self::CutShort =>
        "the nodes compacted their logs before the download finished, so the output is incomplete and is \
         not a valid backup"
        .hint("run the backup again, or write it to a file, which allows automatic retries"),
    Self::Apart =>
        "cannot back up all shards at the same moment, because their leaders did not all answer within a second"
        .hint("run `palisade backup` on or near a node. If that fails too, add --salvage to save the shards of one \
         node at different moments"),
    Self::Terminal => "cannot write a backup to a terminal".hint("give a file name, or redirect stdout"),
    Self::Shards(shards) =>
        format!("the cluster has {shards} shards, so its backup is a directory with one file for each shard")
        .hint("give the path of a new directory"),
    Self::Unverified { path, error } =>
        error.context(format!("the new backup {} failed verification and was removed", path.display())),
});

/// A backup that was taken.
#[derive(Debug)]
pub struct Taken {
    /// What it is of.
    pub header: BackupHeader,
    /// The node it was taken from; of a running cluster, the one that said what belongs to it.
    pub node: NodeId,
    /// The first index that was not known to be committed, and the term of its block, for each block of that
    /// kind.
    pub unsure: Vec<(LogIndex, LogIndex, u64)>,
    /// How many bytes it has.
    pub bytes: u64,
    /// They went to stdout, so that nothing else belongs there.
    pub to_stdout: bool,
    /// What was noticed in the directory.
    pub notes: Vec<Note>,
}

/// How to back up a stopped node.
#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
pub struct OfflineOptions {
    /// Replace an existing backup. One that has other data than the new backup is renamed: see [`SetAside`].
    pub force: bool,
    /// If the node is damaged, back up everything before the damage instead of failing. Also accept a directory that is
    /// marked as outdated.
    pub salvage: bool,
}

/// Backs up everything that a running cluster has acknowledged before this call.
///
/// `path` becomes a file if the cluster has one shard, and otherwise a directory. A pipe, a device or `-` for stdout
/// gets all shards in one stream. All shards show the same moment. `force` is as in [`OfflineOptions`].
///
/// # Errors
/// [`ShardsError`]; then an earlier backup is intact.
pub async fn back_up_cluster(client: &Client, path: &Path, force: bool) -> Result<TakenShards, ShardsError> {
    all_running(client, Shards::All, path, force).await
}

/// Like [`back_up_cluster`], but saves what the connected node has applied, and needs no leader. Nodes that have lost
/// their files cannot elect one, and have the last copy in memory. The backup can lack acknowledged changes.
///
/// # Errors
/// As [`back_up_cluster`].
pub async fn salvage_running(client: &Client, path: &Path, force: bool) -> Result<TakenShards, ShardsError> {
    all_running(client, Shards::Salvaged, path, force).await
}

async fn all_running(
    client: &Client,
    which: Shards,
    path: &Path,
    force: bool,
) -> Result<TakenShards, ShardsError> {
    let (target, shards) = (Target::of(path), client.shards().await.map_err(TakeError::from)?);
    if shards > 1 && matches!(target, Target::File(_)) {
        return shards::into_directory(client, which, path, force).await;
    }
    let (all, extents) = from_cluster(client, which, path, force).await?;
    shards::of_one_cluster(&extents, path).map(|()| all)
}

/// Like [`back_up_cluster`], for the directory of a stopped node. Nothing in that directory is changed.
///
/// # Errors
/// As [`back_up_cluster`].
pub fn back_up_node(dir: &Path, path: &Path, options: OfflineOptions) -> Result<TakenShards, ShardsError> {
    from_directory(dir, path, options).map_err(|error| match error {
        ShardsError::Take(TakeError::Directory(DirectoryError::Recover { dir, error }))
            if is_damage(&dir, &error) =>
        {
            ShardsError::Damaged { dir, error, can_salvage: !options.salvage }
        }
        error => error,
    })
}

fn from_directory(dir: &Path, path: &Path, options: OfflineOptions) -> Result<TakenShards, ShardsError> {
    let has_shards = directory::peek_identity(dir).is_ok_and(|node| node.shards > 1);
    let target = Target::of(path);
    if has_shards && matches!(target, Target::File(_)) {
        return shards::merge(dir, path, options);
    }
    target.check(options.force)?;
    let _lock = directory::lock(dir)?;
    let shards = shard_dirs(dir)?;
    let count = shards[0].identity.shards;
    if shards.len() < count as usize {
        return Err(ShardsError::Partial { dir: dir.to_owned(), has: shards.len(), shards: count });
    }
    Ok(from_node(dir, &shards, path, options)?)
}

/// Writes one shard into a file, or any number into a stream.
async fn from_cluster(
    client: &Client,
    shards: Shards,
    path: &Path,
    force: bool,
) -> Result<(TakenShards, Vec<Extent>), TakeError> {
    let target = Target::of(path);
    target.check(force)?;
    let (mut draft, mut attempts) = (Draft::begin(&target)?, Attempts::new(shards));
    'attempt: loop {
        let (mut all, mut extents) = (TakenShards::default(), Vec::new());
        let (identity, backups) = attempts.next(client).await?;
        for backup in backups {
            let written = running::write(client, backup, identity, &mut draft).await;
            if written.as_ref().is_err_and(running::is_outrun) {
                draft.start_over()?;
                continue 'attempt;
            }
            let (taken, extent) = written?;
            all.files.push((path.to_owned(), taken));
            extents.push(extent);
        }
        all.set_aside = draft.finish(&extents, Overwrite::asked(force))?;
        return Ok((all, extents));
    }
}

/// The same from a stopped node. The caller has locked `node`, the directory of the whole node.
fn from_node(
    node: &Path,
    shards: &[ShardDir],
    path: &Path,
    options: OfflineOptions,
) -> Result<TakenShards, TakeError> {
    let target = Target::of(path);
    let mut all =
        TakenShards { warnings: check_marks(node, shards, options.salvage)?, ..TakenShards::default() };
    let (mut draft, mut extents) = (Draft::begin(&target)?, Vec::new());
    for of in shards {
        let _shard = (of.dir != node).then(|| directory::lock(&of.dir)).transpose()?;
        let stopped = Stopped::read(of, options.salvage)?;
        all.files.push((path.to_owned(), stopped.write(node, &mut draft)?));
        all.warnings.extend(stopped.warnings);
        extents.push(stopped.extent);
    }
    all.set_aside = draft.finish(&extents, Overwrite::asked(options.force))?;
    Ok(all)
}
