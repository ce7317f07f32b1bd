//! Backups of a running cluster. No node keeps a transfer in mind: a plan names a
//! snapshot and the committed blocks behind it, and then each piece is asked for by itself, of any node.
//! Snapshots and blocks are the same bytes on all of them, so a backup goes on where another node has the
//! same, and begins anew where it has not.
//!
//! That everything acknowledged before is in it is the business of the read: a plan is an answer like any
//! other, and a linearizable one stands at an index that was applied after a confirmation round.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::time::Duration;

use bytes::Bytes;
use palisade_types::reply::ReadMark;
use palisade_types::{
    BACKUP_BLOCKS_BYTES, BackupPlan, Block, ConnId, Edge, LogIndex, Mutant, Refusal, Reply, RequestId,
    SnapshotId, Time,
};
use palisade_wal::DiskResult;

use crate::action::{Actions, Note};
use crate::refusals::BUSY;
use crate::replica::Replica;
use crate::replica::queries::Read;

/// Chunks that are read for backups at a time: other nodes, who are behind, wait for the same disk.
const LENT_MAX: usize = 32;

/// Who takes a backup asks again within this time, or has gone.
const LENT_FOR: Duration = Duration::from_secs(5);

/// A chunk on its way from the disk to a client.
#[derive(Debug)]
struct Loan {
    conn: ConnId,
    request: RequestId,
    mark: ReadMark,
    id: SnapshotId,
}

/// What backups use of this node.
#[derive(Debug, Default)]
pub(crate) struct Lent {
    /// Until then no other snapshot is taken, lest a backup begin anew.
    until: Time,
    chunks: BTreeMap<u64, Loan>,
    /// The blocks between the two newest snapshots, if the newer one was finished during a backup.
    blocks: Vec<Block>,
}

impl Lent {
    /// Whether a backup is under way, for all that is known.
    pub(crate) fn is_in_use(&self, now: Time) -> bool {
        now < self.until
    }

    pub(crate) fn forget_if_unused(&mut self, now: Time) {
        if !self.is_in_use(now) {
            self.blocks = Vec::new();
        }
    }

    /// Empty unless all blocks after this index are kept.
    fn blocks_after(&self, index: LogIndex) -> &[Block] {
        let rest = &self.blocks[self.blocks.partition_point(|block| block.last() <= index)..];
        if rest.first().is_some_and(|block| block.first() <= index.next()) { rest } else { &[] }
    }
}

impl Replica {
    /// What a backup is to hold to be as new as the state here.
    pub(crate) fn plan_backup(&mut self, now: Time, read: ReadMark, out: &mut Actions) -> Reply {
        let snapshot = self.raft.snapshot();
        let start = snapshot.map_or(Edge::default(), |id| id.edge());
        if self.raft.base().index > start.index {
            // The newest snapshot has turned out to be unreadable, and the next is not taken yet. Others have theirs.
            return Reply::Refused(Refusal::NotLeader { leader: None });
        }
        self.snapshots.lent.until = now + LENT_FOR;
        // The bugs to be found.
        let upto = match &self.config.mutants {
            m if m.has(Mutant::BackupLacksLog) => start.index,
            m if m.has(Mutant::BackupHoldsUncommitted) => self.raft.status().last,
            // A leader's snapshot may be here whose state has not taken the place of this one's.
            _ => self.applied.max(start.index),
        };
        let blocks = self.raft.blocks_after(start.index).len() - self.raft.blocks_after(upto).len();
        let last = blocks.checked_sub(1).and_then(|at| self.raft.blocks_after(start.index).nth(at));
        let plan = BackupPlan {
            node: self.config.node,
            cluster: self.config.wal.cluster,
            name: self.config.wal.cluster_name.clone(),
            shards: self.config.wal.shards,
            shard: self.config.shard,
            limits: self.config.limits,
            end: last.map_or(start, Block::edge),
            snapshot,
            blocks: blocks as u64,
        };
        self.counters.backups += 1;
        out.notes.push(Note::BackupBegun { last: plan.end.index });
        Reply::BackupPlanned { read, plan: plan.into() }
    }

    /// Call it before Raft learns of a new snapshot and drops the blocks in it. A backup that was planned while that
    /// snapshot was being written needs them. The disk keeps the snapshot before it anyway.
    pub(crate) fn keep_lent_blocks(&mut self, now: Time, newest: SnapshotId) {
        if self.snapshots.lent.is_in_use(now) {
            let blocks = self.raft.blocks_after(self.raft.snapshot().map_or(LogIndex(0), |id| id.last));
            self.snapshots.lent.blocks = blocks.take_while(|it| it.last() <= newest.last).cloned().collect();
        }
    }

    /// The next blocks behind an index. All that was applied is committed, and nothing else is given.
    pub(crate) fn lend_blocks(
        &mut self,
        now: Time,
        read: ReadMark,
        after: LogIndex,
        upto: LogIndex,
    ) -> Reply {
        self.snapshots.lent.until = now + LENT_FOR;
        let kept = self.snapshots.lent.blocks_after(after);
        let in_log = kept.last().map_or(after, Block::last);
        if kept.is_empty() && after < self.raft.base().index {
            return Reply::Refused(Refusal::Compacted { oldest: read.revision });
        }
        let upto = if self.config.mutants.has(Mutant::BackupHoldsUncommitted) {
            upto
        } else {
            upto.min(self.applied)
        };
        let mut blocks: Vec<Bytes> = Vec::new();
        let mut room = BACKUP_BLOCKS_BYTES;
        let later = self.raft.blocks_after(in_log).take_while(|_| in_log >= self.raft.base().index);
        for block in kept.iter().chain(later).take_while(|block| block.last() <= upto) {
            let bytes = block.bytes();
            if bytes.len() > room && !blocks.is_empty() {
                break;
            }
            room = room.saturating_sub(bytes.len());
            blocks.push(bytes.clone());
        }
        Reply::Blocks { read, blocks }
    }

    /// Begins to read a chunk for a backup.
    pub(crate) fn read_lent(
        &mut self,
        now: Time,
        read: &Read,
        mark: ReadMark,
        id: SnapshotId,
        chunk: u32,
    ) -> Result<(), Refusal> {
        // The failed read of a chunk that never existed would look like damage.
        if chunk >= id.chunks {
            return Err(Refusal::Compacted { oldest: mark.revision });
        }
        let lent = &mut self.snapshots.lent;
        if lent.chunks.len() >= LENT_MAX {
            return Err(BUSY);
        }
        lent.until = now + LENT_FOR;
        let tag = self.snapshots.next_read();
        let loan = Loan { conn: read.conn, request: read.id, mark, id };
        self.snapshots.lent.chunks.insert(tag, loan);
        // The bug to be found: whatever is the newest will do.
        let newest = self.wal.snapshot().filter(|_| self.config.mutants.has(Mutant::BackupMixesSnapshots));
        self.wal.read_chunk(tag, newest.unwrap_or(id), chunk);
        Ok(())
    }

    /// The disk has read a chunk for a backup, or has it no more.
    pub(crate) fn lend_chunk(&mut self, tag: u64, result: DiskResult, out: &mut Actions) {
        let Some(loan) = self.snapshots.lent.chunks.remove(&tag) else { return };
        let reply = match result {
            Ok(chunk) => Reply::SnapshotChunk { read: loan.mark, chunk },
            Err(fault) => {
                self.chunk_unreadable(loan.id, fault, out);
                Reply::Refused(Refusal::Compacted { oldest: loan.mark.revision })
            }
        };
        out.replies.push((loan.conn, loan.request, reply));
    }
}
