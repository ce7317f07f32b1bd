//! What the data that a restore replaces knows about the fences that resources have seen.

use std::path::{Path, PathBuf};

use palisade_datadir::directory::DirectorySource;
use palisade_datadir::shards::{ShardDir, shard_dirs};
use palisade_datadir::swap::is_of_swap;
use palisade_machine::Restore;
use palisade_types::{Epoch, Mutants, ShardId};
use palisade_wal::{IDENTITY_FILE, salvage_shard, shard_dir};

/// The epochs in a node's directory, and in the old data that earlier restores have kept there. Only a restore moves the
/// epochs far ahead, and a restore writes a snapshot, so the logs do not matter.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct OldEpochs {
    /// The highest epoch, and the directory that has it.
    pub highest: Option<(Epoch, PathBuf)>,
    /// The directories in which a shard could not be read.
    pub unreadable: Vec<PathBuf>,
}

impl OldEpochs {
    /// The caller has locked `dir`.
    pub fn read(dir: &Path) -> OldEpochs {
        let entries = std::fs::read_dir(dir).into_iter().flatten().flatten();
        let kept = entries.filter(|it| is_of_swap(&it.file_name().to_string_lossy())).map(|it| it.path());
        // The identity may be lost. The other names are those of the first shard, alone or among several.
        let names = [IDENTITY_FILE, &shard_dir(ShardId(0)), &ShardId(0).to_string()];
        let has_data = |node: &PathBuf| names.iter().any(|name| node.join(name).exists());
        let mut old = OldEpochs::default();
        for node in kept.chain([dir.to_owned()]).filter(has_data) {
            let epochs: Vec<_> =
                shard_dirs(&node).map_or(vec![None], |shards| shards.iter().map(of_shard).collect());
            old.highest = old.highest.max(epochs.iter().flatten().max().map(|epoch| (*epoch, node.clone())));
            old.unreadable.extend(epochs.contains(&None).then_some(node));
        }
        old
    }
}

fn of_shard(ShardDir { shard, dir, identity }: &ShardDir) -> Option<Epoch> {
    let source = DirectorySource::new(dir);
    let intact = salvage_shard(&source, identity, *shard).ok()?;
    if intact.snapshot.is_none() {
        // A log that is usable without a snapshot was never restored.
        return intact.end().map(|_| Epoch(0));
    }
    let (mut state, mut pushed) = (Restore::new(identity.limits, *shard, 0, Mutants::NONE), true);
    let mut push = |chunk: &[u8]| pushed = pushed && state.push(chunk).is_ok();
    intact.read_snapshot(&source, identity, *shard, &mut push).ok()?;
    let state = pushed.then_some(state)?.finish().ok()?;
    // A restored node that has never had a leader has granted nothing, so a mistyped floor can still be corrected.
    Some(if state.provisional_since().is_some() { Epoch(0) } else { state.highest_epoch() })
}
