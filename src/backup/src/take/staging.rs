//! The directory in which the files of several shards are gathered. It gets its name when all are there.

use std::fs::{self, DirBuilder, File, TryLockError};
use std::io::ErrorKind;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use palisade_datadir::directory::{DirectoryError, failed, is_named, sync_dir};
use palisade_types::{Diagnostic, Explain};
use rustix::fs::{CWD, RenameFlags, renameat_with};

use super::draft::beside;
use super::earlier::{self, Extent};
use super::{ShardsError, TakeError, TakenShards};
use crate::files::{names, parent, shard_named};

/// What is not published is removed.
pub(super) struct Staging {
    pub(super) dir: PathBuf,
    target: PathBuf,
    force: bool,
    _lock: File,
}

impl Staging {
    /// Takes over what a dead backup has left.
    pub(super) fn begin(target: &Path, force: bool) -> Result<Staging, ShardsError> {
        may_replace(target, force)?;
        earlier::refuse_mount_point(target)?;
        let dir = beside(target);
        match DirBuilder::new().mode(0o700).create(&dir) {
            Err(error) if error.kind() == ErrorKind::AlreadyExists && !dir.is_symlink() => {}
            made => made.map_err(failed(&dir, "create the directory"))?,
        }
        let lock = File::open(&dir).map_err(failed(&dir, "open"))?;
        // Not every file system has locks.
        if matches!(lock.try_lock(), Err(TryLockError::WouldBlock)) || !is_named(&lock, &dir).unwrap_or(false)
        {
            return Err(TakeError::Busy(target.to_owned()).into());
        }
        refuse_foreign(&dir)?;
        empty(&dir)?;
        Ok(Staging { dir, target: target.to_owned(), force, _lock: lock })
    }

    /// An earlier backup stays whole until the new one has durably taken its place.
    pub(super) fn publish(mut self, new: &[Extent], all: &mut TakenShards) -> Result<(), ShardsError> {
        may_replace(&self.target, self.force)?;
        let target = self.target.clone();
        all.set_aside = earlier::replace(&target, new, || self.take_the_name(&mut all.warnings))?;
        Ok(())
    }

    fn take_the_name(&mut self, warnings: &mut Vec<Diagnostic>) -> Result<(), DirectoryError> {
        let (dir, target) = (&self.dir, &self.target);
        let rename = || fs::rename(dir, target).map_err(failed(target, "rename"));
        let earlier = if !self.force || !target.exists() {
            // A rename replaces only an empty directory.
            rename().map(|()| None)?
        } else if renameat_with(CWD, dir, CWD, target, RenameFlags::EXCHANGE).is_ok() {
            Some(dir.clone())
        } else {
            // Not every file system can exchange.
            Some(earlier::set_aside(target, rename)?)
        };
        // The name is free for the next backup, whose files are not ours to remove.
        self.dir.clear();
        sync_dir(parent(&self.target))?;
        if let Some(Err(error)) = earlier.map(|earlier| remove(&earlier)) {
            let text =
                error.map_message(|why| format!("the earlier backup was replaced, but not deleted ({why})"));
            warnings.push(text.hint("delete it by hand"));
        }
        Ok(())
    }
}

impl Drop for Staging {
    fn drop(&mut self) {
        // Where that fails, the name says what it is.
        let _ = remove(&self.dir);
    }
}

/// Whether a name may become a backup. Nothing but a backup or a single file is ever removed for that.
fn may_replace(target: &Path, force: bool) -> Result<(), ShardsError> {
    let is_free = match target.is_dir() {
        true => refuse_foreign(target)? == 0,
        false => !target.exists(),
    };
    if is_free || force { Ok(()) } else { Err(TakeError::Exists(target.to_owned()).into()) }
}

fn is_ours(name: &str) -> bool {
    shard_named(name.strip_suffix(".tmp").unwrap_or(name)).is_some()
}

/// How many files a directory has, all of which are of a backup.
fn refuse_foreign(dir: &Path) -> Result<usize, ShardsError> {
    let names = names(dir)?;
    match names.iter().find(|name| !is_ours(name)) {
        Some(entry) => Err(ShardsError::Foreign { dir: dir.to_owned(), entry: entry.clone() }),
        None => Ok(names.len()),
    }
}

fn empty(dir: &Path) -> Result<(), DirectoryError> {
    let mut files = names(dir)?.into_iter().filter(|name| is_ours(name)).map(|name| dir.join(name));
    files.try_for_each(|file| fs::remove_file(&file).map_err(failed(&file, "remove")))
}

fn remove(backup: &Path) -> Result<(), DirectoryError> {
    let removed = if backup.is_dir() {
        empty(backup).map(|()| fs::remove_dir(backup))?
    } else {
        fs::remove_file(backup)
    };
    removed.map_err(failed(backup, "remove"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn staged(target: &Path, force: bool, name: &str) -> Result<Staging, ShardsError> {
        let staging = Staging::begin(target, force)?;
        fs::write(staging.dir.join(name), "").unwrap();
        Ok(staging)
    }

    #[test]
    fn a_backup_is_there_whole_or_not_at_all_and_replaces_only_a_backup() {
        let dir = tempfile::tempdir().unwrap();
        let target = dir.path().join("saved");
        let first = staged(&target, false, "shard-0.backup").unwrap();
        assert!(matches!(Staging::begin(&target, true), Err(ShardsError::Take(TakeError::Busy(_)))));
        drop(first);
        assert!(names(dir.path()).unwrap().is_empty());

        fs::create_dir(beside(&target)).unwrap();
        fs::write(beside(&target).join("shard-9.backup.tmp"), "of one that was killed").unwrap();
        staged(&target, false, "shard-1.backup").unwrap().publish(&[], &mut TakenShards::default()).unwrap();
        assert!(matches!(Staging::begin(&target, false), Err(ShardsError::Take(TakeError::Exists(_)))));
        drop(staged(&target, true, "shard-2.backup").unwrap());
        assert_eq!(names(&target).unwrap(), ["shard-1.backup"]);
        staged(&target, true, "shard-3.backup").unwrap().publish(&[], &mut TakenShards::default()).unwrap();
        assert_eq!([names(dir.path()).unwrap(), names(&target).unwrap()], [["saved"], ["shard-3.backup"]]);

        fs::write(target.join("thesis.tex"), "x").unwrap();
        assert!(matches!(Staging::begin(&target, true), Err(ShardsError::Foreign { .. })));
    }
}
