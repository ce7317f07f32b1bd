//! The oracle of L2: do the disks prove that a missed goal could not be met? Each reason that it accepts is listed in
//! `docs/start/guarantees.md`, and a node must report it.

use palisade_types::{LogIndex, Term};
use palisade_wal::{RepairKind, recover_shard};

use super::Goal;
use crate::check::{Violation, demand};
use crate::nodes::node::{Node, SHARD};
use crate::world::World;

/// Why a majority that runs cannot make progress.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Obstacle {
    /// A node's last write is unreadable, and only a node outside can tell whether that write was committed.
    TailInDoubt,
    /// A node's files are damaged, and the intact nodes are not a quorum.
    Damage,
    /// The cluster has never served, and its leader waits for a voter outside.
    Forming,
    /// The log is at its limit, and no snapshot can shorten it enough.
    LogFull,
    /// The committed state had no room for the client's last attempt.
    StateFull,
    /// Other clients had all the connections that the leader allows.
    ConnectionsFull,
}

impl Obstacle {
    pub(super) fn needs_other_nodes(self) -> bool {
        matches!(self, Obstacle::TailInDoubt | Obstacle::Damage | Obstacle::Forming)
    }
}

/// The log on a node's disk.
struct Stored {
    node: usize,
    end: (Term, LogIndex),
    repair: Option<RepairKind>,
}

impl Stored {
    /// Whether a log with this end is sure to hold all that this node may have helped to commit.
    fn is_covered_by(&self, end: (Term, LogIndex)) -> bool {
        match self.repair {
            None => self.end <= end,
            Some(RepairKind::Suspect { term, index }) => self.end.max((term, index)) <= end,
            Some(RepairKind::Damaged | RepairKind::Whole) => false,
        }
    }
}

impl World {
    /// What has made this goal impossible, if anything has.
    pub(super) fn obstacle(&self, goal: Goal) -> Result<Option<Obstacle>, Violation> {
        // A leader needs no quorum to end a repair.
        let has_leader =
            self.leader().is_some_and(|leader| self.is_healthy(leader) || self.can_end_sessions(leader));
        let is_node_missing = self.members().into_iter().any(|node| !self.is_healthy(node));
        if !has_leader
            && is_node_missing
            && let Some(obstacle) = self.obstacle_to_election()?
        {
            return Ok(Some(obstacle));
        }
        let Goal::Lock { client } = goal else { return Ok(None) };
        if self.is_forming() {
            return Ok(Some(Obstacle::Forming));
        }
        Ok(self.calm.probes.obstacle(client, self.now))
    }

    fn is_forming(&self) -> bool {
        let Some(trouble) = self.leader().and_then(|leader| self.shard_at(leader)?.health().cluster) else {
            return false;
        };
        let is_named = |node: usize| trouble.to_string().contains(&format!("waits for node {}", node + 1));
        self.witness.is_new_cluster()
            && self.members().into_iter().any(|node| !self.is_healthy(node) && is_named(node))
    }

    /// Whether a node is healed, or is outside the quorum without a fault that matters to the healed nodes.
    fn is_healthy(&self, node: usize) -> bool {
        let n = &self.nodes[node];
        let runs = !n.paused
            && n.shard
                .as_ref()
                .is_some_and(|shard| shard.repair().is_none() && !shard.wal().is_out_of_space());
        !self.outside[node] || runs && self.healed().into_iter().all(|other| self.feeds(node, other))
    }

    fn obstacle_to_election(&self) -> Result<Option<Obstacle>, Violation> {
        let logs: Vec<Stored> =
            self.healed().into_iter().map(|node| self.stored(node)).collect::<Result<_, _>>()?;
        let can_win = |candidate: &Stored| {
            let votes = |node| logs.iter().any(|log| log.node == node && log.is_covered_by(candidate.end));
            candidate.repair.is_none() && self.is_quorum(votes)
        };
        if logs.iter().any(can_win) {
            return Ok(None);
        }
        let Some(log) = logs.iter().find(|log| log.repair.is_some()) else { return Ok(None) };
        let is_tail = matches!(log.repair, Some(RepairKind::Suspect { .. }));
        let is_reported = self.shard_at(log.node).is_some_and(|shard| {
            let is_awaited = |n: &Node| is_tail && n.shard.is_none() && shard.raft().is_voter(n.id);
            let names_nobody =
                self.nodes.iter().any(is_awaited) && shard.raft().awaited_witnesses().is_empty();
            shard.repair().is_some() && shard.health().node.is_some() && !names_nobody
        });
        demand(is_reported, "L2", || format!("node {} does not report what it waits for", log.node + 1))?;
        Ok(Some(if is_tail { Obstacle::TailInDoubt } else { Obstacle::Damage }))
    }

    fn stored(&self, node: usize) -> Result<Stored, Violation> {
        let n = &self.nodes[node];
        let recovered = recover_shard(&n.disk.platter(), &n.identity, SHARD)
            .map_err(|e| Violation::new("R9", format!("node {}'s platter: {e}", n.id)))?;
        let base = (recovered.base.term, recovered.base.index);
        let end = recovered.blocks.last().map_or(base, |block| (block.term(), block.last()));
        Ok(Stored { node, end, repair: recovered.repair.map(|repair| repair.kind) })
    }
}
