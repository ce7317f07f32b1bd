//! What the data that a restore replaces knows about the fences that resources have seen.

use std::path::{Path, PathBuf};

use palisade_datadir::directory::DirectorySource;
use palisade_datadir::shards::{ShardDir, shard_dirs};
use palisade_datadir::swap::is_of_swap;
use palisade_machine::Restore;
use palisade_types::{Epoch, Mutants};
use palisade_wal::salvage_shard;

/// The highest epoch in the snapshots of this directory, and of the old data that earlier restores have kept in it, and
/// where it was found. Only a restore moves the epochs far ahead, and a restore writes a snapshot, so the logs do not
/// matter. Data that cannot be read is passed over, because a restore is the remedy for that. The caller has locked `dir`.
pub fn highest_epoch(dir: &Path) -> Option<(Epoch, PathBuf)> {
    let kept =
        std::fs::read_dir(dir).ok()?.flatten().filter(|it| is_of_swap(&it.file_name().to_string_lossy()));
    let of_node = |node: PathBuf| Some((shard_dirs(&node).ok()?.iter().filter_map(of_shard).max()?, node));
    kept.map(|it| it.path()).chain([dir.to_owned()]).filter_map(of_node).max()
}

fn of_shard(ShardDir { shard, dir, identity }: &ShardDir) -> Option<Epoch> {
    let source = DirectorySource::new(dir);
    let intact = salvage_shard(&source, identity, *shard).ok()?;
    let (mut state, mut pushed) = (Restore::new(identity.limits, *shard, 0, Mutants::NONE), true);
    let mut push = |chunk: &[u8]| pushed = pushed && state.push(chunk).is_ok();
    intact.read_snapshot(&source, identity, *shard, &mut push).ok()?;
    let state = Some(state).filter(|_| pushed && intact.snapshot.is_some())?.finish().ok()?;
    // A restored node that has never had a leader has granted nothing, so a mistyped floor can still be corrected.
    state.provisional_since().is_none().then(|| state.highest_epoch())
}
