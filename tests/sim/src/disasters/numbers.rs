//! D1 and D2: the numbers that clients are shown, held against those from before the last disaster.

use std::collections::BTreeSet;

use palisade_types::{Fence, Key, Revision, ShardId, shard_of};

use crate::check::{Checked, demand};

/// A double holds all lower numbers exactly.
const EXACT: u64 = 1 << 53;
/// So many that each of four shards has some.
const KEYS: usize = 24;

/// The highest epoch of a key, and the highest revision of any shard that has had the key.
#[derive(Clone, Copy, Default)]
struct Highest {
    epoch: u64,
    revision: u64,
}

pub(super) struct Numbers {
    keys: Vec<Key>,
    shards: u32,
    ever: [Highest; KEYS],
    /// At the last disaster.
    before: [Highest; KEYS],
    /// For each number of a shard, all revisions that clients were shown.
    shown: [BTreeSet<Revision>; 4],
}

impl Numbers {
    pub(super) fn new() -> Numbers {
        let keys = (0..KEYS).map(|n| Key::new(&format!("k{n}")).expect("a name")).collect();
        let (ever, before, shown) = Default::default();
        Numbers { keys, shards: 1, ever, before, shown }
    }

    /// A cluster of so many shards begins, or comes back.
    pub(super) fn on_recovery(&mut self, shards: u32) {
        (self.shards, self.before) = (shards, self.ever);
    }

    fn places(&self, shard: ShardId) -> Vec<usize> {
        (0..KEYS).filter(|at| shard_of(&self.keys[*at], self.shards) == shard).collect()
    }

    pub(super) fn keys_of(&self, shard: ShardId) -> Vec<&Key> {
        self.places(shard).into_iter().map(|at| &self.keys[at]).collect()
    }

    /// The revisions above `kept` that clients were shown, in order.
    pub(super) fn shown_after(&self, shard: ShardId, kept: Revision) -> Vec<Revision> {
        self.shown[shard.0 as usize].iter().copied().filter(|it| *it > kept).collect()
    }

    pub(super) fn on_fence(&mut self, fence: &Fence) -> Checked {
        let at = self.keys.iter().position(|key| key == fence.key()).expect("a known key");
        let (epoch, before) = (fence.epoch().0, self.before[at].epoch);
        self.ever[at].epoch = self.ever[at].epoch.max(epoch);
        demand(epoch < EXACT, "D2", || format!("{fence} is not exact in a double"))?;
        demand(epoch > before, "D1", || format!("{fence} is granted, but {before} was before the disaster"))
    }

    /// A shard shows a revision. Up to `kept`, that may be a revision of the data that the disaster has left.
    pub(super) fn on_revision(
        &mut self,
        shard: ShardId,
        what: &str,
        revision: Revision,
        kept: Revision,
    ) -> Checked {
        let mut before = 0;
        for at in self.places(shard) {
            before = self.before[at].revision.max(before);
            self.ever[at].revision = self.ever[at].revision.max(revision.0);
        }
        self.shown[shard.0 as usize].insert(revision);
        demand(revision.0 < EXACT, "D2", || format!("the revision {revision} is not exact in a double"))?;
        demand(revision.0 > before || revision <= kept, "D1", || {
            format!(
                "{what} in shard {shard} has the revision {revision}, but {before} was before the disaster"
            )
        })
    }
}
