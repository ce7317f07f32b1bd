//! Requests for other shards. Two shards that granted one key would make two holders, so no node relies on the routing of
//! its clients.

use alloc::format;

use palisade_types::{Mutant, Refusal, ShardId, shard_of};
use palisade_wire::{Keys, Request};

use crate::config::ShardConfig;
use crate::refusals::bad;

/// Why a request is none for this shard.
pub(crate) fn refusal(config: &ShardConfig, request: &Request) -> Option<Refusal> {
    let (own, shards) = (config.shard, config.wal.shards);
    let elsewhere =
        |home: ShardId| format!("belongs to shard {home} of {shards}, but was sent to shard {own}");
    if let Some(key) = request.routed_by()
        && let home = shard_of(key, shards)
        && home != own
        && !config.mutants.has(Mutant::OtherShardsKeyTaken)
    {
        return Some(bad(format!("the key or resource {}", elsewhere(home))));
    }
    if let Keys::Written(write) = request.keys()
        && let Err(stray) = write.check_shard(shards)
    {
        return Some(bad(stray));
    }
    // This shard would call it forgotten, while it may live. One of no shard at all is just unknown.
    let session = request.find_session(|session| session.shard != own && session.shard.0 < shards)?;
    Some(bad(format!("session {session} {}", elsewhere(session.shard))))
}
