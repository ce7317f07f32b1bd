//! Writes the state with which a restored shard begins.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;

use palisade_types::SnapshotId;
use palisade_wal::{FirstFile, first_files};

use crate::directory::{DirectoryError, write_new_with};
use crate::format::random_bytes;
use crate::shards::ShardDir;

/// Writes the snapshot, the first segment and the hard state of a new shard.
///
/// # Errors
/// When the system refuses.
pub fn write_state(of: &ShardDir, id: SnapshotId, chunks: &[Vec<u8>]) -> Result<(), DirectoryError> {
    let draw = || random_bytes().map(u128::from_le_bytes);
    let files = first_files(&of.identity, of.shard, id, chunks, [draw()?, draw()?]);
    files
        .into_iter()
        .try_for_each(|part| write_new_with(&of.dir, &part.name.clone(), |file| fill(file, part)))
}

fn fill(file: &File, part: FirstFile<'_>) -> io::Result<()> {
    for (mut at, buffers) in part.parts {
        for buffer in buffers {
            file.write_all_at(&buffer, at)?;
            at += buffer.len() as u64;
        }
    }
    Ok(())
}
