//! What the data that a restore replaces knows about the fences that resources have seen.

use std::path::{Path, PathBuf};

use palisade_datadir::directory::DirectorySource;
use palisade_datadir::shards::{ShardDir, shard_dirs};
use palisade_datadir::swap::is_of_swap;
use palisade_machine::{EpochLead, Machine, Restore};
use palisade_shard::{FirstStates, lead_of};
use palisade_types::{Epoch, Mutants, ShardId};
use palisade_wal::{IDENTITY_FILE, salvage_shard, shard_dir};

/// How a restore compares with a node's directory, and with the old data that earlier restores have kept there.
#[derive(Debug, Default)]
pub struct Replaced {
    /// If any of that data is further ahead of the date than the new cluster would be: the floor that the restore
    /// needs, and the directory of that data.
    pub ahead: Option<(Epoch, PathBuf)>,
    /// The directories in which a shard could not be read.
    pub unreadable: Vec<PathBuf>,
}

impl Replaced {
    /// The caller has locked `dir`.
    pub fn compare(dir: &Path, new: &FirstStates) -> Replaced {
        let entries = std::fs::read_dir(dir).into_iter().flatten().flatten();
        let kept = entries.filter(|it| is_of_swap(&it.file_name().to_string_lossy())).map(|it| it.path());
        // The identity may be lost. The other names are those of the first shard, alone or among several.
        let names = [IDENTITY_FILE, &shard_dir(ShardId(0)), &ShardId(0).to_string()];
        let has_data = |node: &PathBuf| names.iter().any(|name| node.join(name).exists());
        let floor_for = |old: &ShardDir| {
            let heir = &new.shards[old.shard.0 as usize % new.shards.len()];
            Some(read_lead(old)?.and_then(|lead| heir.lead.floor_to_match(lead)))
        };
        let mut found = Replaced::default();
        for node in kept.chain([dir.to_owned()]).filter(has_data) {
            let floors: Vec<_> =
                shard_dirs(&node).map_or(vec![None], |all| all.iter().map(floor_for).collect());
            let highest = floors.iter().flatten().flatten().max();
            found.ahead = found.ahead.max(highest.map(|floor| (*floor, node.clone())));
            found.unreadable.extend(floors.contains(&None).then_some(node));
        }
        found
    }
}

/// The result of [`lead_of`], unless the shard is unreadable.
fn read_lead(ShardDir { shard, dir, identity }: &ShardDir) -> Option<Option<EpochLead>> {
    let source = DirectorySource::new(dir);
    let intact = salvage_shard(&source, identity, *shard).ok()?;
    let mut state = Machine::new(identity.limits, *shard, 0, Mutants::NONE);
    if intact.snapshot.is_some() {
        let (mut read, mut pushed) = (Restore::new(identity.limits, *shard, 0, Mutants::NONE), true);
        let mut push = |chunk: &[u8]| pushed = pushed && read.push(chunk).is_ok();
        intact.read_snapshot(&source, identity, *shard, &mut push).ok()?;
        state = pushed.then_some(read)?.finish().ok()?;
    }
    lead_of(state, &intact.blocks, intact.end()?.clock_ms).ok()
}
