//! File owners, modes and directory syncs on Unix.

use std::fs::{self, File, Metadata, Permissions};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, PermissionsExt, fchown};
use std::path::Path;

/// What a file has of the one whose place it takes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Keeps {
    /// `None` where there was no file: then the process decides, by its umask.
    mode: Option<u32>,
    owner: Option<(u32, u32)>,
}

impl Keeps {
    /// All of it.
    pub(crate) fn of(path: &Path) -> io::Result<Keeps> {
        let keeps = |file: Metadata| Keeps {
            mode: Some(file.mode() & 0o7777),
            owner: Some((file.uid(), file.gid())),
        };
        match fs::metadata(path) {
            Ok(file) => Ok(keeps(file)),
            Err(e) if e.kind() == ErrorKind::NotFound => Ok(Keeps { mode: None, owner: None }),
            Err(e) => Err(e),
        }
    }

    /// What lies beside a file is for its owner, and for others if they may write the file.
    pub(crate) fn beside(path: &Path) -> io::Result<Keeps> {
        let file = Keeps::of(path)?;
        let writers = |mode: u32| 0o600 | ((mode & 0o020) * 3) | ((mode & 0o002) * 3);
        Ok(Keeps { mode: file.mode.map(writers), ..file })
    }

    /// Creates a file that stays private until [`Keeps::give`] sets its mode.
    pub(super) fn create(self, path: &Path) -> io::Result<File> {
        let mode = if self.mode.is_some() { 0o600 } else { 0o666 };
        File::options().write(true).create_new(true).mode(mode).open(path)
    }

    pub(super) fn give(self, file: &File) -> io::Result<()> {
        let Some(mut mode) = self.mode else { return Ok(()) };
        if let Some((owner, group)) = self.owner {
            let kept = fchown(file, Some(owner), Some(group)).or_else(|_| fchown(file, None, Some(group)));
            if kept.is_err() {
                // The file is of another group now, which could do no more than anybody else.
                mode &= !0o070 | ((mode & 0o007) << 3);
            }
        }
        // After the owner, whose change takes some bits away.
        file.set_permissions(Permissions::from_mode(mode))
    }
}

/// Makes the name of a new or renamed file survive a power cut.
pub(crate) fn sync_name(path: &Path) -> io::Result<()> {
    File::open(super::directory(path))?.sync_all()
}
