//! Decides what becomes of the backup that a new backup replaces.
//!
//! The earlier backup is removed only if the new one is a later state of the same cluster. Otherwise it may be the last
//! copy of its data, for example after a lost cluster has formed again with empty disks. It is then renamed instead of
//! refused, so that a nightly backup keeps working.

use std::fs;
use std::path::{Path, PathBuf};

use palisade_datadir::directory::{DirectoryError, failed, sync_dir};
use palisade_types::{ClusterId, ClusterIdentity, Explain, LogIndex, Term};
use palisade_wal::{BackupError, BackupHeader, BackupReader};
use rustix::fs::{AtFlags, CWD, StatxAttributes, StatxFlags, statx};

use crate::files::{file_of, parent, pull_paced, shards_in};

/// Whose data the backup of one shard has, and how much of it.
#[derive(Clone, Debug)]
pub(super) struct Extent {
    pub(super) header: BackupHeader,
    /// Backups of 0.1.4 and earlier do not record the cluster ID.
    pub(super) identity: Option<ClusterIdentity>,
}

impl Extent {
    /// Whether anything shows that this backup is of another cluster than the one with these IDs.
    pub(super) fn differs_from(&self, format: ClusterId, identity: Option<ClusterIdentity>) -> bool {
        self.header.cluster != format || self.identity.zip(identity).is_some_and(|(own, other)| own != other)
    }

    /// Orders two logs as an election does.
    pub(super) fn reach(&self) -> (Term, LogIndex) {
        (self.header.end.term, self.header.end.index)
    }

    /// Why this earlier backup must be kept beside `new`, which has all shards of the new backup.
    fn reason_to_keep(&self, new: &[Extent]) -> Option<String> {
        let BackupHeader { cluster, name, shard, committed, end, .. } = &self.header;
        let is_same = |new: &Extent| {
            new.header.cluster == *cluster
                && self.identity.is_none_or(|identity| new.identity == Some(identity))
        };
        if !new.iter().all(is_same) {
            let id = self.identity.map_or(format!("format ID {cluster}"), |id| format!("ID {id}"));
            let is_other = new.iter().any(|new| self.differs_from(new.header.cluster, new.identity));
            return Some(match is_other {
                true => format!("it is from another cluster ({name}, {id})"),
                false => format!(
                    "the new backup has no cluster ID to show that it is from the same cluster ({name}, {id})"
                ),
            });
        }
        // A later state of the same cluster has every committed entry, whatever its term.
        let is_later = |new: &Extent| {
            new.header.shard == *shard && new.reach() >= self.reach() && new.header.end.index >= *committed
        };
        let lacks =
            format!("it has data that the new backup lacks (up to index {} of term {})", end.index, end.term);
        (!new.iter().any(is_later)).then_some(lacks)
    }
}

/// An earlier backup that was renamed instead of being overwritten.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct SetAside {
    /// The new name of the earlier backup.
    pub path: PathBuf,
    /// Why it was not overwritten.
    pub why: String,
}

/// Reads and checks a whole file. The shards that begin before any damage are added to `found`.
pub(super) fn read(file: &Path, found: &mut Vec<Extent>) -> Result<(), BackupError> {
    let mut pull = pull_paced(file)?;
    let mut next = Some(BackupReader::begin_stream(&mut pull)?);
    while let Some(mut reader) = next {
        let mut parts = std::iter::from_fn(|| reader.next_part().transpose());
        let read = parts.try_for_each(|part| part.map(drop));
        found.push(Extent { header: reader.header().clone(), identity: reader.identity() });
        read?;
        next = reader.next_shard()?;
    }
    Ok(())
}

fn reason_to_keep(target: &Path, new: &[Extent]) -> Result<Option<String>, DirectoryError> {
    let files = match target.is_dir() {
        true => shards_in(target)?.into_iter().map(|shard| file_of(target, shard)).collect(),
        false => Vec::from_iter(target.is_file().then(|| target.to_owned())),
    };
    let mut found = Vec::new();
    for file in files {
        match read(&file, &mut found) {
            // The header of a damaged backup still says whether it has more than the new one. Any other file is
            // overwritten, or a script that encrypts its backup in place would fill the disk.
            Ok(()) | Err(BackupError::Damaged { .. }) => {}
            Err(BackupError::Newer(_)) => return Ok(Some("a newer release of Palisade wrote it".to_owned())),
            Err(BackupError::Unreadable(why)) => return Ok(Some(format!("it cannot be read ({why})"))),
        }
    }
    Ok(found.iter().find_map(|earlier| earlier.reason_to_keep(new)))
}

/// Calls `publish`, which gives the name `target` to a complete new backup. The caller has locked the new backup's
/// temporary name, so no other backup changes `target` meanwhile.
pub(super) fn replace<E: From<DirectoryError>>(
    target: &Path,
    new: &[Extent],
    publish: impl FnOnce() -> Result<(), E>,
) -> Result<Option<SetAside>, E> {
    match reason_to_keep(target, new)? {
        Some(why) => Ok(Some(SetAside { path: set_aside(target, publish)?, why })),
        None => publish().map(|()| None),
    }
}

/// Renames `target`, and then calls `publish`. After a failure, `target` gets its name back. Returns the new name.
pub(super) fn set_aside<E: From<DirectoryError>>(
    target: &Path,
    publish: impl FnOnce() -> Result<(), E>,
) -> Result<PathBuf, E> {
    let is_free = |path: &Path| path.symlink_metadata().is_err();
    let mut names = (1_u64..).map(|number| target.with_added_extension(format!("kept-{number}")));
    let aside = names.find(|name| is_free(name)).expect("a directory has fewer entries");
    fs::rename(target, &aside).map_err(failed(target, "rename"))?;
    let published = sync_dir(parent(target)).map_err(E::from).and_then(|()| publish());
    if published.is_err() && is_free(target) {
        // If this fails too, the backup is still whole under its new name.
        let _ = fs::rename(&aside, target);
    }
    published.map(|()| aside)
}

/// A mount point cannot be renamed, so a backup there could not be replaced in one step. Before Linux 5.8, only the
/// failure of the rename shows that.
pub(super) fn refuse_mount_point(target: &Path) -> Result<(), DirectoryError> {
    let found = statx(CWD, target, AtFlags::empty(), StatxFlags::empty());
    if !found.is_ok_and(|found| found.stx_attributes.contains(StatxAttributes::MOUNT_ROOT)) {
        return Ok(());
    }
    let why = match target.is_dir() {
        true => "it is a mount point"
            .hint(format!("give a name inside it, such as {}", target.join("cluster.backup").display())),
        false => "it is a mount point".hint("mount the directory that contains the file"),
    };
    Err(failed(target, "replace")(std::io::Error::new(std::io::ErrorKind::ResourceBusy, why)))
}

#[cfg(test)]
mod tests;
