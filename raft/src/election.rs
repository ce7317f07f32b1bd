//! Elections: pre-vote, vote, and who refuses them (Raft paper, sections 5.2 and 5.4.1; thesis,
//! sections 4.2.3 and 9.6).
//!
//! An election ends however slow the disks are, because no timeout runs against a disk. A node that is writing its term
//! or vote neither stands nor grants a pre-vote, and its timeout begins when it has finished. A candidate whose timeout
//! ends stays one while it asks for pre-votes, so votes count until a quorum is ready for the next term.
//!
//! Two rivals must not agree on the next term while a slow voter is writing the deciding vote. But a slow write of their
//! own does not tell them how long to wait, because it may have been a stall that is over. So a slow candidate that is
//! refused writes its vote a second time, and waits for that write. The wait is then as long as the disks are slow now.
//!
//! A candidate asks for votes only when its own is durable. Asking sooner would save time, but after a crash it could
//! stand in the same term with a shorter log, and count a vote that was given to the longer one.

use alloc::collections::BTreeMap;
use core::time::Duration;

use palisade_types::{LogIndex, Mutant, NodeId, Term, Time};

use crate::follower::Following;
use crate::membership::{Membership, Tally};
use crate::message::{Message, PreVote, PreVoteReply, Vote, VoteReply};
use crate::node::{Raft, State};

/// A node that suspects its leader first asks again after this part of a heartbeat: the others may only be a moment
/// later to notice.
const HURRY: u32 = 100;

/// A vote or a pre-vote: who has answered what, and when to ask those again who have not said yes.
#[derive(Clone, Debug)]
pub(crate) struct Ballot {
    pub(crate) answers: BTreeMap<NodeId, bool>,
    pub(crate) began: Time,
    resend_at: Time,
    /// A pre-vote under a leader that is still heard (`impasse.rs`).
    pub(crate) is_for_impasse: bool,
}

impl Ballot {
    fn new(now: Time, pause: Duration) -> Ballot {
        Ballot { answers: BTreeMap::new(), began: now, resend_at: now + pause, is_for_impasse: false }
    }

    /// The questions go out after the pause.
    pub(crate) fn for_impasse(now: Time, own: NodeId, pause: Duration) -> Ballot {
        Ballot { answers: BTreeMap::from([(own, true)]), is_for_impasse: true, ..Ballot::new(now, pause) }
    }

    /// Whether to ask again. The pauses double, up to a heartbeat.
    fn take_due(&mut self, now: Time, heartbeat: Duration) -> bool {
        let is_due = now >= self.resend_at;
        if is_due {
            self.resend_at = now + now.since(self.began).min(heartbeat);
        }
        is_due
    }

    fn count(&mut self, membership: &Membership, from: NodeId, granted: bool) -> Tally {
        if membership.contains(from) {
            // A yes is not taken back by a late no.
            *self.answers.entry(from).or_insert(granted) |= granted;
        }
        membership.tally(|voter| self.answers.get(&voter).copied())
    }
}

/// What a candidate keeps.
#[derive(Clone, Debug)]
pub(crate) struct Candidacy {
    pub(crate) ballot: Ballot,
    /// The leader of the term before asked this node to stand.
    invited: Option<NodeId>,
    /// When the voters will have answered, if their disks are as slow as this node's was.
    pub(crate) votes_due: Time,
    has_rewritten_vote: bool,
}

impl Raft {
    pub(crate) fn election_deadline(&self) -> Time {
        let votes = if let State::Candidate(c) = &self.state { c.ballot.resend_at } else { Time::FAR };
        let pre_votes = self.pre_vote.as_ref().map_or(Time::FAR, |ballot| ballot.resend_at);
        self.election_at.min(votes).min(pre_votes).min(self.silence_deadline()).min(self.turn_at())
    }

    pub(crate) fn tick_election(&mut self) {
        let (now, heartbeat) = (self.now, self.config.heartbeat);
        self.tick_doubt();
        self.tick_silence();
        if now >= self.election_at {
            self.draw_election_at();
            if now >= self.free_at() {
                // Even a node that cannot stand must stop sending clients to a silent leader.
                self.leader = None;
                self.follower_reads.clear();
                if self.is_able_to_stand() {
                    self.vigil.end_suspicion();
                    self.start_pre_vote(heartbeat);
                }
            }
        }
        if now >= self.turn_at() {
            self.start_pre_vote(heartbeat / HURRY);
        }
        if self.pre_vote.as_mut().is_some_and(|ballot| ballot.take_due(now, heartbeat)) {
            self.ask_for_pre_votes();
        }
        if let State::Candidate(c) = &mut self.state
            && c.ballot.take_due(now, heartbeat)
        {
            self.ask_for_votes();
        }
    }

    /// Not if it could not make its own vote durable, may have lost something, or does not vote: others should win.
    pub(crate) fn is_able_to_stand(&self) -> bool {
        !self.election_awaits_disk() && !self.disk_is_stalled() && self.may_stand() && self.may_be_voter()
    }

    /// Whether term or vote have yet to become durable.
    pub(crate) fn is_writing_vote(&self) -> bool {
        !self.ledger.is_hard_durable(self.ledger.hard())
    }

    /// Whether this node is writing its term or vote, for the first or the second time.
    pub(crate) fn election_awaits_disk(&self) -> bool {
        let has_rewritten = matches!(&self.state, State::Candidate(c) if c.has_rewritten_vote);
        self.is_writing_vote() || has_rewritten && self.ledger.is_busy()
    }

    /// Asks whether an election could be won, without disturbing anyone's term.
    fn start_pre_vote(&mut self, pause: Duration) {
        self.pre_vote = Some(Ballot::new(self.now, pause.max(Duration::from_nanos(1))));
        self.ask_for_pre_votes();
        self.count_pre_vote(self.config.id, true);
    }

    /// Stands, invited by the leader of the term before or not. The own vote counts when it is durable, like any other.
    pub(crate) fn start_vote(&mut self, invited: Option<NodeId>) {
        self.draw_election_at();
        self.set_term(self.term.next(), Some(self.config.id));
        self.state = State::Candidate(Candidacy {
            ballot: Ballot::new(self.now, self.config.heartbeat),
            invited,
            votes_due: self.now,
            has_rewritten_vote: false,
        });
        self.ask_for_votes();
        self.count_own_vote();
    }

    /// Asks all who have not said yes: questions and answers get lost, and a no may only mean that the old leader was
    /// heard a moment ago.
    fn ask_for_pre_votes(&mut self) {
        let Some(ballot) = &self.pre_vote else { return };
        let last = self.log.last();
        let question = PreVote { term: self.term.next(), last_term: last.term, last_index: last.index };
        for voter in self.membership.voters() {
            if voter != self.config.id && ballot.answers.get(&voter) != Some(&true) {
                self.outbox.send_when_term_durable(&self.ledger, voter, Message::PreVote(question));
            }
        }
    }

    fn ask_for_votes(&mut self) {
        let State::Candidate(Candidacy { ballot, invited, .. }) = &self.state else { return };
        let (term, last) = (self.term, self.log.last());
        let question =
            Vote { term, last_term: last.term, last_index: last.index, invited: invited.is_some() };
        // A leader that is no member any more hears of the new term from nobody else.
        let leaving = invited.filter(|leader| !self.is_voter(*leader));
        for voter in self.membership.voters().into_iter().chain(leaving) {
            if voter != self.config.id && ballot.answers.get(&voter) != Some(&true) {
                self.outbox.send_when_term_durable(&self.ledger, voter, Message::Vote(question));
            }
        }
    }

    fn count_pre_vote(&mut self, from: NodeId, granted: bool) {
        let Some(ballot) = &mut self.pre_vote else { return };
        match ballot.count(&self.membership, from, granted) {
            Tally::Won if ballot.is_for_impasse => self.break_impasse(),
            Tally::Won => self.start_vote(None),
            Tally::Lost if !self.vigil.suspects() && !ballot.is_for_impasse => self.pre_vote = None,
            Tally::Lost | Tally::Open => {}
        }
    }

    fn count_vote(&mut self, from: NodeId, granted: bool) {
        let State::Candidate(c) = &mut self.state else { return };
        match c.ballot.count(&self.membership, from, granted) {
            Tally::Won => self.become_leader(),
            Tally::Lost => {
                self.state = State::Follower(Following::default());
                self.await_outcome(Duration::ZERO);
            }
            Tally::Open => {
                let needs_longer = c.votes_due > self.now.max(self.vigil.yields_until());
                if !granted && needs_longer && !c.has_rewritten_vote {
                    c.has_rewritten_vote = true;
                    self.pre_vote = None;
                    self.ledger.rewrite_hard();
                }
            }
        }
    }

    /// The candidate's vote for itself, once the disk has it.
    pub(crate) fn count_own_vote(&mut self) {
        if !self.is_writing_vote() || self.config.mutants.has(Mutant::VoteBeforeDurable) {
            self.count_vote(self.config.id, true);
        }
    }

    /// Whether a leader is believed to be alive or may hold a lease, so that nobody else should be elected.
    pub(crate) fn is_sticky(&self) -> bool {
        let is_recent = |at: Time| self.now < at + self.config.election_min.max(self.config.suspect_after);
        let hears_leader = !self.vigil.suspects() && self.vigil.heard_at.is_some_and(is_recent);
        self.leads() || hears_leader || self.is_new_here() || self.now < self.upheld.until
    }

    /// Whether a log is at least as new as this one (Raft paper, section 5.4.1): later term first,
    /// longer log second.
    fn is_as_new(&self, last_term: Term, last_index: LogIndex) -> bool {
        let own = self.log.last();
        (last_term, last_index) >= (own.term, own.index)
    }

    /// Mutant `PromotedLearnerAbstains`: by its own log this node has no vote, and it says so to a candidate that counts on it.
    fn withholds_vote(&self) -> bool {
        self.config.mutants.has(Mutant::PromotedLearnerAbstains) && !self.is_voter(self.config.id)
    }

    pub(crate) fn on_pre_vote(&mut self, from: NodeId, m: PreVote) {
        if self.withholds_vote() {
            return;
        }
        self.ask_about_candidate((m.last_term, m.last_index));
        let granted = m.term > self.term
            && (!self.is_sticky() || self.sees_impasse(m.last_term, m.last_index))
            && !self.election_awaits_disk()
            && !self.insists(from, (m.last_term, m.last_index))
            && self.is_as_new(m.last_term, m.last_index)
            && self.may_vote_for(m.last_term, m.last_index);
        if granted {
            self.give_way(from);
        }
        let reply = PreVoteReply { term: self.term, asked: m.term, granted };
        self.outbox.send_when_term_durable(&self.ledger, from, Message::PreVoteReply(reply));
    }

    pub(crate) fn on_pre_vote_reply(&mut self, from: NodeId, m: PreVoteReply) {
        if m.asked == self.term.next() {
            self.count_pre_vote(from, m.granted);
        }
    }

    /// A vote is given whether this node knows that it votes or not: the candidate's log may say so, and this
    /// one be behind.
    pub(crate) fn on_vote(&mut self, from: NodeId, m: Vote) {
        if self.withholds_vote() {
            return;
        }
        let free = self.vote.is_none() || self.vote == Some(from);
        // A leader that invites has given up its lease, and those of earlier terms had ended when it was elected.
        let is_released = !self.is_new_here() && (m.invited || self.now >= self.upheld.until);
        // In the term of a known leader no vote is left that could matter.
        let granted = m.term == self.term
            && free
            && self.leader.is_none()
            && is_released
            && self.is_as_new(m.last_term, m.last_index)
            && self.may_vote_for(m.last_term, m.last_index);
        // A repeated question moves no timeout: a candidate that hears no answers would hold its voters for ever.
        if granted && self.vote.is_none() {
            self.set_term(self.term, Some(from));
            self.draw_election_at();
        }
        let reply = VoteReply { term: self.term, granted };
        self.outbox.send_when_term_durable(&self.ledger, from, Message::VoteReply(reply));
    }

    pub(crate) fn on_vote_reply(&mut self, from: NodeId, m: VoteReply) {
        if m.term == self.term {
            self.count_vote(from, m.granted);
        }
    }
}
