//! The lasting faults, what they leave of a cluster, and the rule H8.

use core::time::Duration;

use palisade_types::NodeId;

use super::Run;
use crate::check::{Violation, demand};
use crate::storm::operators::index_of;

/// So many locks use up the log files that a node has prepared.
const LOCKS_TO_FILL: u32 = 400;

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Fault {
    Dead(NodeId),
    HungDisk(NodeId),
    SlowDisk(NodeId, Duration),
    FullDisk(NodeId),
    Cut(NodeId, NodeId),
    OneWay(NodeId, NodeId),
}

use Fault::{Cut, Dead, FullDisk, HungDisk, OneWay, SlowDisk};

impl Fault {
    pub(super) fn is_among(&self, nodes: &[NodeId]) -> bool {
        match self {
            Dead(node) | HungDisk(node) | SlowDisk(node, _) | FullDisk(node) => nodes.contains(node),
            Cut(a, b) | OneWay(a, b) => nodes.contains(a) && nodes.contains(b),
        }
    }
}

impl Run<'_> {
    /// Whether a node can store what this leader sends.
    pub(super) fn stores(&self, leader: NodeId, node: NodeId) -> bool {
        let hinders = |fault: &Fault| match *fault {
            HungDisk(it) | FullDisk(it) => it == node,
            Dead(_) | Cut(..) | OneWay(..) => fault.is_among(&[leader, node]),
            SlowDisk(..) => false,
        };
        let (world, from, to) = (&*self.world, index_of(leader), index_of(node));
        // A node with a hung disk cannot admit a peer that has started since.
        let is_admitted = from == to || world.is_connected(from, to) && world.is_connected(to, from);
        !self.faults.iter().any(hinders)
            && is_admitted
            && world.shard_at(to).is_some_and(|shard| shard.repair().is_none())
    }

    pub(super) fn has_majority(&self, leader: NodeId, voters: &[NodeId]) -> bool {
        2 * voters.iter().filter(|node| self.stores(leader, **node)).count() > voters.len()
    }

    /// Links between followers and the leader's disk are preferred, because a cluster serves without them.
    fn draw_fault(&mut self, leader: NodeId) -> Fault {
        let mut nodes = if self.rng.per_mille(600) { self.voters() } else { self.members() };
        if nodes.len() > 2 && self.rng.per_mille(600) {
            nodes.retain(|it| *it != leader);
        }
        let node = self.any_of(&nodes);
        nodes.retain(|it| *it != node);
        let other = self.any_of(&nodes);
        let disk = if self.rng.per_mille(400) { leader } else { node };
        match self.rng.below(14) {
            0 | 1 => Dead(node),
            2..5 => HungDisk(disk),
            5 => SlowDisk(disk, Duration::from_millis(self.rng.between(100, 1_500))),
            6 | 7 => FullDisk(disk),
            8..12 => Cut(node, other),
            _ => OneWay(node, other),
        }
    }

    /// Adds a fault, unless no node could lead with it. Returns whether the cluster still serves.
    pub(super) fn survives_fault(&mut self, leader: NodeId) -> Result<bool, Violation> {
        let (fault, voters) = (self.draw_fault(leader), self.voters());
        // Only a node that writes notices a full disk. On another node, the fault would begin at some later step.
        if matches!(fault, FullDisk(node) if !self.stores(leader, node)) {
            return Ok(true);
        }
        self.faults.push(fault);
        if !voters.iter().any(|node| self.has_majority(*node, &voters)) {
            self.faults.pop();
            return Ok(true);
        }
        let (could_stay, situation) = (self.has_majority(leader, &voters), self.describe(leader));
        self.world.trace.line(|| format!("fault: {fault:?}"));
        let serves = self.serves_while_causing(fault)? && self.keeps_serving()?;
        demand(serves || !could_stay, "H8", || {
            format!("{situation}: the leader keeps a majority after the last fault, but the cluster stops")
        })?;
        if could_stay && [HungDisk(leader), FullDisk(leader)].contains(&fault) {
            let stays = self.world.serving() == Some(index_of(leader));
            self.count("leave a failed disk", if stays { "refused" } else { "done with faults" });
        }
        Ok(serves)
    }

    fn serves_while_causing(&mut self, fault: Fault) -> Result<bool, Violation> {
        let (world, direction) = (&mut *self.world, |from, to| (index_of(from), index_of(to)));
        match fault {
            Dead(node) => world.crash_node(index_of(node), None)?,
            HungDisk(node) => world.nodes[index_of(node)].drag.hang(world.now),
            SlowDisk(node, by) => world.slow_disk(index_of(node), by),
            Cut(a, b) => world.cut_permanently(vec![direction(a, b), direction(b, a)]),
            OneWay(from, to) => world.cut_permanently(vec![direction(from, to)]),
            FullDisk(node) => return self.serves_while_filling(node),
        }
        Ok(true)
    }

    fn serves_while_filling(&mut self, node: NodeId) -> Result<bool, Violation> {
        self.world.fill_disk_for_good(index_of(node));
        for _ in 0..LOCKS_TO_FILL {
            if self.world.shard_at(index_of(node)).is_some_and(|shard| shard.wal().is_out_of_space()) {
                break;
            }
            if !self.gets_lock()? {
                return Ok(false);
            }
        }
        Ok(true)
    }
}
