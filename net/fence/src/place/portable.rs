//! The counterpart of `unix.rs` for Windows.

use std::fs::File;
use std::io;
use std::path::Path;

/// A new file keeps nothing of the file that it replaces. It inherits the access control list of its directory.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Keeps;

impl Keeps {
    pub(crate) fn of(_: &Path) -> io::Result<Keeps> {
        Ok(Keeps)
    }

    pub(crate) fn beside(path: &Path) -> io::Result<Keeps> {
        Keeps::of(path)
    }

    pub(super) fn create(self, path: &Path) -> io::Result<File> {
        File::create_new(path)
    }

    pub(super) fn give(self, _: &File) -> io::Result<()> {
        Ok(())
    }
}

/// Flushes the file and its metadata under the new name, because `File::open` cannot open a directory on Windows.
pub(crate) fn sync_name(path: &Path) -> io::Result<()> {
    File::options().write(true).open(path)?.sync_all()
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use super::*;

    #[test]
    fn a_file_is_created_once_and_keeps_its_content_when_it_is_synced() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("data");
        assert!(sync_name(&path).is_err());
        let keeps = Keeps::beside(&path).unwrap();
        let mut file = keeps.create(&path).unwrap();
        file.write_all(b"content").unwrap();
        keeps.give(&file).unwrap();
        sync_name(&path).unwrap();
        assert!(keeps.create(&path).is_err());
        assert_eq!(std::fs::read(&path).unwrap(), b"content");
    }
}
