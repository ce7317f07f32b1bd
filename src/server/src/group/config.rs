//! The settings of a shard, from those of its node.

use palisade_datadir::config::Config;
use palisade_shard::ShardConfig;
use palisade_types::{ClusterVersion, ShardId};
use palisade_wal::{Identity, WalConfig};

/// The most bytes of blocks in one message to a peer: with the largest block it still fits a frame.
const APPEND_BYTES_MAX: usize = 256 << 10;
/// Deferred requests leave one in so many of a connection's unanswered requests free, for releases.
const RELEASES_SHARE: usize = 64;
/// Room for an event with a key of the greatest length, and for an event with usual names.
const LARGE_EVENT_BYTES: usize = 640;
const USUAL_EVENT_BYTES: usize = 200;
/// At most so many of the events that are kept for watches get the larger room.
const LARGE_EVENTS_MAX: usize = 10_000;

/// `salt` and `hash_seed` are random.
pub(crate) fn shard_config(
    id: ShardId,
    config: &Config,
    identity: &Identity,
    salt: u64,
    hash_seed: u64,
) -> ShardConfig {
    let voters = if identity.is_founder() { identity.voters.clone() } else { Vec::new() };
    let mut raft = palisade_raft::Config::new(identity.node, id, voters);
    raft.set_times(config.heartbeat, config.election_min, config.election_max);
    raft.suspect_after = config.suspect_after.unwrap_or(raft.suspect_after);
    raft.leases = config.lease_reads;
    raft.append_bytes_max = APPEND_BYTES_MAX;
    raft.disk_stall = config.election_max;
    let mut wal = WalConfig::new(identity, id, salt);
    wal.segment_bytes = config.segment_bytes;
    wal.batch_bytes_max =
        wal.batch_bytes_max.min(usize::try_from(config.segment_bytes / 4).unwrap_or(usize::MAX));
    let mut shard = ShardConfig::new(identity.node, raft, wal, identity.limits);
    shard.hash_seed = hash_seed;
    shard.supports = config.hold_version.unwrap_or(ClusterVersion::NEWEST);
    shard.log_bytes_max = config.log_bytes_max;
    shard.snapshot_bytes = config.snapshot_bytes;
    // So much of the log stays in memory behind a snapshot, for nodes that are a little behind.
    shard.raft.log_keep_bytes = shard.snapshot_every(0) / 4;
    shard.lease_reads = config.lease_reads;
    shard.block_gap = config.batch_gap;
    // A node pays for the blocks of all its shards, and keys spread evenly over them. So it is the node's load that
    // counts as light or not.
    shard.light_commands = shard.light_commands.div_ceil(shard.wal.shards);
    shard.block_commands = config.batch_commands;
    shard.deferred_per_connection = config.inflight_max - config.inflight_max.div_ceil(RELEASES_SHARE);
    shard.watch.per_node = config.watches_max;
    shard.watch.per_connection = config.watches_per_connection;
    shard.watch.history_events = config.watch_history;
    let large = config.watch_history.min(LARGE_EVENTS_MAX);
    shard.watch.history_bytes =
        large * LARGE_EVENT_BYTES + (config.watch_history - large) * USUAL_EVENT_BYTES;
    shard
}
