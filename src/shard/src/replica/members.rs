//! The members of the cluster, as this node knows them, and which changes of them are safe.

use alloc::boxed::Box;
use alloc::string::ToString;
use alloc::vec::Vec;

use palisade_raft::Membership;
use palisade_types::limits::BEHIND_MAX;
use palisade_types::members::check_new_id;
use palisade_types::reply::{ClusterReport, MemberRow};
use palisade_types::{LogIndex, MemberRecord, Members, MembersError, Mutant, NodeId, OperatorAct, Refusal};

use crate::refusals::{BUSY, bad};
use crate::replica::Replica;
use crate::replica::ability::Hindrance;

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
                _ => {
                    check_new_id(*node, members.highest()).map_err(|why| bad(&why.to_string()))?;
                    members.add_learner(*node, *incarnation, address.clone())
                }
            },
            OperatorAct::ChangeVoters { come: Some(new), go: Some(old) } if new == old => {
                return Err(bad("a node cannot replace itself"));
            }
            OperatorAct::ChangeVoters { come, go } => members.change_voters(*come, *go),
            _ => return Err(bad("this operator action is not a membership change")),
        };
        let changed = changed.map_err(Refusal::Members)?;
        match act {
            OperatorAct::ChangeVoters { come, go } if changed.is_joint() => {
                self.must_be_able(*come, *go, &changed).map(|()| changed)
            }
            _ => Ok(changed),
        }
    }

    /// The new voter must have caught up, and a majority of the new voters must be able. A change that lacks this
    /// majority stops the cluster, and can be neither finished nor undone.
    fn must_be_able(
        &self,
        come: Option<NodeId>,
        go: Option<NodeId>,
        changed: &Members,
    ) -> Result<(), Refusal> {
        let raft = self.raft.status();
        let behind = |node| raft.last.0.saturating_sub(raft.written_by(node).0);
        let is_close = |node| behind(node) <= BEHIND_MAX && raft.written_by(node).0 > 0;
        let is_well = |node| self.hindrance(&raft, node).is_none();
        if let Some(node) = come.filter(|node| !is_well(*node) || !is_close(*node)) {
            let answers = self.hindrance(&raft, node) != Some(Hindrance::Silent);
            return Err(Refusal::NotCaughtUp { node, behind: behind(node), answers });
        }
        // A cluster that depends on full disks must not come to depend on them even more.
        let weakens = come.is_none() && go.is_some_and(is_well);
        let counts = |node| {
            if self.config.mutants.has(Mutant::AnsweringVoterIsAble) {
                return node == self.config.node || (!self.misses_peer(node) && is_close(node));
            }
            if weakens { is_well(node) } else { self.inability(&raft, node).is_none() }
        };
        match needed_voter(changed, counts) {
            None => Ok(()),
            // A new leader has not heard from every voter yet.
            Some(node) if self.may_succeed(node) && self.misses_peer(node) => Err(BUSY),
            Some(node) => Err(Refusal::Members(MembersError::NoMajority(node))),
        }
    }

    /// Whether a change may begin, because the new voter and a majority of the new voters have written this entry. A
    /// node that has just failed still looks able, and so does a hung disk in an idle cluster.
    pub(crate) fn new_voters_have_written(&self, changed: &Members, entry: LogIndex) -> bool {
        if !changed.is_joint() || self.config.mutants.has(Mutant::AnsweringVoterIsAble) {
            return true;
        }
        let raft = self.raft.status();
        let has_written = |node| raft.written_by(node) >= entry && self.inability(&raft, node).is_none();
        let mut incoming = changed.voters().filter(|node| !self.raft.is_voter(*node));
        incoming.all(has_written) && needed_voter(changed, has_written).is_none()
    }
}

/// One of the new voters that do not count, unless those that count are a majority.
fn needed_voter(changed: &Members, counts: impl Fn(NodeId) -> bool) -> Option<NodeId> {
    let has_majority = Membership::new(changed.voters().collect()).reached(&counts);
    changed.voters().find(|node| !has_majority && !counts(*node))
}
