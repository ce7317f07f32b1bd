//! The option that chooses shards.

use clap::Args;
use palisade_types::shards::all_shards;
use palisade_types::{SHARDS_MAX, ShardId};

use crate::exit::Failure;

/// The shards that a command is about.
#[derive(Args, Debug, Clone, Default)]
pub(crate) struct ShardsArg {
    /// Apply the command only to these shards, such as 2,3 [default: all].
    #[arg(long, value_name = "SHARDS", value_delimiter = ',', value_parser = shard)]
    pub(crate) shard: Vec<ShardId>,
}

fn shard(text: &str) -> Result<ShardId, String> {
    let number = text.trim().parse().ok().filter(|number| *number < SHARDS_MAX);
    number.map(ShardId).ok_or_else(|| {
        format!("expected comma-separated shard numbers from 0 to {}, such as 2,3", SHARDS_MAX - 1)
    })
}

impl ShardsArg {
    /// Those that are meant in a cluster of so many, each once and in rising order.
    ///
    /// # Errors
    /// With 64 for a shard that the cluster does not have.
    pub(crate) fn among(&self, shards: u32) -> Result<Vec<ShardId>, Failure> {
        if let Some(beyond) = self.shard.iter().find(|shard| shard.0 >= shards) {
            let has =
                if shards == 1 { "only shard 0".to_owned() } else { format!("shards 0 to {}", shards - 1) };
            return Err(Failure::usage(format!("invalid --shard {beyond}: this cluster has {has}")));
        }
        Ok(all_shards(shards).filter(|shard| self.shard.is_empty() || self.shard.contains(shard)).collect())
    }
}
