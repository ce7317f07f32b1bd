//! Changes of members (thesis, chapter 4, with its erratum).
//!
//! The members in force are those of the newest record in the log, committed or not; if it is cut off, those
//! before it are in force again (section 4.1). A learner comes and goes in one record, for no quorum changes
//! by it. Voters change in two: the leader writes a joint record, in which a decision needs a majority of
//! the old voters and one of the new, and once that is committed one that leaves the old voters out
//! (section 4.3). Whoever leads by then writes the second one, so a change that began comes to its end.
//!
//! One change at a time, and none before the leader has committed a block of its own term: otherwise two
//! leaders may change the members by two roads that have no quorum in common (the erratum to section 4.1).

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use palisade_types::{Block, BlockBuilder, LogIndex, Members, Mutant, NodeId, Term, Time};

use crate::leader::Leadership;
use crate::membership::Membership;
use crate::node::{Raft, State};
use crate::progress::Progress;

/// A record of members, and where it stands.
#[derive(Clone, Debug)]
struct Change {
    at: LogIndex,
    members: Members,
}

/// The records of members that may still matter: the newest committed one and those behind it.
#[derive(Clone, Debug, Default)]
pub(crate) struct Changes {
    records: Vec<Change>,
    /// How often others were put in force.
    version: u64,
}

/// Why the members are not changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ChangeError {
    /// Only a leader can.
    #[error("this node is not the leader")]
    NotLeader {
        /// Who does, if known.
        leader: Option<NodeId>,
    },
    /// It is handing its leadership over.
    #[error("this node is transferring leadership")]
    HandingOver,
    /// A new leader does not know what is committed before it has committed a block of its own term. And no
    /// leader changes the voters before its own disk has the members in force.
    #[error(
        "the leader has not yet committed an entry in its term, or has not yet stored the last membership \
         change"
    )]
    NotReady,
    /// One change at a time.
    #[error("another membership change is in progress")]
    UnderWay,
}

impl Changes {
    /// As of a snapshot, or of the beginning.
    pub(crate) fn as_of(at: LogIndex, members: Option<Members>) -> Changes {
        Changes { records: members.map(|members| Change { at, members }).into_iter().collect(), version: 0 }
    }

    fn newest(&self) -> Option<&Change> {
        self.records.last()
    }

    /// Whether what is not committed holds a record.
    fn is_open(&self, commit: LogIndex) -> bool {
        self.newest().is_some_and(|change| change.at > commit)
    }

    /// Forgets what can never be in force again.
    fn forget(&mut self, commit: LogIndex) {
        let settled = self.records.partition_point(|change| change.at <= commit);
        self.records.drain(..settled.saturating_sub(1));
    }
}

impl Raft {
    /// The members in force, once they have changed for the first time. Before, the voters are those of
    /// [`crate::Config::voters`].
    pub fn members(&self) -> Option<&Members> {
        self.changes.newest().map(|change| &change.members)
    }

    /// The record before the newest, for as long as the newest could still be cut off.
    pub fn fallback_members(&self) -> Option<&Members> {
        let [.., before, newest] = &self.changes.records[..] else { return None };
        (newest.at > self.known_committed()).then_some(&before.members)
    }

    /// Rises whenever other members are in force.
    pub fn members_version(&self) -> u64 {
        self.changes.version
    }

    /// Where in the log the members in force stand; 0 before the first change.
    pub fn members_at(&self) -> LogIndex {
        self.changes.newest().map_or(LogIndex(0), |change| change.at)
    }

    /// The term and index of the log's last entry. [`Raft::members`] are the members as of that entry.
    pub fn log_end(&self) -> (Term, LogIndex) {
        let last = self.log.last();
        (last.term, last.index)
    }

    /// Who votes, by the members in force.
    pub fn membership(&self) -> &Membership {
        &self.membership
    }

    /// Whether a node votes, by the members in force.
    pub fn is_voter(&self, node: NodeId) -> bool {
        self.membership.contains(node)
    }

    /// Whether this node votes by any record that may turn out to be the newest committed one. One that has left may hold
    /// the only copy of the record by which it has: then nobody else can be elected before it has spread that
    /// (thesis, section 4.2.2).
    pub(crate) fn may_be_voter(&self) -> bool {
        let (own, records) = (self.config.id, &self.changes.records);
        let is_settled = records.first().is_some_and(|change| change.at <= self.commit);
        let by_founding = !is_settled && self.config.voters.contains(&own);
        by_founding || records.iter().any(|change| Membership::of(&change.members).contains(own))
    }

    /// Whether a node is a member, by those in force.
    pub(crate) fn is_member(&self, node: NodeId) -> bool {
        self.members().map_or_else(|| self.is_voter(node), |members| members.get(node).is_some())
    }

    /// The other members: whom a leader sends the log to. By rising number.
    pub fn others(&self) -> impl Iterator<Item = NodeId> + use<> {
        let all: Vec<NodeId> = match self.members() {
            Some(members) => members.nodes().iter().map(|m| m.node).collect(),
            None => self.membership.voters(),
        };
        let own = self.config.id;
        all.into_iter().filter(move |&node| node != own)
    }

    /// Writes a record of members into the log: one that [`Members::add_learner`] or
    /// [`Members::change_voters`] made of those in force. It is in force at once. That it is committed, and of
    /// a joint one that it has settled, shows in [`crate::Ready::committed`].
    ///
    /// # Errors
    /// [`ChangeError`]; then nothing has changed.
    ///
    /// # Panics
    /// When a quorum of the new members may have nobody in common with one of those in force.
    pub fn change_members(
        &mut self,
        now: Time,
        members: &Members,
        clock_ms: u64,
    ) -> Result<Block, ChangeError> {
        self.advance(now);
        if !self.leads() {
            return Err(ChangeError::NotLeader { leader: self.leader });
        }
        if !self.takes_proposals() {
            return Err(ChangeError::HandingOver);
        }
        if !self.has_committed_in_term() && !self.config.mutants.has(Mutant::ChangeBeforeOwnCommit) {
            return Err(ChangeError::NotReady);
        }
        if self.changes.is_open(self.commit) || self.members().is_some_and(Members::is_joint) {
            return Err(ChangeError::UnderWay);
        }
        if self.must_wait_for_disk(members, self.log.last().index) {
            return Err(ChangeError::NotReady);
        }
        let before: Vec<NodeId> = members.voters_before().collect();
        assert_eq!(before, self.membership.voters(), "a change begins with the voters in force");
        let members = match self.config.mutants.has(Mutant::NoJointConsensus) {
            true => &members.settled(),
            false => members,
        };
        let block = self.append_own(BlockBuilder::of_members(members), clock_ms);
        self.pump_all();
        Ok(block)
    }

    /// Whether this record may not follow `after` in the log yet. A change of voters waits until the records before it
    /// are durable, so that no batch both adds a node and promotes it. A node that lost such a batch would not know
    /// all the voters that it must ask about it (`lost_tail.rs`).
    pub(crate) fn must_wait_for_disk(&self, members: &Members, after: LogIndex) -> bool {
        let durable = self.ledger.log_durable();
        members.is_joint()
            && self.changes.records.iter().any(|change| durable < change.at && change.at <= after)
    }

    /// A block joined the log.
    pub(crate) fn note_members(&mut self, block: &Block) {
        if let Some(members) = block.members() {
            self.changes.records.push(Change { at: block.last(), members });
            self.put_in_force();
        }
    }

    /// The log was cut: the members before what is gone are in force again.
    pub(crate) fn take_members_back(&mut self, keep: LogIndex) {
        let before = self.changes.records.len();
        if self.config.mutants.has(Mutant::CutMembersStay) {
            return;
        }
        self.changes.records.retain(|change| change.at <= keep);
        if self.changes.records.len() != before {
            self.put_in_force();
        }
    }

    /// A snapshot took the place of the log.
    pub(crate) fn replace_members(&mut self, at: LogIndex, members: Option<Members>) {
        self.changes = Changes { version: self.changes.version, ..Changes::as_of(at, members) };
        self.put_in_force();
    }

    fn put_in_force(&mut self) {
        self.changes.version += 1;
        self.membership = match self.members() {
            Some(members) => Membership::of(members),
            None => Membership::new(self.config.voters.clone()),
        };
        let (others, last, now) = (self.others(), self.log.last().index, self.now);
        let State::Leader(lead) = &mut self.state else { return };
        lead.lead_these(others, last, now);
        self.chunks_wanted.retain(|wanted| lead.peers.contains_key(&wanted.to));
    }

    /// The commit index has risen, or this leader may propose again: if a joint record is committed, the change
    /// ends with one that leaves the old voters out; if this node is none of the voters any more, another
    /// is to lead.
    pub(crate) fn settle_members(&mut self) {
        self.changes.forget(self.commit);
        if !self.leads()
            || self.is_transferring()
            || !self.has_committed_in_term()
            || self.changes.is_open(self.commit)
        {
            return;
        }
        let Some(members) = self.members() else { return };
        if members.is_joint() {
            let settled = members.settled();
            self.append_own(BlockBuilder::of_members(&settled), 0);
            self.pump_all();
        } else if !self.is_voter(self.config.id) {
            self.leave();
        }
    }

    /// The peers of a leader that begins its term.
    pub(crate) fn peers(&self) -> BTreeMap<NodeId, Progress> {
        let last = self.log.last().index;
        self.others().map(|node| (node, Progress::new(last, self.now))).collect()
    }
}

impl Leadership {
    /// Leads exactly these from here on.
    fn lead_these(&mut self, nodes: impl Iterator<Item = NodeId>, last: LogIndex, now: Time) {
        let mut before = core::mem::take(&mut self.peers);
        let mut known = |node| before.remove(&node).unwrap_or_else(|| Progress::new(last, now));
        self.peers = nodes.map(|node| (node, known(node))).collect();
        self.asked.retain(|node, _| self.peers.contains_key(node));
    }
}
