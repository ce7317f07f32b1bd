//! Names and reads the files of a backup.

use std::fs::File;
use std::io::{self, BufReader, Read};
use std::path::{Path, PathBuf};

use palisade_datadir::directory::{DirectoryError, failed};
use palisade_os::bulk::{PIECE, Pace};
use palisade_types::ShardId;
use palisade_wal::{BackupError, BackupHeader, BackupReader};

pub(crate) fn parent(path: &Path) -> &Path {
    path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

pub(crate) fn file_of(dir: &Path, shard: ShardId) -> PathBuf {
    dir.join(format!("shard-{shard}.backup"))
}

/// The shard whose file has this name.
pub(crate) fn shard_named(name: &str) -> Option<ShardId> {
    let digits = name.strip_prefix("shard-")?.strip_suffix(".backup")?;
    digits.parse().ok().filter(|number: &u32| number.to_string() == digits).map(ShardId)
}

pub(crate) fn names(dir: &Path) -> Result<Vec<String>, DirectoryError> {
    let name = |entry: std::fs::DirEntry| entry.file_name().to_string_lossy().into_owned();
    let names = std::fs::read_dir(dir).and_then(|all| all.map(|entry| entry.map(name)).collect());
    names.map_err(failed(dir, "read the directory"))
}

/// The shards that have a file there, rising.
pub(crate) fn shards_in(dir: &Path) -> Result<Vec<ShardId>, DirectoryError> {
    let mut shards: Vec<ShardId> = names(dir)?.iter().filter_map(|name| shard_named(name)).collect();
    shards.sort();
    Ok(shards)
}

/// Reads no more than the header.
pub(crate) fn header_of(file: &Path) -> Result<BackupHeader, BackupError> {
    let mut pull = pull_from(File::open(file).map_err(|e| BackupError::Unreadable(e.to_string()))?);
    Ok(BackupReader::begin(&mut pull)?.header().clone())
}

/// Reads a file as [`palisade_wal::BackupReader`] wants it.
pub(crate) fn pull_from(file: impl Read) -> impl FnMut(&mut [u8]) -> Result<usize, String> {
    let mut file = BufReader::with_capacity(1 << 20, file);
    move |to| {
        let mut read = 0;
        while read < to.len() {
            match file.read(&mut to[read..]) {
                Ok(0) => break,
                Ok(n) => read += n,
                Err(e) if e.kind() == std::io::ErrorKind::Interrupted => {}
                Err(e) => return Err(e.to_string()),
            }
        }
        crate::tally::READ.add(read);
        Ok(read)
    }
}

/// The same for a file that may share its disk with the log of a running node.
pub(crate) fn pull_paced(file: &Path) -> Result<impl FnMut(&mut [u8]) -> Result<usize, String>, BackupError> {
    let file = File::open(file).map_err(|e| BackupError::Unreadable(e.to_string()))?;
    Ok(pull_from(PacedFile { file, pace: Pace::beside_unknown_log(), piece: Vec::new() }))
}

/// A new backup has left the page cache, so reading it back is bulk I/O too.
struct PacedFile {
    file: File,
    pace: Pace,
    piece: Vec<u8>,
}

impl Read for PacedFile {
    fn read(&mut self, to: &mut [u8]) -> io::Result<usize> {
        self.piece.clear();
        let read = self.pace.read(&self.file, to.len().min(PIECE), &mut self.piece)?;
        to[..read].copy_from_slice(&self.piece);
        Ok(read)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_backup_is_read_back_whole_and_piece_by_piece() {
        let dir = tempfile::tempdir().unwrap();
        let bytes: Vec<u8> = (0..2 * PIECE + 5).map(|n| (n % 251) as u8).collect();
        std::fs::write(dir.path().join("file"), &bytes).unwrap();
        let file = File::open(dir.path().join("file")).unwrap();
        let mut paced = PacedFile { file, pace: Pace::beside_unknown_log(), piece: Vec::new() };
        let mut read = vec![0; bytes.len()];
        assert_eq!(paced.read(&mut read).unwrap(), PIECE);
        read.truncate(PIECE);
        paced.read_to_end(&mut read).unwrap();
        assert!(read == bytes && paced.pace.moved() >= bytes.len() as u64);
    }
}
