//! How the members are doing. A follower says so in each answer to an Append. So the leader knows whether a quorum has
//! space left, and who could lead in its place. Nothing here decides a commit or refuses a proposal: the driver must
//! ask before it proposes.

use core::time::Duration;

use palisade_types::{LogIndex, NodeId};

use crate::node::{Raft, State};
use crate::progress::{Progress, ProgressState};

/// What the driver knows of a node's clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Standing {
    /// Clients could use this node as their leader. If not, it stands later than the others.
    pub is_fit: bool,
    /// So many clients wait here that cannot reach the leader.
    pub stranded: u16,
}

impl Default for Standing {
    fn default() -> Standing {
        Standing { is_fit: true, stranded: 0 }
    }
}

/// What a follower tells its leader of itself. By default all is well.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Condition {
    /// See [`Raft::set_full`].
    pub is_full: bool,
    /// Its disk has been busy with one persist for [`crate::Config::disk_stall`].
    pub is_stalled: bool,
    /// See [`Raft::set_standing`].
    pub standing: Standing,
    /// See [`Raft::set_watched`].
    pub is_watched: bool,
}

impl Condition {
    pub(crate) fn could_lead(self) -> bool {
        self.standing.is_fit && !self.is_full && !self.is_stalled
    }
}

impl Raft {
    /// Whether this node's disk is full. Until this says so it is not.
    pub fn set_full(&mut self, full: bool) {
        self.full = full;
    }

    /// Whether a member's disk is full. Only a leader knows this of other members.
    pub fn is_full(&self, node: NodeId) -> bool {
        (node == self.config.id && self.full)
            || self.led().any(|(id, peer)| id == node && peer.condition.is_full)
    }

    /// Keeps this node from standing until a leader has brought its log up to this index. The node still votes.
    pub fn stand_only_from(&mut self, index: LogIndex) {
        self.stands_from = index;
    }

    /// Says how this node stands with its clients. Until then it is fit, and nobody is stranded.
    pub fn set_standing(&mut self, standing: Standing) {
        self.standing = standing;
    }

    /// How long the oldest unfinished persist has taken, as of the latest time handed in.
    pub fn disk_wait(&self) -> Duration {
        self.ledger.oldest_flight().map_or(Duration::ZERO, |at| self.now.since(at))
    }

    /// Whether the disk has been busy with one persist for [`crate::Config::disk_stall`].
    pub fn disk_is_stalled(&self) -> bool {
        self.disk_wait() >= self.config.disk_stall
    }

    pub(crate) fn condition(&self) -> Condition {
        Condition {
            is_full: self.full,
            is_stalled: self.disk_is_stalled(),
            standing: self.standing,
            is_watched: self.is_watched,
        }
    }

    /// At a leader: the most clients that cannot reach it at any one member that is there. No sum, because a client
    /// tells every follower.
    pub fn stranded(&self) -> u32 {
        let present = self.led().filter(|(_, peer)| self.is_present(peer));
        present.map(|(_, peer)| u32::from(peer.condition.standing.stranded)).max().unwrap_or(0)
    }

    /// A voter that could do better than this leader: it is there, keeps up, is fit, and has a disk that works and has
    /// room. Of several, the one with most stranded clients.
    pub fn successor(&self) -> Option<NodeId> {
        self.successor_among(|_| true)
    }

    /// The same, of the voters that the caller allows.
    pub fn successor_among(&self, is_allowed: impl Fn(NodeId) -> bool) -> Option<NodeId> {
        let (messages, bytes) = (self.config.inflight_messages_max, self.config.inflight_bytes_max);
        // A full window is no lag if all that is committed has arrived.
        let is_close = |peer: &Progress| peer.match_index >= self.commit || peer.has_room(messages, bytes);
        let able = self
            .following_voters()
            .filter(|(node, peer)| peer.condition.could_lead() && is_close(peer) && is_allowed(*node));
        able.max_by_key(|(_, peer)| (peer.condition.standing.stranded, peer.match_index))
            .map(|(node, _)| node)
    }

    /// A voter whose full disk keeps the log of this leader from growing: no quorum of those that are there has room
    /// without it.
    pub fn full_voter(&self) -> Option<NodeId> {
        let State::Leader(lead) = &self.state else { return None };
        if !self.full && lead.peers.values().all(|peer| !peer.condition.is_full) {
            return None;
        }
        let is_full = |voter| lead.peers.get(&voter).map_or(self.full, |peer| peer.condition.is_full);
        let has_room = |voter| !is_full(voter) && lead.peers.get(&voter).is_none_or(|p| self.is_present(p));
        if self.membership.reached(has_room) {
            return None;
        }
        self.membership.voters().into_iter().find(|voter| is_full(*voter))
    }

    /// A voter that could lead in the place of this leader, whose disk has failed: it is there, keeps up, has room, and
    /// the caller allows it.
    pub fn voter_with_room_among(&self, is_allowed: impl Fn(NodeId) -> bool) -> Option<NodeId> {
        let able =
            self.following_voters().filter(|(node, peer)| !peer.condition.is_full && is_allowed(*node));
        able.max_by_key(|(_, peer)| (peer.condition.could_lead(), peer.match_index)).map(|(node, _)| node)
    }

    /// The other members, while this node leads.
    pub(crate) fn led(&self) -> impl Iterator<Item = (NodeId, &Progress)> {
        let peers = if let State::Leader(lead) = &self.state { Some(&lead.peers) } else { None };
        peers.into_iter().flatten().map(|(&node, peer)| (node, peer))
    }

    /// The voters that are there, whole, and take this leader's blocks as they come.
    pub(crate) fn following_voters(&self) -> impl Iterator<Item = (NodeId, &Progress)> {
        self.led().filter(|(node, peer)| {
            let follows = peer.state == ProgressState::Replicate && peer.repair.is_none();
            follows && self.is_present(peer) && self.is_voter(*node)
        })
    }
}
