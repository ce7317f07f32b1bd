//! Asks the file system whether a node could write to its directory, and start from it. These calls can block.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};

use palisade_datadir::directory::LOCK_FILE;
use palisade_wal::{BOOT_FILE, IDENTITY_FILE};
use rustix::fs::{Access, Advice, Mode, OFlags, access, fadvise, open, statvfs};

use super::room;

/// What a start needs.
#[derive(Clone, Debug, Default)]
pub(super) struct Needs {
    /// The files of the log, each with its least length.
    pub(super) files: Vec<(String, u64)>,
    pub(super) free_bytes: u64,
}

/// What has happened to a needed file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Loss {
    Missing,
    Replaced,
    Truncated,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Defect {
    /// The disk has returned this error.
    Failed(String),
    Forbidden(PathBuf),
    NoRoom,
}

pub(super) struct Directory {
    path: PathBuf,
    identity: File,
    /// The needed files that do not belong to the log.
    fixed: Vec<String>,
    /// The inode of each needed file when it was first seen, or `None` once the file has been too short. The node keeps
    /// writing to a file that it has open, so putting a copy in its place repairs nothing.
    inodes: BTreeMap<String, Option<u64>>,
}

impl Directory {
    /// `of_node` is the identity file of the whole node, if that has a directory for each shard.
    pub(super) fn open(path: &Path, of_node: Option<PathBuf>) -> io::Result<Directory> {
        let of_node = of_node.and_then(|file| file.into_os_string().into_string().ok());
        let mut directory = Directory {
            path: path.to_owned(),
            identity: File::open(path.join(IDENTITY_FILE))?,
            fixed: [IDENTITY_FILE, BOOT_FILE].map(String::from).into_iter().chain(of_node).collect(),
            inodes: BTreeMap::new(),
        };
        directory.losses(&Needs::default());
        Ok(directory)
    }

    fn all_files(&self, needs: &Needs) -> BTreeMap<String, u64> {
        self.fixed.iter().map(|file| (file.clone(), 1)).chain(needs.files.iter().cloned()).collect()
    }

    /// The needed files that are lost. The kernel usually knows that without reading the disk.
    pub(super) fn losses(&mut self, needs: &Needs) -> Vec<(String, Loss)> {
        let files = self.all_files(needs);
        self.inodes.retain(|file, _| files.contains_key(file));
        files.into_iter().filter_map(|(file, len)| self.loss(&file, len).map(|loss| (file, loss))).collect()
    }

    fn loss(&mut self, file: &str, len: u64) -> Option<Loss> {
        let seen = match self.path.join(file).metadata() {
            Ok(seen) => seen,
            Err(error) => return error.raw_os_error().is_some_and(means_missing).then_some(Loss::Missing),
        };
        match self.inodes.entry(file.to_owned()).or_insert(Some(seen.ino())) {
            Some(inode) if *inode != seen.ino() => Some(Loss::Replaced),
            Some(_) if seen.len() >= len => None,
            known => {
                *known = None;
                Some(Loss::Truncated)
            }
        }
    }

    /// Checks permissions and free space.
    pub(super) fn check(&self, needs: &Needs) -> Result<(), Defect> {
        for file in self.all_files(needs).into_keys() {
            let (path, both) = (self.path.join(&file), Access::READ_OK | Access::WRITE_OK);
            if file.ends_with(IDENTITY_FILE) {
                permits(&path, Access::READ_OK)?;
            } else {
                permits(&path, both)?;
                permits(path.parent().unwrap_or(&self.path), both)?;
            }
        }
        // A start creates this file if it is missing.
        if let forbidden @ Err(Defect::Forbidden(_)) = permits(&self.path.join(LOCK_FILE), Access::WRITE_OK) {
            return forbidden;
        }
        let lacks_inodes = statvfs(&self.path).is_ok_and(|seen| seen.f_files > 0 && seen.f_favail == 0);
        let lacks_bytes = room::free(&self.path).is_some_and(|free| free < needs.free_bytes);
        if lacks_inodes || lacks_bytes { Err(Defect::NoRoom) } else { Ok(()) }
    }

    /// Reads past the page cache and syncs once, because a sync alone need not reach a device without a write cache.
    ///
    /// With `writes`, the sync is that of a new file, if the file system can create one without a name. A crash then leaves
    /// nothing behind.
    pub(super) fn exercise(&self, writes: bool) -> Result<(), Defect> {
        let _ = fadvise(&self.identity, 0, None, Advice::DontNeed);
        classify(&self.path, self.identity.read_at(&mut [0], 0).map(drop))?;
        let create = || open(&self.path, OFlags::TMPFILE | OFlags::WRONLY | OFlags::CLOEXEC, Mode::RUSR);
        let synced = match writes.then(create).and_then(Result::ok).map(File::from) {
            Some(file) => file.write_all_at(&[1], 0).and_then(|()| file.sync_data()),
            None => self.identity.sync_data(),
        };
        classify(&self.path, synced)
    }
}

pub(super) fn means_missing(errno: i32) -> bool {
    matches!(errno, libc::ENOENT | libc::ENOTDIR)
}

fn permits(path: &Path, what: Access) -> Result<(), Defect> {
    classify(path, access(path, what).map_err(io::Error::from))
}

/// Other errors say nothing about the disk, such as a missing file, a lack of memory or an interrupted call.
fn classify(path: &Path, result: io::Result<()>) -> Result<(), Defect> {
    let Err(error) = result else { return Ok(()) };
    Err(match error.raw_os_error() {
        Some(libc::EACCES) => Defect::Forbidden(path.to_owned()),
        Some(libc::ENOSPC | libc::EDQUOT) => Defect::NoRoom,
        Some(
            libc::EIO
            | libc::EROFS
            | libc::ENXIO
            | libc::ENODEV
            | libc::ESTALE
            | libc::ENOTCONN
            | libc::EUCLEAN
            | libc::EBADMSG,
        ) => Defect::Failed(error.to_string()),
        _ => return Ok(()),
    })
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn a_directory_is_defective_if_a_needed_file_is_missing_replaced_or_truncated_or_room_is_lacking() {
        let (dir, all) = (tempfile::tempdir().unwrap(), [IDENTITY_FILE, BOOT_FILE, "log"]);
        let path = |file| dir.path().join(file);
        all.iter().for_each(|file| fs::write(path(*file), "x").unwrap());
        let (mut directory, needs) = (
            Directory::open(dir.path(), None).unwrap(),
            Needs { files: vec![("log".into(), 1)], free_bytes: 1 },
        );
        assert_eq!(
            directory.check(&needs).and(directory.exercise(false)).and(directory.exercise(true)),
            Ok(())
        );
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), all.len());
        assert_eq!(directory.check(&Needs { free_bytes: u64::MAX, ..needs.clone() }), Err(Defect::NoRoom));
        assert_eq!(directory.losses(&needs), []);
        for file in all {
            fs::rename(path(file), path("aside")).unwrap();
            assert_eq!(directory.losses(&needs), [(file.to_owned(), Loss::Missing)]);
            fs::copy(path("aside"), path(file)).unwrap();
            assert_eq!(directory.losses(&needs), [(file.to_owned(), Loss::Replaced)]);
            fs::rename(path("aside"), path(file)).unwrap();
            assert_eq!(directory.losses(&needs), []);
        }
        // Later writes make a truncated file long again.
        for content in ["", "x"] {
            fs::write(path("log"), content).unwrap();
            assert_eq!(directory.losses(&needs), [("log".to_owned(), Loss::Truncated)]);
        }
        assert!(directory.losses(&Needs::default()).is_empty() && directory.losses(&needs).is_empty());
    }

    #[test]
    fn only_errors_of_the_disk_count_against_it() {
        let of = |errno| classify(Path::new("f"), Err(io::Error::from_raw_os_error(errno))).err();
        assert!([libc::EIO, libc::EROFS].map(of).iter().all(|it| matches!(it, Some(Defect::Failed(_)))));
        assert!(matches!(of(libc::EACCES), Some(Defect::Forbidden(_))));
        assert_eq!([libc::ENOSPC, libc::EDQUOT].map(of), [const { Some(Defect::NoRoom) }; 2]);
        assert_eq!([libc::EMFILE, libc::EOPNOTSUPP, libc::EINTR].map(of), [None, None, None]);
    }
}
