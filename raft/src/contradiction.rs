//! A leader that has another log than the one that was committed here.
//!
//! No leader lacks what is committed (Raft paper, section 5.4), so where disks keep what they acknowledged nobody is
//! ever asked to cut that off. But a node that is started from an old copy of its directory has forgotten part of it, and
//! while another is away the two of them can elect a leader without the rest. Whoever still holds what was
//! acknowledged may be the only one then. It takes nothing from such a leader and changes nothing of its log: its driver
//! ends it and says what it holds.
//!
//! How far the log is committed a node knows from its leaders and, after a start, from its disk
//! ([`crate::Restored::hard_state`]). What the disk says may lie a little behind; what is committed beyond that cannot be told
//! from a tail that never was, and is cut off as such.

use palisade_types::{Edge, LogIndex, Mutant, NodeId, Term};

use crate::node::Raft;

/// What a leader has said, and what is known here, cannot both be true.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "this node's log is committed up to index {committed}, but has diverged from the log of node {leader}, \
     the leader of term {term}"
)]
pub struct Contradiction {
    /// Who leads.
    pub leader: NodeId,
    pub term: Term,
    /// Up to here the log is known to be committed.
    pub committed: LogIndex,
}

impl Raft {
    /// Set once a leader has shown that it lacks what was committed here. From then on this node does nothing any more,
    /// and must be ended; its log is as it was.
    pub fn contradiction(&self) -> Option<Contradiction> {
        self.contradiction
    }

    pub(crate) fn contradict(&mut self, leader: NodeId) {
        let committed = self.known_committed();
        self.contradiction.get_or_insert(Contradiction { leader, term: self.term, committed });
    }

    /// Up to here the log is known to be committed, whether this start has handed it out yet or not.
    pub(crate) fn known_committed(&self) -> LogIndex {
        if self.config.mutants.has(Mutant::CutBelowCommit) {
            self.commit
        } else {
            self.commit.max(self.floor)
        }
    }

    /// Whether a state that was committed at this edge cannot have come from what was committed here.
    pub(crate) fn is_contradicted_by(&self, edge: &Edge) -> bool {
        if edge.index < self.log.start().index {
            return false;
        }
        let known = self.known_committed();
        match self.log.edge(edge.index).filter(|here| here.term == edge.term) {
            Some(here) => here.chain != edge.chain,
            None => edge.index <= known || self.log.term_at(known).is_some_and(|term| edge.term < term),
        }
    }
}
