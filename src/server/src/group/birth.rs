//! What a node knows of the birth of its cluster, which orders that cluster among its [kin](palisade_shard::kin).

use std::collections::BTreeSet;

use palisade_shard::Machine;
use palisade_shard::kin::stored_birth;
use palisade_types::health::{Reason, Trouble};
use palisade_types::{ClusterVersion, Explain, LogIndex, NodeId, Revision, Time};
use palisade_wire::PeerHello;

use super::{Group, Parts, State};

pub(super) struct Birth {
    /// What the log says. The state learns it only when the log is replayed.
    stored: Option<Revision>,
    provisional: Option<Provisional>,
}

/// A state that release 0.1.5 has restored, and to which no entry was appended.
///
/// Each node of that restore has a snapshot of its own, with the same term. Raft cannot take back a snapshot, so only a
/// node with the highest index may lead. The others vote, and get that node's snapshot.
struct Provisional {
    index: LogIndex,
    /// The voters that have, or may have, a higher index.
    rivals: BTreeSet<NodeId>,
}

impl Birth {
    pub(super) fn of(Parts { config, recovered, state, .. }: &Parts) -> Birth {
        let state = state.as_ref();
        let rivals = config.raft.voters.iter().copied().filter(|node| *node != config.node).collect();
        let provisional = state
            .filter(|state| state.provisional_since().is_some() && recovered.blocks.is_empty())
            .map(|state| Provisional { index: state.index(), rivals });
        Birth { stored: stored_birth(config, state, &recovered.blocks), provisional }
    }
}

impl Group {
    fn machine(&self) -> Option<&Machine> {
        match &self.state {
            State::Running(shard) => Some(shard.machine()),
            State::Forming(parts) => parts.as_ref()?.state.as_ref(),
        }
    }

    fn provisional(&self) -> Option<&Provisional> {
        self.birth.provisional.as_ref().filter(|it| self.machine().map(Machine::index) == Some(it.index))
    }

    /// `None` in a cluster that has not begun, and at a node that has just joined.
    pub(crate) fn birth(&self) -> Option<Revision> {
        self.birth
            .stored
            .max(self.machine().and_then(Machine::birth))
            .filter(|_| self.provisional().is_none())
    }

    /// Whether this node was restored, and its cluster has not begun. A formatted node has an empty state until then.
    pub(crate) fn is_unborn(&self) -> bool {
        let has_state = self.machine().is_some_and(|state| state.version() >= ClusterVersion::LEAPS);
        self.identity.is_founder() && self.birth().is_none() && (has_state || self.provisional().is_some())
    }

    /// A peer was let in with this hello.
    pub(crate) fn on_admitted(&mut self, said: &PeerHello) {
        let Some(Provisional { index, rivals }) = &mut self.birth.provisional else { return };
        // A damaged node claims the highest index.
        let is_higher = said.holds.last > *index && said.holds.last.0 < u64::MAX;
        if !is_higher {
            rivals.remove(&said.node);
        }
    }

    /// Call this after each report on health, which has this node's own objections.
    pub(super) fn stand_if_highest(&mut self, now: Time) {
        if self.provisional().is_some_and(|it| it.rivals.is_empty())
            && let State::Running(shard) = &mut self.state
        {
            shard.stand_if_all_are_ready(now);
        }
    }

    /// Which node a provisional state waits for.
    pub(crate) fn provisional_trouble(&self) -> Option<Trouble> {
        let node = self.provisional()?.rivals.first()?;
        Some(
            Reason::Starting.because(
                format!("waiting for node {node}, because this cluster was restored by release 0.1.5")
                    .hint("if this persists, run this release on all nodes, without `hold_version`"),
            ),
        )
    }
}
