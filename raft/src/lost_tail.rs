//! A tail in doubt: the last batch of the log is unreadable, and the node knows only where it ended.
//!
//! The node cannot tell a torn write from an acknowledged batch that was damaged. A power cut in the middle of a write
//! can leave all nodes so, and then none could lead a repair. So this node votes, but only for a log that reaches the
//! end of the tail. And it asks the other voters, its *witnesses*, how much of the tail exists: a block that was
//! committed with this node's acknowledgement is on one of their disks too.
//!
//! - If no witness has a log that goes beyond this node's, the repair ends without a leader.
//! - If none goes beyond the log of a candidate, the doubt narrows to that log, and the candidate can get the vote.
//!
//! A batch holds several blocks, so it is not enough to ask for its end:
//! ```text
//!    A (leader)                 B                                   C
//! 1  writes 3                   writes 3 and 4 as one batch         cut off, log ends at 2
//! 2  commits 3, answers
//! 3  power cut, log ends at 3   the batch is damaged, log ends at 2
//! 4  "yes"                      "anything beyond 2?"                "no"
//! 5  stands, with 3             refuses: the tail ended at 4
//! 6  "no"                       "anything beyond 3?"                "no"
//! 7  stands again               votes for A, and still not for C
//! ```
//! Asked in step 4 whether they reach 4, both would say no. B would then vote for C, which lacks the committed 3.
//! Without step 6, no leader could be elected if C had lost the same batch as B.
//!
//! Each question is asked twice, because a "no" is not a promise. A witness can say no and then receive the block. The
//! leader commits it with this node's old acknowledgement, crashes before its own disk has the block, and says no too.
//! The first round therefore proves only that the leader can no longer commit the tail. The second round begins after
//! that, and so finds every copy that a commit has counted. This needs the leader among the witnesses, so a leader that
//! is not a voter commits nothing after its own removal ([`Raft::is_leaving`]).

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use palisade_types::{Edge, LogIndex, Mutant, NodeId, Term, Time};

use crate::message::{Doubt, DoubtReply, Message};
use crate::node::Raft;
use crate::repair::{InDoubt, Repair};

/// A query is repeated so often, in heartbeats.
const ASK_BEATS: u32 = 4;

/// A witness counts as silent after so many queries without an answer.
const SILENT_QUERIES: u32 = 4;

/// The tag of a query has the number of the node's start below this, and counts queries above it.
const NEXT_TAG: u64 = 1 << 40;

/// The end of a log, ordered as in elections.
type Position = (Term, LogIndex);

/// The open question to the witnesses: does a log go beyond this position?
#[derive(Clone, Debug)]
pub(crate) struct TailQuery {
    /// The end of this node's log when all of it was last seen on the disk.
    kept: Position,
    beyond: Position,
    /// Witnesses echo it, so that a late answer to another query does not count.
    pub(crate) tag: u64,
    /// The witnesses that said no.
    without: BTreeSet<NodeId>,
    /// All witnesses have said no once, and are being asked again.
    is_second_round: bool,
    /// When each witness last answered, to this question or an earlier one. Only operators are told of it.
    pub(crate) answered_at: BTreeMap<NodeId, Time>,
    pub(crate) ask_at: Time,
}

impl TailQuery {
    pub(crate) fn new(start: u64, last: Edge, now: Time) -> TailQuery {
        let kept = (last.term, last.index);
        TailQuery {
            kept,
            beyond: kept,
            tag: start,
            without: BTreeSet::new(),
            is_second_round: false,
            answered_at: BTreeMap::new(),
            ask_at: now,
        }
    }

    fn ask(&mut self, beyond: Position, now: Time) {
        (self.beyond, self.tag, self.ask_at) = (beyond, self.tag.wrapping_add(NEXT_TAG), now);
        self.without.clear();
        self.is_second_round = false;
    }
}

impl Raft {
    /// The silent witnesses that a tail in doubt waits for. Empty while a leader is heard, which will end the doubt.
    pub fn awaited_witnesses(&self) -> Vec<NodeId> {
        let repair = self.repair.as_ref().filter(|_| self.leader.is_none() || self.vigil.suspects());
        let Some(Repair { in_doubt: InDoubt::Tail { .. }, over: false, query, .. }) = repair else {
            return Vec::new();
        };
        let patience = self.config.heartbeat * ASK_BEATS * SILENT_QUERIES;
        let is_silent =
            |node: &NodeId| query.answered_at.get(node).is_none_or(|at| *at + patience < self.now);
        self.witnesses().into_iter().filter(|node| !query.without.contains(node) && is_silent(node)).collect()
    }

    /// When the witnesses are asked next.
    pub(crate) fn doubt_deadline(&self) -> Time {
        match &self.repair {
            Some(Repair { in_doubt: InDoubt::Tail { .. }, over: false, query, .. }) => query.ask_at,
            _ => Time::FAR,
        }
    }

    pub(crate) fn tick_doubt(&mut self) {
        if self.now < self.doubt_deadline() {
            return;
        }
        let Some(Repair { query, .. }) = &mut self.repair else { return };
        // A leader may have lengthened the log, and died before it ended the repair.
        let last = self.log.last();
        if self.ledger.log_durable() == last.index && query.kept != (last.term, last.index) {
            query.kept = (last.term, last.index);
            query.ask(query.kept, self.now);
        }
        query.ask_at = self.now + self.config.heartbeat * ASK_BEATS;
        let (term, index) = query.beyond;
        let doubt = Doubt { start: query.tag, term, index: index.next() };
        let witnesses = self.witnesses();
        // A lone voter has no other copy to wait for. A new node that knows nobody yet waits for its leader.
        let votes = self.is_voter(self.config.id) || self.config.mutants.has(Mutant::NewcomerClearsOwnTail);
        if witnesses.is_empty() && votes {
            return self.end_repair();
        }
        for node in witnesses {
            self.outbox.send_when_term_durable(&self.ledger, node, Message::Doubt(doubt));
        }
    }

    /// A candidate's log ends here. If that is within the tail, it may hold all of the tail that is left.
    pub(crate) fn ask_about_candidate(&mut self, last: Position) {
        if let Some(Repair { in_doubt: InDoubt::Tail { term, index }, query, .. }) = &mut self.repair
            && query.beyond < last
            && last < (*term, *index)
        {
            query.ask(last, self.now);
        }
    }

    /// The nodes to ask: the other voters. The tail may have held the record that made a learner a voter. So the
    /// learners are asked too if there is no other voter, or if a part of the tail may have been committed.
    /// The tail cannot have added that learner as well: see [`Raft::must_wait_for_disk`].
    fn witnesses(&self) -> Vec<NodeId> {
        let own = self.config.id;
        let voters: Vec<NodeId> = self.membership.voters().into_iter().filter(|node| *node != own).collect();
        let narrows = self.repair.as_ref().is_some_and(|r| r.query.beyond != r.query.kept);
        if voters.is_empty() || narrows { self.others().collect() } else { voters }
    }

    /// Answers a lost-tail query. A node that may have lost anything cannot know what it held, and stays silent.
    pub(crate) fn on_doubt(&mut self, from: NodeId, m: Doubt) {
        if self.in_doubt() == Some(InDoubt::Everything) {
            return;
        }
        let own = self.log.last();
        // What only a learner holds was committed by no quorum, unless a single voter is one.
        let id = self.config.id;
        let only_learns = self.is_member(id) && !self.is_voter(id) && self.membership.voters().len() > 1;
        let holds = !only_learns && (own.term, own.index) >= (m.term, m.index);
        self.outbox.send_when_term_durable(
            &self.ledger,
            from,
            Message::DoubtReply(DoubtReply { start: m.start, holds }),
        );
    }

    pub(crate) fn on_doubt_reply(&mut self, from: NodeId, m: DoubtReply) {
        let (witnesses, members_at) = (self.witnesses(), self.members_at());
        let Some(Repair { in_doubt: InDoubt::Tail { term, index }, query, .. }) = &mut self.repair else {
            return;
        };
        if !witnesses.contains(&from) || m.start != query.tag {
            return;
        }
        query.answered_at.insert(from, self.now);
        // A record that has arrived since may have removed the witness that holds the tail. The question is asked
        // again once that record is durable.
        if m.holds || members_at > query.kept.1 && !self.config.mutants.has(Mutant::NewRecordDropsWitness) {
            query.without.remove(&from);
            return;
        }
        query.without.insert(from);
        let all_agree = witnesses.iter().all(|witness| query.without.contains(witness));
        if !all_agree && !self.config.mutants.has(Mutant::OneWitnessClearsTail) {
            return;
        }
        if !query.is_second_round && !self.config.mutants.has(Mutant::OldAnswerClearsTail) {
            query.ask(query.beyond, self.now);
            query.is_second_round = true;
            return;
        }
        if query.beyond == query.kept {
            return self.end_repair();
        }
        (*term, *index) = query.beyond;
        // The candidate may crash and lose blocks that it had not synced. Then the doubt must narrow again.
        query.ask(query.kept, self.now);
    }
}
