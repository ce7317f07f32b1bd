//! The version of the cluster: who supports which, and when it rises.
//!
//! A leader raises it as soon as it and all members that it sends its log to have said that they support a
//! higher one: in the order of the log, as the first thing after a new leadership or as soon as the last
//! member says so. A member that is not there may come back with an older build, so it counts as supporting only
//! the lowest version that is served. Older data is therefore raised to that version without waiting for anybody.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use palisade_machine::{Command, Machine};
use palisade_types::{Block, ClusterVersion, Mutant, NodeId, Refusal, shard_of};

use crate::replica::Replica;

/// What the other members support, as far as they are there.
#[derive(Debug, Default)]
pub(crate) struct Versions {
    said: BTreeMap<NodeId, ClusterVersion>,
}

impl Versions {
    /// A node has introduced itself, or is gone.
    pub(crate) fn heard(&mut self, node: NodeId, version: Option<ClusterVersion>) {
        match version {
            Some(version) => self.said.insert(node, version),
            None => self.said.remove(&node),
        };
    }

    fn of(&self, node: NodeId) -> Option<ClusterVersion> {
        self.said.get(&node).copied()
    }
}

/// The lowest version that a node must support to start from this state and this log: a raise that stands in
/// the log may have been committed, and this node has supported it.
pub fn version_needed(state: Option<&Machine>, blocks: &[Block]) -> ClusterVersion {
    let of_state = state.map_or(ClusterVersion::FIRST, Machine::version);
    let raises = blocks.iter().flat_map(Block::commands).filter_map(Command::raises_to);
    raises.fold(of_state, ClusterVersion::max)
}

impl Replica {
    /// Whether the applied state is still below the lowest version that is served.
    #[inline]
    pub(crate) fn awaits_raise(&self) -> bool {
        self.machine.version() < self.config.serves_from
    }

    /// Whether the cluster has reached a version, as everything must ask that proposes what only later
    /// versions understand.
    pub(crate) fn requires(&self, needed: ClusterVersion) -> Result<(), Refusal> {
        let present = self.machine.version();
        if present >= needed || self.config.mutants.has(Mutant::SkipVersionCheck) {
            return Ok(());
        }
        Err(Refusal::NotYet { needed, present, held_by: self.held_back_by(needed) })
    }

    /// Whether an acquire can put this resource on record by itself.
    pub(crate) fn registers(&self, resource: &str) -> bool {
        shard_of(resource, self.config.wal.shards) == self.config.shard
    }

    /// The members that have not said that they support a version.
    fn held_back_by(&self, needed: ClusterVersion) -> Vec<NodeId> {
        let mut nodes: Vec<NodeId> =
            self.raft.others().filter(|node| self.versions.of(*node).is_none_or(|v| v < needed)).collect();
        if self.config.supports < needed {
            nodes.push(self.config.node);
            nodes.sort_unstable();
        }
        nodes
    }

    /// The highest version that all members support, if the cluster is not there yet.
    pub(crate) fn next_version(&self) -> Option<ClusterVersion> {
        let present = self.machine.version();
        if present >= self.config.supports {
            return None;
        }
        let mut common = self.config.supports;
        if !self.config.mutants.has(Mutant::RaiseWithoutSupport) {
            for node in self.raft.others() {
                common = common.min(self.versions.of(node).unwrap_or(self.config.serves_from));
            }
        }
        if present == ClusterVersion::FIRST {
            common = common.max(self.config.begins_at);
        }
        (common > present).then_some(common)
    }
}
