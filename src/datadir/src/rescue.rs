//! What an operator can tell a stopped node that the node cannot find out. The caller holds the directory's lock.

use palisade_wal::{Note, Repair, recover_shard, repair_file, shard_dir, vouch_for_starts};

use crate::directory::{DirectoryError, DirectorySource, failed, sync_dir, with_boot, write_boot};
use crate::shards::ShardDir;

/// Records that the directory is not an old copy. Returns how many starts the shard has forgotten.
///
/// # Errors
/// See [`DirectoryError`].
pub fn vouch(shard: &ShardDir) -> Result<u64, DirectoryError> {
    let (forgotten, writes) = with_boot(&shard.dir, |bytes| vouch_for_starts(&shard.identity, bytes))?;
    write_boot(&shard.dir, &writes)?;
    Ok(forgotten)
}

/// The state of the end of a shard's log.
#[derive(Debug)]
pub enum Tail {
    Intact,
    /// The node has started with this tail in doubt.
    InDoubt(Repair),
    /// The last batch is unreadable, but no start has opened the log since, so the next start would find it again.
    Unopened,
    /// More than the last batch may be lost.
    Damaged(Repair),
}

/// Reads a shard's log.
///
/// # Errors
/// See [`DirectoryError`].
pub fn tail(shard: &ShardDir) -> Result<Tail, DirectoryError> {
    let found = recover_shard(&DirectorySource::new(&shard.dir), &shard.identity, shard.shard);
    let found = found.map_err(|error| DirectoryError::Recover { dir: shard.dir.clone(), error })?;
    Ok(match found.repair {
        None => Tail::Intact,
        Some(repair) if repair.is_anew() => Tail::Damaged(repair),
        Some(_) if found.notes.iter().any(|note| matches!(note, Note::SuspectTail { .. })) => Tail::Unopened,
        Some(repair) => Tail::InDoubt(repair),
    })
}

/// Makes a shard whose tail is [`Tail::InDoubt`] treat that tail as never acknowledged.
///
/// # Errors
/// See [`DirectoryError`].
pub fn drop_tail(shard: &ShardDir) -> Result<(), DirectoryError> {
    let marker = shard.dir.join(repair_file(shard.shard));
    std::fs::remove_file(&marker).map_err(failed(&marker, "unlink"))?;
    sync_dir(&shard.dir.join(shard_dir(shard.shard)))
}
