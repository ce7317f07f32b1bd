//! `palisade backup`: everything a running cluster has acknowledged, in one file; or with `--offline` everything
//! a stopped node has on its disk, and what may be missing from it.

mod draft;
mod encoder;
mod running;
mod shards;
mod staging;

use std::io::{BufReader, Read};
use std::path::{Path, PathBuf};

use palisade_client::CallError;
use palisade_datadir::config::inherit::Inherited;
use palisade_datadir::directory::{self, DirectoryError, DirectorySource};
use palisade_datadir::shards::ShardDir;
use palisade_os::clock;
use palisade_types::{Block, LogIndex, NodeId, ShardId};
use palisade_wal::{BackupError, BackupHeader, Note, Recovered, read_snapshot, recover_shard};

use draft::{Draft, Target};
use encoder::Encoder;

pub use running::take_running;
pub use shards::{ShardsError, TakenShards, take_offline_shards, take_running_shards};

/// Why there is no backup.
#[derive(Debug, thiserror::Error)]
pub enum TakeError {
    /// The directory.
    #[error(transparent)]
    Directory(#[from] DirectoryError),
    /// There is such a file.
    #[error("{} already exists; hint: choose another name, or use --force to overwrite it", .0.display())]
    Exists(PathBuf),
    /// Another backup is being written to it.
    #[error("another `palisade backup` is already writing {}", .0.display())]
    Busy(PathBuf),
    /// The node has nothing.
    #[error("cannot back up {}: the node's log is empty", .0.display())]
    Empty(PathBuf),
    /// The running cluster does not answer, or refuses.
    #[error(transparent)]
    Call(#[from] CallError),
    /// No copy was whole before the cluster had moved on.
    #[error(
        "the backup failed {0} times, because the nodes compacted their logs before the download finished; \
         hint: the network may be too slow, so run `palisade backup` on or near a node"
    )]
    Outrun(u32),
    /// The same, where what has come of it is gone into a pipe or a device.
    #[error(
        "the nodes compacted their logs before the download finished, so the output is incomplete and is \
         not a valid backup; hint: run the backup again, or write it to a file, which allows automatic \
         retries"
    )]
    CutShort,
    /// Nobody reads a backup on a screen.
    #[error("cannot write a backup to a terminal; hint: give a file name, or redirect stdout")]
    Terminal,
    /// One file, or a stream, cannot hold several shards.
    #[error(
        "the cluster has {0} shards, so its backup is a directory with one file for each shard; hint: give \
         the path of a new directory"
    )]
    Shards(u32),
    /// What was written is not what was meant.
    #[error("the new backup {} failed verification and was removed: {error}", path.display())]
    Unverified {
        /// The file.
        path: PathBuf,
        /// How that shows.
        error: BackupError,
    },
}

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

/// Takes a backup of the directory of a node that does not run. Changes nothing in it. When this returns,
/// the file is durable and was read again. A pipe or a device gets the bytes, as does stdout under the name `-`.
///
/// # Errors
/// [`TakeError`]; then there is no new file.
pub fn take_offline(dir: &Path, file: &Path, force: bool) -> Result<Taken, TakeError> {
    let target = Target::of(file);
    target.check(force)?;
    let _lock = directory::lock(dir)?;
    let identity = directory::peek_identity(dir)?;
    if identity.shards != 1 {
        return Err(TakeError::Shards(identity.shards));
    }
    Stopped::read(&ShardDir { shard: ShardId(0), dir: dir.to_owned(), identity })?.write(dir, &target, force)
}

/// What a shard of a stopped node has. The caller has locked its directory.
struct Stopped<'a> {
    of: &'a ShardDir,
    recovered: Recovered,
    header: BackupHeader,
}

impl Stopped<'_> {
    fn read(of: &ShardDir) -> Result<Stopped<'_>, TakeError> {
        let ShardDir { shard, dir, identity } = of;
        let recovered = recover_shard(&DirectorySource::new(dir), identity, *shard)
            .map_err(|error| DirectoryError::Recover { dir: dir.clone(), error })?;
        let blocks = behind_snapshot(&recovered);
        let Some(end) = blocks.last().map(Block::edge).or(recovered.snapshot.map(|id| id.edge())) else {
            return Err(TakeError::Empty(dir.clone()));
        };
        let header = BackupHeader {
            cluster: identity.cluster,
            name: identity.cluster_name.clone(),
            shards: identity.shards,
            shard: *shard,
            limits: identity.limits,
            end,
            committed: recovered.hard_state.commit.min(end.index),
            taken_ms: clock::wall_ms(),
            snapshot: recovered.snapshot,
            blocks: blocks.len() as u64,
        };
        Ok(Stopped { of, recovered, header })
    }

    /// `node` is the directory of the whole node. A configuration that cannot be read there must not cost the backup.
    fn write(self, node: &Path, target: &Target, force: bool) -> Result<Taken, TakeError> {
        let Stopped { of: ShardDir { shard, dir, identity }, recovered, header } = self;
        let blocks = behind_snapshot(&recovered);
        let mut draft = Draft::begin(target)?;
        let settings = Inherited::read(node).ok().map(|settings| settings.text());
        write(&mut draft, &header, blocks, settings.as_deref(), |each| match recovered.snapshot {
            Some(id) => read_snapshot(&DirectorySource::new(dir), identity, *shard, id, each)
                .map_err(|error| DirectoryError::Recover { dir: dir.clone(), error }),
            None => Ok(()),
        })?;
        let bytes = draft.finish(&header, force)?;
        let unsure = blocks.iter().filter(|b| b.last() > header.committed);
        let unsure = unsure.map(|b| (b.first(), b.last(), b.term().0)).collect();
        let to_stdout = *target == Target::Stdout;
        Ok(Taken { header, node: identity.node, unsure, bytes, to_stdout, notes: recovered.notes })
    }
}

fn behind_snapshot(recovered: &Recovered) -> &[Block] {
    let end = recovered.snapshot.map_or(LogIndex(0), |id| id.last);
    let from = recovered.blocks.partition_point(|b| b.last() <= end);
    &recovered.blocks[from..]
}

fn write(
    draft: &mut Draft<'_>,
    header: &BackupHeader,
    blocks: &[Block],
    settings: Option<&str>,
    chunks: impl FnOnce(&mut dyn FnMut(&[u8])) -> Result<(), DirectoryError>,
) -> Result<(), TakeError> {
    let (mut writer, begin) = Encoder::begin(header);
    let mut done = draft.write(&begin);
    chunks(&mut |chunk: &[u8]| {
        let bytes = writer.chunk(chunk);
        if done.is_ok() {
            done = draft.write(&bytes);
        }
    })?;
    for block in blocks {
        done = done.and_then(|()| draft.write(&writer.block(block)));
    }
    done.and_then(|()| draft.write(&writer.finish(settings)))
}

/// Reads a file as [`palisade_wal::BackupReader`] wants it.
pub(crate) fn pull_from(file: impl Read) -> impl FnMut(&mut [u8]) -> Result<usize, String> {
    let mut file = BufReader::with_capacity(1 << 20, file);
    move |to| {
        let mut read = 0;
        while read < to.len() {
            match file.read(&mut to[read..]) {
                Ok(0) => break,
                Ok(n) => read += n,
                Err(e) if e.kind() == std::io::ErrorKind::Interrupted => {}
                Err(e) => return Err(e.to_string()),
            }
        }
        crate::tally::READ.add(read);
        Ok(read)
    }
}
