//! Reads a file on a system without Unix modes. The access control list of a secret is not checked.

use std::fs::File;
use std::path::Path;

use super::{Problem, Secrecy, read_all, unreadable};

pub(super) fn read(file: &Path, _: Secrecy) -> Result<Vec<u8>, Problem> {
    if !file.metadata().map_err(unreadable)?.is_file() {
        return Err(Problem::NoFile);
    }
    read_all(File::open(file).map_err(unreadable)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_regular_file_is_read() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("token");
        assert!(matches!(read(&file, Secrecy::Secret), Err(Problem::Inaccessible(_))));
        assert_eq!(read(dir.path(), Secrecy::Secret), Err(Problem::NoFile));
        std::fs::write(&file, "secret").unwrap();
        assert_eq!(read(&file, Secrecy::Secret).unwrap(), b"secret");
    }
}
