//! What a shard is configured with.

use core::time::Duration;

use palisade_types::block::COMMANDS_MAX;
use palisade_types::{Charter, ClusterLimits, ClusterVersion, LogIndex, Members, Mutants, NodeId, ShardId};

use crate::watch::WatchConfig;

/// The configuration of a shard. All sizes and times are this node's own, but for `limits`.
#[derive(Clone, Debug)]
pub struct ShardConfig {
    pub node: NodeId,
    pub shard: ShardId,
    /// The consensus.
    pub raft: palisade_raft::Config,
    /// The log.
    pub wal: palisade_wal::WalConfig,
    /// Replicated limits, equal on all nodes.
    pub limits: ClusterLimits,
    /// The highest version of the cluster that this node supports: that of its build, unless an operator
    /// holds it back.
    pub supports: ClusterVersion,
    /// The version that every member is taken to support, and to which a leader raises the cluster before it serves.
    /// Only tests lower it, so that they can try a rolling upgrade to the newest version.
    pub serves_from: ClusterVersion,
    /// The version that a new cluster begins with. Only tests of stored data lower it.
    pub begins_at: ClusterVersion,
    /// The seed of the hash of in-memory tables; order never depends on it.
    pub hash_seed: u64,
    /// The boot counter, for the status.
    pub boot: u64,
    /// Beyond so many bytes of log on this node's disk, new sessions and acquires are refused with `QuotaExceeded`. Snapshots
    /// are taken early enough for that not to happen, and at once when it is near.
    pub log_bytes_max: u64,
    /// Within the TTL, 1 % and this a silent session is gone. It falls due after half
    /// of it; the other half is for reading what has arrived, for the confirmation and for the log.
    /// Default 1 s.
    pub expiry_slack: Duration,
    /// Cores that own sockets of clients of this shard; each answers [`crate::Actions::drain`].
    pub client_cores: u16,
    /// Releases of ended sessions, in keys a second. Default 20,000.
    pub releases_per_second: u64,
    /// Reads that ask for it may be answered by lease; what that takes of the consensus is in
    /// `raft.leases`. The driver then hands in a second clock ([`crate::Shard::lease_time`]).
    pub lease_reads: bool,
    /// How many clients the driver admits. The shard only reports this limit.
    pub connections_max: usize,
    /// Commands in hand before new ones are deferred; releases may go to twice that.
    pub in_hand_max: usize,
    /// So many are taken however slowly blocks commit, and more only if they commit in time. A large command counts as
    /// several. Default: a full block.
    pub in_hand_min: usize,
    /// The bytes of deferred releases, and again of other deferred requests, beyond which the answer is `Busy`. Default
    /// 64 MiB.
    pub deferred_bytes_max: usize,
    /// The same limit for the number of one connection's requests, releases aside. It should be below the number of
    /// unanswered requests that a client may have, so that the client can still send a release.
    pub deferred_per_connection: usize,
    /// While a session is unheard, a leader logs the ages of leaderships so often, or more seldom if it has led for long.
    /// Default 250 ms.
    pub ages_every: Duration,
    /// A pause of this node longer than this is credited to every session.
    pub stall_min: Duration,
    /// Under load a block is sealed once it holds so many commands …
    pub block_commands: u32,
    /// … or when the budget has a block, which it gains so often. It gains less on a slow disk.
    pub block_gap: Duration,
    /// While fewer commands than this are unanswered at a time, the load is light. A block is then sealed at
    /// once if it comes from a busy session, or passes a lock to a waiter.
    pub light_commands: u32,
    /// No further block is applied in a turn once so many commands were.
    pub commands_per_turn: u32,
    /// A snapshot is taken whenever the log has grown by so much on a disk since the last; by half of what the state has, if
    /// that is more; and by an eighth of `log_bytes_max` in any case. Both should be equal on all nodes, so that they take
    /// theirs at the same places and one can go on with what another has sent. Default 64 MiB.
    pub snapshot_bytes: u64,
    /// A leader keeps so many bytes of blocks in memory for a follower that catches up from a snapshot, or four times what
    /// lies between two snapshots. A backup delays the next snapshot until the log on disk has that size, or half of
    /// `log_bytes_max`. Default 512 MiB.
    pub snapshot_hold_bytes: u64,
    /// Chunks of snapshots that are made, or taken in, in one turn. A large chunk counts as several, and a snapshot that
    /// falls behind the log gets more. Default 2.
    pub snapshot_slices: u32,
    /// Replicas compare what the log has come to whenever so many of its entries were applied. Must be equal on
    /// all nodes. Default 4,096.
    pub compare_every: u64,
    /// Watches.
    pub watch: WatchConfig,
    /// The driver keeps a [history](crate::history) of the grants that end. Default false.
    pub keeps_history: bool,
    /// How the cluster began. Without it its members can be neither told nor changed.
    pub founding: Option<Founding>,
    /// Clients prove their names here. Only then does a node that joins keep its status from them. Default false.
    pub authenticates: bool,
    /// For tests of what notices it: a bit of the state changes in memory once this entry is applied. Ignored
    /// unless [`Mutants::ENABLED`].
    pub harm_at: Option<LogIndex>,
    /// Bugs switched on in the simulator; none elsewhere.
    pub mutants: Mutants,
}

/// The log reaches back over two snapshots, and grows until the next is durable: so many times what lies between two of
/// them are below its limit.
const INTERVALS_OF_LOG: u64 = 8;

impl ShardConfig {
    /// How much of the log lies between two snapshots of a state of this size, by the account. What they write stays in
    /// proportion to what the log does: a snapshot of locks has about a third of what the account says.
    pub fn snapshot_every(&self, state_bytes: u64) -> u64 {
        self.snapshot_bytes.max(state_bytes / 2).min(self.log_bytes_max / INTERVALS_OF_LOG)
    }

    /// The same on disk, with padding. Padding needs no replay, but a start must read it, so it only doubles the limit.
    pub(crate) fn snapshot_span(&self, state_bytes: u64) -> u64 {
        self.snapshot_bytes.max(state_bytes).min(self.log_bytes_max / INTERVALS_OF_LOG)
    }

    /// A configuration with the defaults.
    pub fn new(
        node: NodeId,
        raft: palisade_raft::Config,
        wal: palisade_wal::WalConfig,
        limits: ClusterLimits,
    ) -> ShardConfig {
        // A leader is called at least once a heartbeat.
        let stall_min = Duration::from_millis(300).max(raft.heartbeat * 3);
        ShardConfig {
            node,
            shard: raft.shard,
            raft,
            wal,
            limits,
            supports: ClusterVersion::NEWEST,
            serves_from: ClusterVersion::OLDEST_SERVED,
            begins_at: ClusterVersion::LEAPS,
            hash_seed: 0,
            boot: 0,
            log_bytes_max: 8 << 30,
            expiry_slack: Duration::from_secs(1),
            client_cores: 1,
            releases_per_second: 20_000,
            lease_reads: false,
            connections_max: 100_000,
            in_hand_max: 50_000,
            in_hand_min: COMMANDS_MAX,
            deferred_bytes_max: 64 << 20,
            deferred_per_connection: 1_000,
            ages_every: Duration::from_millis(250),
            stall_min,
            block_commands: 512,
            block_gap: Duration::from_micros(625),
            light_commands: 128,
            commands_per_turn: 1_024,
            snapshot_bytes: 64 << 20,
            snapshot_hold_bytes: 512 << 20,
            snapshot_slices: 2,
            compare_every: 4_096,
            watch: WatchConfig::default(),
            keeps_history: false,
            founding: None,
            authenticates: false,
            harm_at: None,
            mutants: Mutants::NONE,
        }
    }
}

/// The cluster as it was formed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Founding {
    /// What never changes.
    pub charter: Charter,
    /// The members it began with. None at a node that has joined later: it learns from the log who they are.
    pub members: Members,
}
