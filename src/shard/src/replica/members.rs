//! The members of the cluster, as this node knows them, and which changes of them are safe.

use alloc::boxed::Box;
use alloc::vec::Vec;

use palisade_raft::Status;
use palisade_types::continuity::{Obstacle, Step};
use palisade_types::limits::BEHIND_MAX;
use palisade_types::members::check_new_id;
use palisade_types::reply::{ClusterReport, MemberRow};
use palisade_types::{LogIndex, MemberRecord, Members, MembersError, Mutant, NodeId, OperatorAct, Refusal};

use crate::refusals::{BUSY, bad};
use crate::replica::Replica;
use crate::replica::ability::Hindrance;
use crate::replica::continuity::Facts;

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
    pub(crate) fn ordered_members(&self, act: &OperatorAct, facts: Facts) -> Result<Members, Refusal> {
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
                    check_new_id(*node, members.highest()).map_err(bad)?;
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
                self.check_change(*come, *go, facts).map(|()| changed)
            }
            _ => Ok(changed),
        }
    }

    /// The new voter must have caught up, and the new voters must be able to carry on. A change that lacks their majority
    /// stops the cluster, and can be neither finished nor undone.
    fn check_change(&self, come: Option<NodeId>, go: Option<NodeId>, facts: Facts) -> Result<(), Refusal> {
        let raft = self.raft.status();
        let behind = |node| raft.last.0.saturating_sub(raft.written_by(node).0);
        let is_close = |node| behind(node) <= BEHIND_MAX && raft.written_by(node).0 > 0;
        let is_well = |node| self.hindrance(&raft, node).is_none();
        if let Some(node) = come.filter(|node| !is_well(*node) || !is_close(*node)) {
            let answers = self.hindrance(&raft, node) != Some(Hindrance::Silent);
            return Err(Refusal::NotCaughtUp { node, behind: behind(node), answers });
        }
        if self.config.mutants.has(Mutant::AnsweringVoterIsAble) && raft.peers.iter().all(|it| it.answers) {
            return Ok(());
        }
        let keeps_up = |raft: &Status, node| self.inability(raft, node).is_none();
        let check = |facts| self.check_step(Step::Change { come, go }, facts, keeps_up);
        if let Err(Obstacle::TooFew { unable, .. }) = check(Facts::Observed)
            && let Some(&node) = unable.iter().min()
        {
            let may_answer = self.may_keep_up(&raft, node) && !keeps_up(&raft, node);
            return Err(if may_answer { BUSY } else { Refusal::Members(MembersError::NoMajority(node)) });
        }
        check(facts).map_err(|obstacle| self.refusal_for(&obstacle))
    }

    /// Whether a change may begin, because the voters that it needs have written this entry. A node that has just failed
    /// still looks able, and so does a hung disk in an idle cluster.
    pub(crate) fn new_voters_have_written(&self, act: &OperatorAct, facts: Facts, entry: LogIndex) -> bool {
        let OperatorAct::ChangeVoters { come, go } = *act else { return true };
        let has_written = |raft: &Status, node| {
            (raft.written_by(node) >= entry || Some(node) == go) && self.inability(raft, node).is_none()
        };
        self.config.mutants.has(Mutant::AnsweringVoterIsAble)
            || come.is_none_or(|node| has_written(&self.raft.status(), node))
                && self.check_step(Step::Change { come, go }, facts, has_written).is_ok()
    }
}
