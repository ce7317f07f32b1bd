//! The members of the cluster, as this node knows them, and which changes of them are safe.

use alloc::boxed::Box;
use alloc::vec::Vec;

use palisade_types::limits::BEHIND_MAX;
use palisade_types::reply::{ClusterReport, MemberRow};
use palisade_types::{MemberRecord, Members, MembersError, NodeId, OperatorAct, Refusal};

use crate::refusals::bad;
use crate::replica::Replica;

impl Replica {
    /// The members in force, be they committed or not.
    pub(crate) fn members(&self) -> Option<&Members> {
        let founders = || self.config.founding.as_ref().map(|f| &f.members).filter(|m| !m.is_empty());
        self.raft.members().or_else(founders)
    }

    /// Who belongs to the cluster, by the members in force here, and how far each is, as far as a leader knows.
    pub(crate) fn cluster_report(&self) -> Option<Box<ClusterReport>> {
        let charter = self.config.founding.as_ref()?.charter.clone();
        let members = self.members()?;
        let status = self.raft.status();
        let row = |member: &MemberRecord| {
            let own = (member.node == self.config.node).then_some((status.durable, true));
            let peer = status.peers.iter().find(|peer| peer.node == member.node);
            let known = own.or(peer.map(|peer| (peer.match_index, peer.answers)));
            MemberRow {
                member: member.clone(),
                behind: known.map(|(held, _)| status.last.0.saturating_sub(held.0)),
                answers: known.is_some_and(|(_, answers)| answers),
            }
        };
        let rows: Vec<MemberRow> = members.nodes().iter().map(row).collect();
        let (highest, leader) = (members.highest(), self.raft.leader());
        Some(Box::new(ClusterReport { charter, highest, leader, members: rows }))
    }

    /// The members that an order makes of those in force.
    pub(crate) fn ordered_members(&self, act: &OperatorAct) -> Result<Members, Refusal> {
        let Some(members) = self.members() else {
            return Err(bad("this cluster has no record of its members"));
        };
        let changed = match act {
            // One that is there with the same directory has moved.
            OperatorAct::AddMember { node, incarnation, address } => match members.get(*node) {
                Some(member) if member.incarnation == *incarnation && member.address != *address => {
                    members.relocate(*node, address.clone())
                }
                _ => members.add_learner(*node, *incarnation, address.clone()),
            },
            OperatorAct::ChangeVoters { come, go } => members.change_voters(*come, *go),
            _ => return Err(bad("this operator action is not a membership change")),
        };
        let changed = changed.map_err(Refusal::Members)?;
        match act {
            OperatorAct::ChangeVoters { come, .. } => self.must_be_able(*come, &changed).map(|()| changed),
            _ => Ok(changed),
        }
    }

    /// A voter that lacks much of the log is one that is missing: so whoever comes in has caught up, and a majority of
    /// those who vote then has. A change that lacks one could neither go on nor be taken back.
    fn must_be_able(&self, come: Option<NodeId>, changed: &Members) -> Result<(), Refusal> {
        let status = self.raft.status();
        let lacks = |node: NodeId| {
            let peer = status.peers.iter().find(|peer| peer.node == node);
            let behind = status.last.0 - peer.map_or(0, |peer| peer.match_index.0);
            let answers = peer.is_some_and(|peer| peer.answers);
            // One that has acknowledged nothing may never have been started.
            let has_caught_up = behind <= BEHIND_MAX && peer.is_some_and(|peer| peer.match_index.0 > 0);
            let is_able = node == self.config.node || (answers && has_caught_up);
            (!is_able).then_some((behind, answers))
        };
        if let Some((node, (behind, answers))) = come.and_then(|node| Some((node, lacks(node)?))) {
            return Err(Refusal::NotCaughtUp { node, behind, answers });
        }
        let missing: Vec<NodeId> = changed.voters().filter(|node| lacks(*node).is_some()).collect();
        match missing.first() {
            Some(node) if 2 * missing.len() >= changed.voters().count() => {
                Err(Refusal::Members(MembersError::NoMajority(*node)))
            }
            _ => Ok(()),
        }
    }
}
