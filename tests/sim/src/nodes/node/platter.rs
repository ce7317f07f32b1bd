//! What a node has made durable, as the checkers read it from its disk.

use palisade_shard::Shard;
use palisade_types::{Block, LogIndex};
use palisade_wal::{DiskOp, hard_state_file, read_hard_state, read_snapshot, recover_with};

use super::SHARD;
use crate::check::raft::Entry;
use crate::check::{Checked, Violation, demand};
use crate::world::World;

/// Every so many completed writes, the log is recovered from the platter while the node runs.
const PLATTER_EVERY: u64 = 400;

/// Blocks found in a write: the checkers' own reading of what the log wrote, by nothing but the
/// block's format. (The whole platter is recovered now and then, and at the end, to see that this
/// reading misses nothing.)
fn blocks_in(op: &DiskOp) -> Vec<Block> {
    let DiskOp::Write { parts, .. } = op else { return Vec::new() };
    let mut found = Vec::new();
    for buffer in parts.iter().flat_map(|(_, buffers)| buffers) {
        let mut rest = buffer.clone();
        while let Ok(len) = Block::length_of(&rest)
            && len <= rest.len()
            && let Ok(block) = Block::decode(rest.split_to(len))
        {
            found.push(block);
        }
    }
    found
}

/// Where the log begins anew, if this writes a batch that says so (`wal/FORMAT.md`, Batch).
fn restart_in(op: &DiskOp) -> Option<LogIndex> {
    let DiskOp::Write { parts, .. } = op else { return None };
    let head = parts.iter().filter_map(|(_, buffers)| buffers.first());
    let head = head.into_iter().find(|head| head.len() >= 104 && head.starts_with(b"PBAT"))?;
    let restarts = head[6] & 2 != 0;
    restarts.then(|| LogIndex(u64::from_le_bytes(head[96..104].try_into().expect("eight bytes"))))
}

impl World {
    /// A snapshot that a node has is on its platter, whole.
    pub(super) fn look_at_snapshot(&mut self, node: usize) -> Checked {
        let n = &self.nodes[node];
        let Some(id) = n.shard.as_deref().and_then(Shard::snapshot) else { return Ok(()) };
        if self.raft.snapshot(node) == Some(id) {
            return Ok(());
        }
        read_snapshot(&n.disk.platter(), &n.identity, SHARD, id, |_| ())
            .map_err(|e| Violation::new("R8", format!("node {}'s snapshot is not on its disk: {e}", n.id)))?;
        self.snapshots += 1;
        self.raft.on_snapshot(node, id)
    }

    /// Tells the checkers what an operation has made durable.
    pub(super) fn on_platter(&mut self, node: usize, op: &DiskOp) -> Checked {
        let n = &mut self.nodes[node];
        n.writes += 1;
        let check_all = n.writes.is_multiple_of(PLATTER_EVERY);
        if op.file() == hard_state_file(SHARD) {
            let bytes = palisade_wal::Source::read(&n.disk.platter(), op.file())
                .map_err(|e| Violation::new("R9", e.to_string()))?;
            let hard_state = read_hard_state(&n.identity, SHARD, &bytes)
                .map_err(|e| Violation::new("R9", format!("the hard state on the platter: {e}")))?;
            return self.raft.on_durable(node, Some(hard_state), None, &[]);
        }
        if let Some(last) = restart_in(op) {
            let id = self.raft.snapshot(node).filter(|id| id.last == last);
            let id = id.ok_or_else(|| {
                Violation::new("R8", format!("node {}'s log begins behind {last}", node + 1))
            })?;
            self.raft.on_install_durable(node, id)?;
        }
        for block in blocks_in(op) {
            let entry = Entry::from(&block);
            let overwrites = entry.first <= self.raft.durable_log(node).last();
            let cut = overwrites.then_some(entry.first.prev());
            self.raft.on_durable(node, None, cut, &[entry])?;
        }
        match check_all {
            true => self.compare_with_platter(node),
            false => Ok(()),
        }
    }

    /// Recovers a node from its platter, as after a power failure that loses all that is not
    /// synced, and demands that this is what the checkers hold for durable.
    pub(crate) fn compare_with_platter(&mut self, node: usize) -> Checked {
        let n = &self.nodes[node];
        let recovered = recover_with(&n.disk.platter(), &n.identity, SHARD, self.options.mutants)
            .map_err(|e| Violation::new("R9", format!("node {}'s platter: {e}", n.id)))?;
        let known = self.raft.durable_log(node);
        // A leader's snapshot that has its name already, and has not yet taken the place of the log, does so at
        // the next start.
        let restarts = recovered.notes.iter().any(|n| matches!(n, palisade_wal::Note::Restarted { .. }));
        let whole = self.raft.whole_log(node, recovered.base, &recovered.blocks)?;
        demand(restarts || whole == *known, "R9", || {
            format!(
                "node {}'s platter has a log up to {}, written was {}",
                n.id,
                recovered.tail.last(),
                known.last()
            )
        })?;
        let hard_state = self.raft.durable_hard_state(node);
        let same =
            (recovered.hard_state.term, recovered.hard_state.vote) == (hard_state.term, hard_state.vote);
        demand(same, "R9", || {
            format!("node {}'s platter has {:?}, written was {hard_state:?}", n.id, recovered.hard_state)
        })
    }
}
