//! The shard that a generator talks to.

use palisade_types::ShardId;
use palisade_types::shards::{all_shards, shard_address, shard_of};

/// One of so many shards.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Part {
    pub(crate) shard: ShardId,
    pub(crate) shards: u32,
}

impl Part {
    /// A cluster of one shard.
    pub(crate) const WHOLE: Part = Part { shard: ShardId(0), shards: 1 };

    pub(crate) fn all(shards: u32) -> impl Iterator<Item = Part> {
        all_shards(shards).map(move |shard| Part { shard, shards })
    }

    /// Its share of a number. All shares add up to that.
    pub(crate) fn share(self, total: u32) -> u32 {
        total / self.shards + u32::from(self.shard.0 < total % self.shards)
    }

    /// The same for a rate.
    pub(crate) fn rate(self, total: u64) -> u64 {
        let shards = u64::from(self.shards);
        total / shards + u64::from(u64::from(self.shard.0) < total % shards)
    }

    /// Where it listens on these nodes.
    pub(crate) fn endpoints(self, nodes: &[String]) -> Vec<String> {
        nodes.iter().filter_map(|node| shard_address(node, self.shard)).collect()
    }

    /// Five bytes. Keys that begin with them are in this shard.
    pub(crate) fn prefix(self) -> String {
        if self == Part::WHOLE {
            return "bench".to_owned();
        }
        let mut tags = (0..0x1000).map(|n| format!("{{{n:03x}}}"));
        tags.find(|tag| shard_of(tag, self.shards) == self.shard).expect("4,096 tags reach every shard")
    }
}

#[cfg(test)]
mod tests {
    use palisade_types::shards::SHARDS_MAX;

    use super::*;
    use crate::wire::template::KeyNames;

    #[test]
    fn every_shard_has_keys_of_the_usual_length_and_a_share_of_the_work() {
        for shards in 1..=SHARDS_MAX {
            assert_eq!(Part::all(shards).map(|part| part.share(100)).sum::<u32>(), 100);
            for part in Part::all(shards) {
                let key = KeyNames::of(part, 7, 24).name(shards).unwrap();
                assert_eq!((shard_of(&key, shards), key.len()), (part.shard, 24), "{key}");
            }
        }
    }
}
