//! The parts of a backup of a running cluster. One node names them. They are then fetched from that node, or
//! from any other that still has them.

use crate::codec::{DecodeError, Reader, Writer};
use crate::ids::{ClusterId, LogIndex, NodeId, ShardId};
use crate::limits::ClusterLimits;
use crate::name::Name;
use crate::snapshot::{Edge, SnapshotId};

/// The most bytes of blocks in one answer, unless a single block is longer.
pub const BACKUP_BLOCKS_BYTES: usize = 256 << 10;

/// A shard's state up to an index, as the newest snapshot of the node that answers and the blocks behind it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BackupPlan {
    /// Who answers.
    pub node: NodeId,
    pub cluster: ClusterId,
    /// The cluster's name.
    pub name: Name,
    /// How many shards it has.
    pub shards: u32,
    /// The shard whose state this is.
    pub shard: ShardId,
    /// The limits under which the state was made.
    pub limits: ClusterLimits,
    /// Where it ends: all up to here is committed.
    pub end: Edge,
    /// Where it begins; without one, with the first block of the log.
    pub snapshot: Option<SnapshotId>,
    /// How many blocks lie between the two.
    pub blocks: u64,
}

impl BackupPlan {
    /// The last index that the blocks come behind.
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
    /// [`DecodeError`].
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
