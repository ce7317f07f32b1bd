//! Replaces files durably, without making a private file accessible to more users.

#[cfg(any(test, not(unix)))]
mod portable;
#[cfg(unix)]
mod unix;

use std::fs;
use std::io::{self, ErrorKind, Write};
use std::path::{Path, PathBuf};

#[cfg(not(unix))]
pub(crate) use portable::{Keeps, sync_name};
#[cfg(unix)]
pub(crate) use unix::{Keeps, sync_name};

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

/// Makes a file anew, with this content, on stable storage.
pub(crate) fn write_durably(path: &Path, content: &[u8], keeps: Keeps) -> io::Result<()> {
    match fs::remove_file(path) {
        Err(e) if e.kind() != ErrorKind::NotFound => return Err(e),
        _ => {}
    }
    let mut file = keeps.create(path)?;
    file.write_all(content)?;
    keeps.give(&file)?;
    file.sync_all()
}

/// Puts a file in the place of another, on stable storage.
pub(crate) fn rename_durably(from: &Path, to: &Path) -> io::Result<()> {
    fs::rename(from, to)?;
    sync_name(to)
}
