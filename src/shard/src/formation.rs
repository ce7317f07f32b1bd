//! The formation of a cluster: a formatted node neither votes nor stands until
//! it has met every initial member and durably stored all their incarnations. Afterwards it accepts
//! only these, or those the log names, so that a node wiped and formatted anew is a stranger.
//!
//! A node that is behind does not know the newest members yet, and they may lead: numbers rise and are
//! never given twice, so one above all it has heard of is let in until the log says more.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::vec::Vec;

use palisade_types::{Diagnostic, Explain, Incarnation, Members, NodeId, explain};
use palisade_wire::RefusedReason;

/// What a node knows of the incarnations of its cluster's members.
#[derive(Clone, Debug)]
pub struct Formation {
    own: NodeId,
    voters: Vec<NodeId>,
    met: BTreeMap<NodeId, Incarnation>,
    /// Those that were met and have gone since. They may come back with another directory.
    away: BTreeSet<NodeId>,
    /// Those that the log names, committed; none before they changed for the first time.
    members: Option<Members>,
    state: State,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    /// Some members are not met yet.
    Meeting,
    /// All are met; their incarnations are being stored.
    Storing,
    /// Stored.
    Formed,
}

/// What to do about a peer that introduced itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PeerDecision {
    /// It is who it says, as far as this node can know.
    Accept,
    /// The same, and it was the last one missing: store these durably, then call
    /// [`Formation::on_stored`].
    Store(Vec<(NodeId, Incarnation)>),
    /// It is not let in.
    Refuse(Stranger),
}

/// Why a peer is not let in.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Stranger {
    /// No member has this number.
    NotAMember(NodeId),
    /// It was one.
    Left(NodeId),
    /// It says it is this node.
    Myself(NodeId),
    /// Its directory is not the one this cluster was formed with.
    OtherIncarnation {
        node: NodeId,
        /// What it showed.
        shown: Incarnation,
        known: Incarnation,
    },
}

explain!(Stranger {
    Self::NotAMember(node) => format!("node {node} is not a member of this cluster"),
    Self::Left(node) => format!("node {node} has left the cluster, so its node ID and data \
     directory cannot be used again")
        .hint("add the host as a new member with `palisade member add`"),
    Self::Myself(node) => format!("a peer claims to be node {node}, which is this node's own ID"),
    Self::OtherIncarnation { node, shown, known } =>
        format!("the data directory of node {node} was reformatted (its incarnation is {shown}, but the cluster \
         has recorded {known})")
        .hint("start the node with its original directory, or replace the node, using a new node ID"),
});

impl Stranger {
    /// The reason and the text that the peer is sent.
    pub fn refusal(self) -> (RefusedReason, Diagnostic) {
        let reason = match self {
            Stranger::NotAMember(_) | Stranger::Myself(_) => RefusedReason::Stranger,
            Stranger::Left(_) => RefusedReason::Removed,
            Stranger::OtherIncarnation { .. } => RefusedReason::Outdated,
        };
        (reason, self.explain())
    }
}

impl Formation {
    /// From what the directory holds: `stored` is empty until the cluster was formed.
    pub fn new(
        own: NodeId,
        incarnation: Incarnation,
        voters: &[NodeId],
        stored: &[(NodeId, Incarnation)],
    ) -> Formation {
        let mut met: BTreeMap<NodeId, Incarnation> = stored.iter().copied().collect();
        met.insert(own, incarnation);
        let state = if stored.is_empty() { State::Meeting } else { State::Formed };
        Formation { own, voters: voters.to_vec(), met, away: BTreeSet::new(), members: None, state }
    }

    /// Whether this node may vote, stand and answer.
    pub fn is_formed(&self) -> bool {
        self.state == State::Formed
    }

    /// The members that are still to be met.
    pub fn missing(&self) -> Vec<NodeId> {
        self.voters.iter().filter(|n| !self.met.contains_key(n) || self.away.contains(n)).copied().collect()
    }

    /// The incarnation a member is known by.
    pub fn known(&self, node: NodeId) -> Option<Incarnation> {
        match &self.members {
            Some(members) => members.get(node).map(|member| member.incarnation),
            None => self.met.get(&node).copied(),
        }
    }

    /// Whether a node was a member and is none any more.
    pub fn has_left(&self, node: NodeId) -> bool {
        self.members.as_ref().is_some_and(|members| members.has_left(node))
    }

    /// The log names the members, and that is committed.
    pub fn on_members(&mut self, members: Members) {
        self.members = Some(members);
    }

    /// A node of one member has nobody to meet: what to store, if that is so.
    pub fn alone(&mut self) -> Option<Vec<(NodeId, Incarnation)>> {
        self.complete()
    }

    /// A peer introduced itself.
    pub fn on_peer(&mut self, node: NodeId, shown: Incarnation) -> PeerDecision {
        if node == self.own {
            return PeerDecision::Refuse(Stranger::Myself(node));
        }
        let highest = self.members.as_ref().map(Members::highest).or(self.voters.last().copied());
        match self.known(node) {
            Some(known) if known == shown && self.state != State::Meeting => PeerDecision::Accept,
            // Until the cluster is formed nobody has voted: a directory formatted anew is as good as the first.
            Some(known) if self.state != State::Meeting => {
                PeerDecision::Refuse(Stranger::OtherIncarnation { node, shown, known })
            }
            None if self.state == State::Formed && Some(node) > highest => PeerDecision::Accept,
            None if self.members.is_some() => PeerDecision::Refuse(Stranger::Left(node)),
            _ if !self.voters.contains(&node) => PeerDecision::Refuse(Stranger::NotAMember(node)),
            _ => {
                self.met.insert(node, shown);
                self.away.remove(&node);
                self.complete().map_or(PeerDecision::Accept, PeerDecision::Store)
            }
        }
    }

    /// The link to a peer is lost. A founder must then be met again: if it has lost its directory, those who come later
    /// could never meet the one that this node would store.
    pub fn on_link_lost(&mut self, node: NodeId) {
        if self.state == State::Meeting {
            self.away.insert(node);
        }
    }

    /// The incarnations are durable.
    pub fn on_stored(&mut self) {
        assert!(self.state == State::Storing, "nothing was to be stored");
        self.state = State::Formed;
    }

    fn complete(&mut self) -> Option<Vec<(NodeId, Incarnation)>> {
        if self.state != State::Meeting || !self.missing().is_empty() {
            return None;
        }
        self.state = State::Storing;
        Some(self.met.iter().map(|(n, i)| (*n, *i)).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const VOTERS: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];

    fn fresh() -> Formation {
        Formation::new(NodeId(1), Incarnation(11), &VOTERS, &[])
    }

    #[test]
    fn is_formed_only_when_all_are_met_and_stored() {
        let mut f = fresh();
        assert_eq!(f.missing(), [NodeId(2), NodeId(3)]);
        assert_eq!(f.on_peer(NodeId(2), Incarnation(22)), PeerDecision::Accept);
        assert!(!f.is_formed());
        let all = alloc::vec![
            (NodeId(1), Incarnation(11)),
            (NodeId(2), Incarnation(22)),
            (NodeId(3), Incarnation(33))
        ];
        assert_eq!(f.on_peer(NodeId(3), Incarnation(33)), PeerDecision::Store(all));
        assert!(!f.is_formed(), "not before it is durable");
        f.on_stored();
        assert!(f.is_formed());
        assert_eq!(f.on_peer(NodeId(2), Incarnation(22)), PeerDecision::Accept);
    }

    #[test]
    fn a_member_formatted_anew_is_a_stranger_once_the_cluster_is_formed() {
        let mut f = fresh();
        assert_eq!(f.on_peer(NodeId(2), Incarnation(22)), PeerDecision::Accept);
        assert_eq!(f.on_peer(NodeId(2), Incarnation(23)), PeerDecision::Accept, "nobody has voted yet");
        assert!(matches!(f.on_peer(NodeId(3), Incarnation(33)), PeerDecision::Store(_)));
        let stranger =
            Stranger::OtherIncarnation { node: NodeId(2), shown: Incarnation(24), known: Incarnation(23) };
        assert_eq!(
            f.on_peer(NodeId(2), Incarnation(24)),
            PeerDecision::Refuse(stranger),
            "while it is being stored"
        );
        f.on_stored();
        assert_eq!(f.on_peer(NodeId(2), Incarnation(24)), PeerDecision::Refuse(stranger));
    }

    #[test]
    fn refuses_who_is_no_member_or_claims_to_be_this_node() {
        let mut f = fresh();
        assert_eq!(
            f.on_peer(NodeId(9), Incarnation(1)),
            PeerDecision::Refuse(Stranger::NotAMember(NodeId(9)))
        );
        assert_eq!(f.on_peer(NodeId(1), Incarnation(5)), PeerDecision::Refuse(Stranger::Myself(NodeId(1))));
    }

    #[test]
    fn once_formed_it_follows_the_log_and_lets_in_who_is_newer_than_that() {
        let founder = |n: u32| {
            let address = palisade_types::Name::new(&alloc::format!("{n}:1")).unwrap();
            (NodeId(n), Incarnation(u128::from(n) * 11), address)
        };
        let stored: Vec<_> = (1..=3).map(founder).map(|(node, incarnation, _)| (node, incarnation)).collect();
        let mut f = Formation::new(NodeId(1), Incarnation(11), &VOTERS, &stored);
        assert_eq!(
            f.on_peer(NodeId(4), Incarnation(44)),
            PeerDecision::Accept,
            "it may have joined meanwhile"
        );
        let (node, incarnation, address) = founder(4);
        let members = Members::initial((1..=3).map(founder).collect());
        let members = members.add_learner(node, incarnation, address).unwrap();
        f.on_members(members.change_voters(Some(node), Some(NodeId(2))).unwrap().settled());
        assert_eq!(f.on_peer(NodeId(4), Incarnation(44)), PeerDecision::Accept);
        assert_eq!(f.on_peer(NodeId(5), Incarnation(55)), PeerDecision::Accept);
        assert_eq!(f.on_peer(NodeId(2), Incarnation(22)), PeerDecision::Refuse(Stranger::Left(NodeId(2))));
        let stranger = Stranger::OtherIncarnation { node, shown: Incarnation(45), known: Incarnation(44) };
        assert_eq!(f.on_peer(node, Incarnation(45)), PeerDecision::Refuse(stranger));
    }

    #[test]
    fn a_stored_formation_stands_after_a_restart_and_a_lone_node_forms_by_itself() {
        let stored =
            [(NodeId(1), Incarnation(11)), (NodeId(2), Incarnation(22)), (NodeId(3), Incarnation(33))];
        assert!(Formation::new(NodeId(1), Incarnation(11), &VOTERS, &stored).is_formed());
        let mut lone = Formation::new(NodeId(1), Incarnation(11), &VOTERS[..1], &[]);
        assert_eq!(lone.alone(), Some(alloc::vec![(NodeId(1), Incarnation(11))]));
    }
}
