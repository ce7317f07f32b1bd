//! `palisade restore`: the directory of one node of a new cluster, whose first state is made of a backup.

use std::fs::File;
use std::io;
use std::os::fd::AsFd;
use std::path::{Path, PathBuf};
use std::time::Duration;

use palisade_datadir::directory::failed;
use palisade_datadir::first;
use palisade_datadir::format::{self, Cluster, FormatError, FormatSpec};
use palisade_shard::{FirstState, FirstStates, Restoration, RestoreError, check_growth};
use palisade_types::shards::all_shards;
use palisade_types::{Epoch, Explain, SHARDS_MAX, explain};
use palisade_wal::{BackupHeader, BackupReader, Identity};

use crate::files::{file_of, header_of, pull_from, shards_in};

/// Why a backup was not restored.
#[derive(Debug, thiserror::Error)]
pub enum MakeError {
    /// The file.
    File {
        path: PathBuf,
        /// What is wrong with it.
        error: RestoreError,
    },
    /// The new directory.
    #[error(transparent)]
    Format(#[from] FormatError),
}

explain!(MakeError {
    Self::File { path, error } => error.context(path.display()),
    Self::Format(error) => error,
});

/// What must be the same for all nodes of a new cluster, beside the backup and the options of a format.
#[derive(Clone, Copy, Debug, Default)]
pub struct Start {
    /// Every epoch of the new cluster is higher.
    pub epoch_floor: Epoch,
    /// A multiple of the backup's number of shards. `None` keeps that.
    pub shards: Option<u32>,
}

/// The first states of a node of a new cluster, which the caller can check before they are written.
pub struct Prepared {
    spec: FormatSpec,
    first: FirstStates,
}

impl Prepared {
    /// Replays the backup, and writes nothing. `backup` is a file or a stream with all shards, or the directory with
    /// the files of several shards. `spec` names the node as for [`format::format`], but its limits are replaced by
    /// those of the backup, and its shards by those of `start`.
    ///
    /// # Errors
    /// [`MakeError`].
    pub fn read(backup: &Path, spec: &FormatSpec, start: Start) -> Result<Prepared, MakeError> {
        let (restoration, old) = replay(backup, start)?;
        let shards = start.shards.unwrap_or(old.shards);
        let spec = FormatSpec { limits: old.limits, shards, ..spec.clone() };
        let first = restoration.finish(spec.cluster_id()).map_err(bad(backup))?;
        Ok(Prepared { spec, first })
    }

    pub fn states(&self) -> &FirstStates {
        &self.first
    }

    /// Makes the directory. `wait` is called before the node's files are written, with the longest TTL that clients of
    /// the old cluster can have. It must not return until that TTL has passed since the old cluster stopped, or a key
    /// can have two holders.
    ///
    /// # Errors
    /// [`MakeError`]; a directory that is not empty is never touched.
    pub fn write(
        self,
        dir: &Path,
        wait: impl FnOnce(Duration),
    ) -> Result<(Identity, FirstStates), MakeError> {
        let (Prepared { spec, first }, mut wait) = (self, Some(wait));
        let identity =
            format::make(dir, &spec, Cluster { id: first.shards[0].cluster, founders: &[] }, |made| {
                // Only now, so that nobody waits to hear that the directory is in use.
                wait.take()
                    .into_iter()
                    .for_each(|wait| wait(Duration::from_millis(first.longest_ttl_ms.into())));
                let FirstState { id, chunks, .. } = &first.shards[made.shard.0 as usize];
                first::write_state(made, *id, chunks)
            })?;
        Ok((identity, first))
    }
}

/// Does all that a restore into this many shards would, and writes nothing. [`FirstStates::split_writes`] has the
/// writes that would then fail.
///
/// # Errors
/// [`MakeError`], also if the backup's shards cannot be split into that many.
pub fn verify(backup: &Path, shards: Option<u32>) -> Result<FirstStates, MakeError> {
    let (restoration, old) = replay(backup, Start { shards, ..Start::default() })?;
    restoration.finish(old.cluster).map_err(bad(backup))
}

/// Reads all files of a backup. Returns the header of the first, too.
fn replay(backup: &Path, start: Start) -> Result<(Restoration, BackupHeader), MakeError> {
    let mut begun = None;
    let mut add = |reader: &mut BackupReader<'_>, file: &Path| {
        let header = reader.header();
        let (restoration, _) = match &mut begun {
            Some(begun) => begun,
            None => {
                let shards = start.shards.unwrap_or(header.shards);
                check_growth(header.shards, shards).map_err(FormatError::Spec)?;
                begun.insert((Restoration::new(start.epoch_floor, shards), header.clone()))
            }
        };
        restoration.add(reader).map_err(bad(file))
    };
    for file in files_of(backup)? {
        let mut pull = pull_from(open(&file).map_err(failed(&file, "open")).map_err(FormatError::from)?);
        if file != backup {
            add(&mut BackupReader::begin(&mut pull).map_err(bad(&file))?, &file)?;
            continue;
        }
        let mut reader = BackupReader::begin_stream(&mut pull).map_err(bad(&file))?;
        let BackupHeader { shard: first, shards: count, .. } = *reader.header();
        if first.0 > 0 {
            return Err(incomplete(backup, &format!("begins with shard {first} of {count}")));
        }
        loop {
            add(&mut reader, &file)?;
            let last = reader.header().shard;
            match reader.next_shard().map_err(bad(&file))? {
                Some(next) => reader = next,
                None if last.0 + 1 < count => {
                    let has =
                        if last == first { "shard 0".to_owned() } else { format!("shards 0 to {last}") };
                    return Err(incomplete(backup, &format!("contains only {has} of {count}")));
                }
                None => break,
            }
        }
    }
    begun.ok_or_else(|| {
        unfit(backup, "the directory is not a backup (it has no file such as `shard-0.backup`)")
    })
}

fn incomplete(file: &Path, fault: &str) -> MakeError {
    let hint = "give the directory that contains the files of all shards, or a whole stream with the shards in order";
    unfit(file, format!("the file {fault}").hint(hint))
}

/// In the order of their shards. What is missing is said before anything is replayed.
fn files_of(backup: &Path) -> Result<Vec<PathBuf>, MakeError> {
    if backup == Path::new("-") || !backup.is_dir() {
        return Ok(vec![backup.to_owned()]);
    }
    let there = shards_in(backup).map_err(FormatError::from)?;
    let files: Vec<PathBuf> = there.iter().map(|shard| file_of(backup, *shard)).collect();
    let Some(first) = files.first() else { return Ok(files) };
    let shards = header_of(first).map_err(bad(first))?.shards;
    let missing = all_shards(shards.min(SHARDS_MAX)).filter(|shard| !there.contains(shard));
    let missing: Vec<String> = missing.map(|shard| file_of(backup, shard).display().to_string()).collect();
    if missing.is_empty() {
        return Ok(files);
    }
    let why = format!("the backup has {shards} shards, but is missing {}", missing.join(", ")).hint(
        "copy the missing files into the backup, or add them with `palisade backup --offline` on a stopped \
         node that has those shards",
    );
    Err(unfit(backup, why))
}

fn bad<E: Into<RestoreError>>(path: &Path) -> impl FnOnce(E) -> MakeError {
    move |error| MakeError::File { path: path.to_owned(), error: error.into() }
}

fn unfit(path: &Path, why: impl Explain) -> MakeError {
    bad(path)(RestoreError::Unfit(why.explain()))
}

/// The file of a name; `-` is stdin.
fn open(file: &Path) -> io::Result<File> {
    match file == Path::new("-") {
        true => Ok(io::stdin().as_fd().try_clone_to_owned()?.into()),
        false => File::open(file),
    }
}
