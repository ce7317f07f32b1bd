//! Asks the file system whether a node could write to its directory, and start from it. These calls can block.

use std::fs::File;
use std::io;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};

use palisade_wal::{BOOT_FILE, IDENTITY_FILE};
use rustix::fs::{Access, Advice, Mode, OFlags, access, fadvise, open, statvfs};

use super::room;

/// What a start needs.
#[derive(Clone, Debug, Default)]
pub(super) struct Needs {
    pub(super) files: Vec<String>,
    pub(super) free_bytes: u64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Defect {
    /// The disk has returned this error.
    Failed(String),
    /// A file or directory, and what is wrong with it.
    File(PathBuf, &'static str),
    NoRoom,
}

pub(super) struct Directory {
    path: PathBuf,
    identity: File,
}

impl Directory {
    pub(super) fn open(path: &Path) -> io::Result<Directory> {
        Ok(Directory { path: path.to_owned(), identity: File::open(path.join(IDENTITY_FILE))? })
    }

    /// Checks names, permissions and free space, which the kernel usually knows without reading the disk.
    pub(super) fn check(&self, needs: &Needs) -> Result<(), Defect> {
        for file in needs.files.iter().map(String::as_str).chain([BOOT_FILE]) {
            let path = self.path.join(file);
            for path in path.ancestors().take(2) {
                classify(path, access(path, Access::READ_OK | Access::WRITE_OK).map_err(io::Error::from))?;
            }
        }
        let path = self.path.join(IDENTITY_FILE);
        match [path.metadata(), self.identity.metadata()].map(|seen| seen.map(|it| (it.dev(), it.ino()))) {
            [Ok(named), Ok(open)] if named != open => return Err(Defect::File(path, "was replaced")),
            [named, _] => classify(&path, named.map(drop))?,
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

/// Other errors say nothing about the disk, such as a lack of memory or an interrupted call.
fn classify(path: &Path, result: io::Result<()>) -> Result<(), Defect> {
    let Err(error) = result else { return Ok(()) };
    Err(match error.raw_os_error() {
        Some(libc::ENOENT | libc::ENOTDIR) => Defect::File(path.to_owned(), "is missing"),
        Some(libc::EACCES) => Defect::File(path.to_owned(), "cannot be read and written by the node's user"),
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
    fn a_directory_is_defective_if_a_needed_file_is_missing_or_replaced_or_room_is_lacking() {
        let (dir, all) = (tempfile::tempdir().unwrap(), [IDENTITY_FILE, BOOT_FILE, "log"]);
        let path = |file| dir.path().join(file);
        all.iter().for_each(|file| fs::write(path(*file), "x").unwrap());
        let (directory, needs) =
            (Directory::open(dir.path()).unwrap(), Needs { files: vec!["log".into()], free_bytes: 1 });
        assert_eq!(
            directory.check(&needs).and(directory.exercise(false)).and(directory.exercise(true)),
            Ok(())
        );
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), all.len());
        assert_eq!(directory.check(&Needs { free_bytes: u64::MAX, ..needs.clone() }), Err(Defect::NoRoom));
        for file in all {
            fs::rename(path(file), path("aside")).unwrap();
            assert_eq!(directory.check(&needs), Err(Defect::File(path(file), "is missing")));
            fs::rename(path("aside"), path(file)).unwrap();
        }
        fs::write(path("aside"), "x").unwrap();
        fs::rename(path("aside"), path(IDENTITY_FILE)).unwrap();
        assert_eq!(directory.check(&needs), Err(Defect::File(path(IDENTITY_FILE), "was replaced")));
    }

    #[test]
    fn only_errors_of_the_disk_count_against_it() {
        let of = |errno| classify(Path::new("f"), Err(io::Error::from_raw_os_error(errno))).err();
        assert!([libc::EIO, libc::EROFS].map(of).iter().all(|it| matches!(it, Some(Defect::Failed(_)))));
        assert!(matches!(of(libc::EACCES), Some(Defect::File(..))));
        assert_eq!([libc::ENOSPC, libc::EDQUOT].map(of), [const { Some(Defect::NoRoom) }; 2]);
        assert_eq!([libc::EMFILE, libc::EOPNOTSUPP, libc::EINTR].map(of), [None, None, None]);
    }
}
