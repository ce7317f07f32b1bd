//! The parts of a backup of a running cluster. One node names them. They are then fetched from that node, or
//! from any other that still has them.

use crate::base::codec::{DecodeError, Reader, Writer};
use crate::base::ids::{ClusterId, LogIndex, NodeId, ShardId};
use crate::base::name::Name;
use crate::capacity::limits::ClusterLimits;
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

    /// Appends the encoding.
    pub fn encode(&self, w: &mut Writer<'_>) {
        w.u32(self.node.0);
        w.u128(self.cluster.0);
        w.name(&self.name);
        w.u32(self.shards);
        w.u32(self.shard.0);
        self.limits.encode(w.0);
        self.end.encode(w);
        w.bool(self.snapshot.is_some());
        if let Some(id) = &self.snapshot {
            id.encode(w);
        }
        w.u64(self.blocks);
    }

    /// Reads what [`BackupPlan::encode`] wrote.
    ///
    /// # Errors
    /// Fails if the bytes do not start with a valid encoding.
    pub fn decode(r: &mut Reader<'_>) -> Result<BackupPlan, DecodeError> {
        Ok(BackupPlan {
            node: NodeId(r.u32()?),
            cluster: ClusterId(r.u128()?),
            name: r.name()?,
            shards: r.u32()?,
            shard: ShardId(r.u32()?),
            limits: ClusterLimits::decode(r)?,
            end: Edge::decode(r)?,
            snapshot: if r.bool("a snapshot")? { Some(SnapshotId::decode(r)?) } else { None },
            blocks: r.u64()?,
        })
    }
}
