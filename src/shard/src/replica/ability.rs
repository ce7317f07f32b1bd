//! What a leader observes of each member itself, without the members' reports.
//!
//! A voter keeps up if it answers, is not in repair, writes the log in time, and has free disk space. A full disk still
//! has a reserve for requests that free something. So if there is no quorum without full disks, the voters that write to
//! their reserve count as able: they keep the sessions alive, and they commit the changes that replace them.

use palisade_raft::Status;
use palisade_types::NodeId;

use crate::replica::Replica;

/// What is wrong with a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Hindrance {
    Silent,
    InRepair,
    /// The member's disk lacks an entry that is overdue. This stays known while the cluster is idle.
    Behind,
    /// The member's disk is full, but has written everything so far.
    DiskFull,
}

impl Replica {
    /// At the leader: what is wrong with a voter or a learner, which may be the leader itself.
    pub(crate) fn hindrance(&self, raft: &Status, node: NodeId) -> Option<Hindrance> {
        let peer = raft.peers.iter().find(|peer| peer.node == node);
        // A node that cannot hear the leader still sends requests for votes, but no answers.
        if node != self.config.node && (self.misses_peer(node) || peer.is_none_or(|peer| !peer.answers)) {
            Some(Hindrance::Silent)
        } else if peer.is_some_and(|peer| peer.in_repair) {
            Some(Hindrance::InRepair)
        } else if raft.written_by(node) < self.overdue_index() {
            Some(Hindrance::Behind)
        } else {
            self.raft.is_full(node).then_some(Hindrance::DiskFull)
        }
    }

    /// At the leader: why a voter is not able.
    pub(crate) fn inability(&self, raft: &Status, node: NodeId) -> Option<Hindrance> {
        let others_suffice = || self.raft.membership().reached(|voter| self.hindrance(raft, voter).is_none());
        self.hindrance(raft, node).filter(|why| *why != Hindrance::DiskFull || others_suffice())
    }
}
