//! Replaces files durably, without making a private file accessible to more users.

use std::fs::{self, File, Metadata, OpenOptions, Permissions};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, PermissionsExt, fchown};
use std::path::{Path, PathBuf};

/// The most links on the way to a file, as Linux has it.
const LINKS_MAX: usize = 40;

/// The directory of a file.
fn directory(path: &Path) -> &Path {
    path.parent().filter(|dir| !dir.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

/// Where a path leads to when all symbolic links are followed. The file itself need not be there.
pub(crate) fn real_path(path: &Path) -> io::Result<PathBuf> {
    let mut path = path.to_owned();
    for _ in 0..LINKS_MAX {
        match fs::canonicalize(&path) {
            Err(e) if e.kind() == ErrorKind::NotFound => {}
            found => return found,
        }
        match (fs::read_link(&path), path.file_name()) {
            (Ok(target), _) => path = directory(&path).join(target),
            (Err(_), Some(name)) => return Ok(fs::canonicalize(directory(&path))?.join(name)),
            (Err(e), None) => return Err(e),
        }
    }
    Err(io::Error::other("too many symbolic links"))
}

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

    fn give(self, file: &File) -> io::Result<()> {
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

/// Makes a file anew, with this content, on stable storage.
pub(crate) fn write_durably(path: &Path, content: &[u8], keeps: Keeps) -> io::Result<()> {
    match fs::remove_file(path) {
        Err(e) if e.kind() != ErrorKind::NotFound => return Err(e),
        _ => {}
    }
    let private = if keeps.mode.is_some() { 0o600 } else { 0o666 };
    let mut file = OpenOptions::new().write(true).create_new(true).mode(private).open(path)?;
    file.write_all(content)?;
    keeps.give(&file)?;
    file.sync_all()
}

/// Puts a file in the place of another, on stable storage.
pub(crate) fn rename_durably(from: &Path, to: &Path) -> io::Result<()> {
    fs::rename(from, to)?;
    File::open(directory(to))?.sync_all()
}
