//! The parts of a backup of a running cluster. One node names them. They are then fetched from that node, or
//! from any other that still has them.

use crate::base::ids::{ClusterId, LogIndex, NodeId, ShardId};
use crate::base::layout::{Custom, Field};
use crate::base::name::Name;
use crate::capacity::limits::ClusterLimits;
use crate::layout;
use crate::log::snapshot::{Edge, SnapshotId};

/// The most bytes of blocks in one answer, unless a single block is longer.
pub const BACKUP_BLOCKS_BYTES: usize = 256 << 10;

/// The parts of a backup of one shard: the newest snapshot of the answering node, and the log blocks after that
/// snapshot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BackupPlan {
    /// The node that made the plan.
    pub node: NodeId,
    pub cluster: ClusterId,
    /// The cluster's name.
    pub name: Name,
    /// The number of shards in the cluster.
    pub shards: u32,
    /// The shard that this plan covers.
    pub shard: ShardId,
    /// The cluster limits under which the state was built.
    pub limits: ClusterLimits,
    /// The end of the backup. Everything up to this point is committed.
    pub end: Edge,
    /// The snapshot that the backup starts with. If `None`, the backup starts with the first block of the log.
    pub snapshot: Option<SnapshotId>,
    /// The number of log blocks between the snapshot and `end`.
    pub blocks: u64,
}

impl BackupPlan {
    /// The log index after which the blocks start.
    pub fn start(&self) -> LogIndex {
        self.snapshot.map_or(LogIndex(0), |id| id.last)
    }
}

layout! {
    pub struct BackupPlan { node, cluster, name, shards, shard, limits, end, snapshot as SNAPSHOT, blocks }
}

/// A usual option, except for its name in errors.
const SNAPSHOT: Custom<Option<SnapshotId>> =
    Custom(|w, id| id.put(w), |r| r.bool("a snapshot")?.then(|| SnapshotId::decode(r)).transpose());
