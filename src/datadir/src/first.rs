//! Writes the state with which a restored shard begins.

use std::os::unix::fs::FileExt;
use std::path::Path;

use palisade_types::SnapshotId;
use palisade_wal::{FirstFile, first_files};

use crate::directory::{DirectoryError, create_private, failed, sync_dir};
use crate::format::read_random;
use crate::shards::ShardDir;

/// Writes the snapshot, the first segment and the hard state of a new shard.
///
/// # Errors
/// When the system refuses.
pub fn write_state(of: &ShardDir, id: SnapshotId, chunks: &[Vec<u8>]) -> Result<(), DirectoryError> {
    let files = first_files(&of.identity, of.shard, id, chunks, [draw()?, draw()?]);
    files.into_iter().try_for_each(|part| write(&of.dir, part))
}

fn draw() -> Result<u128, DirectoryError> {
    let mut bytes = [0; 16];
    read_random(&mut bytes)?;
    Ok(u128::from_le_bytes(bytes))
}

/// Makes a file durable under its name, whole or not at all.
fn write(dir: &Path, part: FirstFile<'_>) -> Result<(), DirectoryError> {
    let path = dir.join(&part.name);
    let beside = dir.join(format!("{}.tmp", part.name));
    let file = create_private(&beside).map_err(failed(&beside, "create"))?;
    for (offset, buffers) in part.parts {
        let mut at = offset;
        for buffer in buffers {
            file.write_all_at(&buffer, at).map_err(failed(&beside, "write"))?;
            at += buffer.len() as u64;
        }
    }
    file.sync_all().map_err(failed(&beside, "fsync"))?;
    std::fs::rename(&beside, &path).map_err(failed(&path, "rename"))?;
    sync_dir(path.parent().unwrap_or(dir))
}
