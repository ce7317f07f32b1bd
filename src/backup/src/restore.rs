//! `palisade restore`: the directory of one node of a new cluster, whose first state is made of a backup.

use std::fs::File;
use std::io;
use std::os::fd::AsFd;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use palisade_datadir::directory::{DirectoryError, create_private, failed, sync_dir};
use palisade_datadir::format::{self, Cluster, FormatError, FormatSpec, read_random};
use palisade_shard::{FirstState, RestoreError, first_state};
use palisade_types::Epoch;
use palisade_wal::{BackupReader, FirstFile, Identity, first_files};

use crate::take::pull_from;

/// Epochs of a second: no key of the old cluster is granted more often than this, ever since it began.
const EPOCHS_A_SECOND: u64 = 1 << 20;

/// How far ahead of this host's clock a restore may be dated, in seconds.
const AHEAD_MAX: u64 = 24 * 3_600;

/// Why a backup was not restored.
#[derive(Debug, thiserror::Error)]
pub enum MakeError {
    /// The file.
    #[error("{}: {error}", path.display())]
    File {
        path: PathBuf,
        /// What is wrong with it.
        error: RestoreError,
    },
    /// The time given lies before the backup.
    #[error(
        "--as-of {as_of} lies before the backup was taken, at {taken}: the old cluster may have granted later than \
         that; is this host's clock right?"
    )]
    Early {
        /// What was given, or the time it is.
        as_of: u64,
        /// When the backup was taken, in seconds.
        taken: u64,
    },
    /// The epochs would start higher than they need to, and every restore after it must start above them.
    #[error(
        "--as-of {as_of} lies more than a day ahead of this host's clock, at {now}: both are seconds since 1970"
    )]
    Late {
        /// What was given.
        as_of: u64,
        /// What time it is.
        now: u64,
    },
    /// The new directory.
    #[error(transparent)]
    Format(#[from] FormatError),
}

/// Makes the directory of a node of a new cluster. `spec` says which, as for [`format::format`]; its limits are
/// replaced by those of the backup. `as_of`, in seconds since 1970, and `epoch_floor` must be the same for
/// all nodes of the new cluster, and later, and higher, than any grant of the old one; `now` is what this host's
/// clock says, in the same seconds.
///
/// # Errors
/// [`MakeError`]; a directory that is not empty is never touched.
pub fn restore(
    file: &Path,
    dir: &Path,
    spec: &FormatSpec,
    as_of: u64,
    epoch_floor: Epoch,
    now: u64,
) -> Result<(Identity, FirstState), MakeError> {
    if spec.shards != 1 {
        return Err(FormatError::Spec("this backup restores exactly one shard".into()).into());
    }
    let bad = |error| MakeError::File { path: file.to_owned(), error };
    let floor = as_of.checked_mul(EPOCHS_A_SECOND).filter(|_| as_of <= now.saturating_add(AHEAD_MAX));
    let floor = floor.ok_or(MakeError::Late { as_of, now })?;
    let opened = open(file).map_err(failed(file, "open")).map_err(FormatError::from)?;
    let mut pull = pull_from(opened);
    let mut reader = BackupReader::begin(&mut pull).map_err(|e| bad(e.into()))?;
    let taken = reader.header().taken_ms / 1_000;
    if as_of < taken {
        return Err(MakeError::Early { as_of, taken });
    }
    let spec = FormatSpec { limits: reader.header().limits, ..spec.clone() };
    let first = first_state(&mut reader, Epoch(floor).max(epoch_floor), spec.cluster_id()).map_err(bad)?;
    let identity = format::make(dir, &spec, Cluster { id: first.cluster, founders: &[] }, |made| {
        let salts = [draw()?, draw()?];
        for part in first_files(&made.identity, made.shard, first.id, &first.chunks, salts) {
            write(&made.dir, part)?;
        }
        Ok(())
    })?;
    Ok((identity, first))
}

/// Does all that a restore would, and writes nothing.
///
/// # Errors
/// As [`restore`], for the file.
pub fn verify(file: &Path) -> Result<FirstState, MakeError> {
    let bad = |error| MakeError::File { path: file.to_owned(), error };
    let mut pull = pull_from(open(file).map_err(failed(file, "open")).map_err(FormatError::from)?);
    let mut reader = BackupReader::begin(&mut pull).map_err(|e| bad(e.into()))?;
    let cluster = reader.header().cluster;
    first_state(&mut reader, Epoch(0), cluster).map_err(bad)
}

/// The file of a name; `-` is stdin.
fn open(file: &Path) -> io::Result<File> {
    match file == Path::new("-") {
        true => Ok(io::stdin().as_fd().try_clone_to_owned()?.into()),
        false => File::open(file),
    }
}

fn draw() -> Result<u128, DirectoryError> {
    let mut bytes = [0; 16];
    read_random(&mut bytes)?;
    Ok(u128::from_le_bytes(bytes))
}

/// Makes a file durable under its name, whole or not at all.
fn write(dir: &Path, part: FirstFile<'_>) -> Result<(), DirectoryError> {
    let path = dir.join(&part.name);
    let beside = dir.join(format!("{}.tmp", part.name));
    let file = create_private(&beside).map_err(failed(&beside, "create"))?;
    for (offset, buffers) in part.parts {
        let mut at = offset;
        for buffer in buffers {
            file.write_all_at(&buffer, at).map_err(failed(&beside, "write"))?;
            at += buffer.len() as u64;
        }
    }
    file.sync_all().map_err(failed(&beside, "fsync"))?;
    std::fs::rename(&beside, &path).map_err(failed(&path, "rename"))?;
    sync_dir(path.parent().unwrap_or(dir))
}
