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
use crate::wait::Wait;

/// How far ahead of this host's clock a restore may be dated, in seconds.
const AHEAD_MAX: u64 = 24 * 3_600;

/// Why a backup was not restored.
#[derive(Debug, thiserror::Error)]
pub enum MakeError {
    /// The file.
    File {
        path: PathBuf,
        /// What is wrong with it.
        error: RestoreError,
    },
    /// The time given lies before the backup.
    Early {
        /// What was given, or the time it is.
        as_of: u64,
        /// When the backup was taken, in seconds.
        taken: u64,
    },
    /// The epochs would start higher than they need to, and every restore after it must start above them.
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

explain!(MakeError {
    Self::File { path, error } => error.context(path.display()),
    Self::Early { as_of, taken } =>
        format!("--as-of {as_of} is earlier than the backup, which was taken at {taken}, so the old cluster may \
         have granted locks after that time")
        .hint("check this host's clock, or give a later --as-of"),
    Self::Late { as_of, now } =>
        format!("--as-of {as_of} is more than a day ahead of this host's clock, which reads {now}")
        .hint("give the time in seconds since 1970"),
    Self::Format(error) => error,
});

/// What must be the same for all nodes of a new cluster, beside the backup and the options of a format.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Start {
    /// Seconds since 1970: later than any grant of the old cluster.
    pub as_of: u64,
    /// Higher than any epoch of the old cluster, where `as_of` does not see to that.
    pub epoch_floor: Epoch,
    /// A multiple of the backup's number of shards. `None` keeps that.
    pub shards: Option<u32>,
    /// The new cluster raises its floors to the time at which it first has a leader. `as_of` is then only a minimum,
    /// and may differ between the nodes.
    pub is_provisional: bool,
}

impl Start {
    /// At this time, with the shards of the backup.
    pub fn at(as_of: u64) -> Start {
        Start { as_of, epoch_floor: Epoch(0), shards: None, is_provisional: false }
    }

    /// When the new cluster first has a leader, and not before this time. Prefer this to [`Start::at`], with which a
    /// restore that is repeated with the same time grants the same fences again.
    pub fn not_before(as_of: u64) -> Start {
        Start { is_provisional: true, ..Start::at(as_of) }
    }
}

/// Makes the directory of a node of a new cluster with one shard. `spec` says which, as for [`format::format`]; its limits
/// are replaced by those of the backup. `as_of`, in seconds since 1970, and `epoch_floor` must be the same for
/// all nodes of the new cluster, and later, and higher, than any grant of the old one; `now` is what this host's
/// clock says, in the same seconds.
///
/// The old cluster must have stopped. This blocks until its leases have ended, which takes at least the default TTL.
/// [`restore_shards`] leaves that wait to its caller.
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
        return Err(FormatError::Spec(
            "`restore` creates only one shard".hint("use `restore_shards` for several shards"),
        )
        .into());
    }
    let start = Start { epoch_floor, shards: Some(1), ..Start::at(as_of) };
    let (identity, mut first) = restore_shards(file, dir, spec, start, now, |ttl| Wait::begin(ttl).sleep())?;
    Ok((identity, first.shards.swap_remove(0)))
}

/// The same for any number of shards, which `start` names in place of `spec`. `backup` is a file or a stream with
/// all shards, or the directory with the files of several shards.
///
/// `wait` is called before the node's files are written, with the longest TTL that clients of the old cluster are assumed
/// to have. It must not return until their TTL has passed since the old cluster stopped, or a key can have two holders.
///
/// # Errors
/// As [`restore`].
pub fn restore_shards(
    backup: &Path,
    dir: &Path,
    spec: &FormatSpec,
    start: Start,
    now: u64,
    wait: impl FnOnce(Duration),
) -> Result<(Identity, FirstStates), MakeError> {
    Prepared::read(backup, spec, start, now)?.write(dir, wait)
}

/// The two halves of [`restore_shards`], for a caller that checks the new state before it waits.
pub struct Prepared {
    spec: FormatSpec,
    first: FirstStates,
}

impl Prepared {
    /// Replays the backup, and writes nothing.
    ///
    /// # Errors
    /// As [`restore`], for the backup and the time.
    pub fn read(backup: &Path, spec: &FormatSpec, start: Start, now: u64) -> Result<Prepared, MakeError> {
        let Start { as_of, shards, .. } = start;
        if as_of > now.saturating_add(AHEAD_MAX) {
            return Err(MakeError::Late { as_of, now });
        }
        let (restoration, old) = replay(backup, shards, Some(start))?;
        let spec = FormatSpec { limits: old.limits, shards: shards.unwrap_or(old.shards), ..spec.clone() };
        let first = restoration.finish(spec.cluster_id()).map_err(bad(backup))?;
        Ok(Prepared { spec, first })
    }

    pub fn states(&self) -> &FirstStates {
        &self.first
    }

    /// Calls `wait` as [`restore_shards`] does, and makes the directory.
    ///
    /// # Errors
    /// As [`restore`], for the directory.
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

/// Does all that a restore would, and writes nothing.
///
/// # Errors
/// As [`restore`], for the file.
pub fn verify(file: &Path) -> Result<FirstState, MakeError> {
    Ok(verify_shards(file)?.shards.swap_remove(0))
}

/// The same, with the states of all shards.
///
/// # Errors
/// As [`verify`].
pub fn verify_shards(backup: &Path) -> Result<FirstStates, MakeError> {
    verify_growth(backup, None)
}

/// The same for a restore into this many shards. [`FirstStates::split_writes`] has the writes that would then fail.
///
/// # Errors
/// As [`verify`], and if the backup's shards cannot be split into that many.
pub fn verify_growth(backup: &Path, shards: Option<u32>) -> Result<FirstStates, MakeError> {
    let (restoration, old) = replay(backup, shards, None)?;
    restoration.finish(old.cluster).map_err(bad(backup))
}

/// Reads all files of a backup. Returns the header of the first, too. Without `start`, the time is that of the backup.
fn replay(
    backup: &Path,
    shards: Option<u32>,
    start: Option<Start>,
) -> Result<(Restoration, BackupHeader), MakeError> {
    let mut begun = None;
    let mut add = |reader: &mut BackupReader<'_>, file: &Path| {
        let header = reader.header();
        let Start { as_of, epoch_floor, is_provisional, .. } =
            start.unwrap_or(Start::at(header.taken_ms / 1_000));
        if as_of < header.taken_ms / 1_000 {
            return Err(MakeError::Early { as_of, taken: header.taken_ms / 1_000 });
        }
        let (restoration, _) = match &mut begun {
            Some(begun) => begun,
            None => {
                let shards = shards.unwrap_or(header.shards);
                check_growth(header.shards, shards).map_err(FormatError::Spec)?;
                let begin = if is_provisional { Restoration::not_before } else { Restoration::at };
                begun.insert((begin(as_of, epoch_floor, shards), header.clone()))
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
