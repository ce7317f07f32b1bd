//! Full disks among the voters. A follower says in each answer to an Append whether its disk is full. So the
//! leader knows whether a quorum has space left, and which follower could lead in its place. Nothing here
//! decides a commit or refuses a proposal: the driver must ask before it proposes.

use palisade_types::NodeId;

use crate::node::{Raft, State};
use crate::progress::{Progress, ProgressState};

impl Raft {
    /// Whether this node's disk is full. Until this says so it is not.
    pub fn set_full(&mut self, full: bool) {
        self.full = full;
    }

    /// A voter whose full disk keeps the log of this leader from growing: no quorum of those that are there has room
    /// without it.
    pub fn full_voter(&self) -> Option<NodeId> {
        let State::Leader(lead) = &self.state else { return None };
        if !self.full && lead.peers.values().all(|peer| !peer.full) {
            return None;
        }
        let is_full = |voter| lead.peers.get(&voter).map_or(self.full, |peer| peer.full);
        let has_room = |voter| !is_full(voter) && lead.peers.get(&voter).is_none_or(|p| self.is_present(p));
        if self.membership.reached(has_room) {
            return None;
        }
        self.membership.voters().into_iter().find(|voter| is_full(*voter))
    }

    /// A voter that could lead in the place of this leader, whose disk is full: it is there, keeps up, and has room.
    pub fn voter_with_room(&self) -> Option<NodeId> {
        let State::Leader(lead) = &self.state else { return None };
        let keeps_up = |peer: &Progress| {
            peer.state == ProgressState::Replicate && peer.repair.is_none() && self.is_present(peer)
        };
        let able =
            lead.peers.iter().filter(|(node, peer)| !peer.full && keeps_up(peer) && self.is_voter(**node));
        able.max_by_key(|(_, peer)| peer.match_index).map(|(&node, _)| node)
    }
}
