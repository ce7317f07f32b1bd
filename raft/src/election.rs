//! Elections: pre-vote, vote, and who refuses them (Raft paper, sections 5.2 and 5.4.1; thesis,
//! sections 4.2.3 and 9.6).

use alloc::collections::BTreeMap;

use core::time::Duration;
use palisade_types::time::nanos;
use palisade_types::{LogIndex, Mutant, NodeId, Term};

use crate::follower::Following;
use crate::membership::Tally;
use crate::message::{Message, PreVote, PreVoteReply, Vote, VoteReply};
use crate::node::{Candidacy, Raft, State};

impl Raft {
    pub(crate) fn tick_election(&mut self) {
        self.tick_doubt();
        if self.now >= self.election_at {
            if !self.disk_is_stalled() && self.may_stand() && self.may_be_voter() {
                self.start_pre_vote();
                return;
            }
            // It could not make its own vote durable, may have lost something, or does not vote; others should win.
            self.draw_election_at();
        }
        let now = self.now;
        let resend_at = now + self.config.heartbeat;
        match &mut self.state {
            State::PreCandidate(c) | State::Candidate(c) if now >= c.resend_at => c.resend_at = resend_at,
            _ => return,
        }
        self.ask_for_votes();
    }

    /// Makes this follower the one that stands first if its leader is silent, though not before others may vote for
    /// it. Where the clients of a dead leader have gathered, they are spared the way to another node. Until then it
    /// refuses others, unless their logs are newer: that costs a few hundredths of an election.
    pub fn stand_first(&mut self) {
        let (State::Follower(_), Some(heard)) = (&self.state, self.heard_at) else { return };
        let spread = nanos(self.config.election_max) - nanos(self.config.election_min);
        // The others have heard that leader at nearly the same time, and refuse until `election_min` is over for them.
        let late = self.rng.between(spread / 32, spread / 12);
        let at = heard + self.config.election_min + Duration::from_nanos(late);
        self.election_at = self.election_at.min(at);
        self.stands_first = true;
    }

    /// Whether this node is about to stand, and can win against that log.
    fn is_ahead_of(&self, last_term: Term, last_index: LogIndex) -> bool {
        let own = self.log.last();
        self.stands_first && self.now < self.election_at && (last_term, last_index) <= (own.term, own.index)
    }

    /// Asks whether an election could be won, without disturbing anyone's term.
    fn start_pre_vote(&mut self) {
        self.draw_election_at();
        self.leader = None;
        self.follower_reads.clear();
        self.state = State::PreCandidate(self.candidacy());
        self.note_answer(self.config.id, true);
        self.ask_for_votes();
        self.close_pre_vote();
    }

    /// Stands, invited by the leader of the term before or not. The own vote counts when it is durable, like any other.
    pub(crate) fn start_vote(&mut self, invited: Option<NodeId>) {
        self.draw_election_at();
        self.set_term(self.term.next(), Some(self.config.id));
        self.state = State::Candidate(Candidacy { invited, ..self.candidacy() });
        self.ask_for_votes();
        self.count_own_vote();
    }

    fn candidacy(&self) -> Candidacy {
        let resend_at = self.now + self.config.heartbeat;
        Candidacy { answers: BTreeMap::new(), resend_at, invited: None }
    }

    /// Asks all who have not said yes: questions and answers get lost, and a no to a pre-vote may
    /// only mean that the old leader was heard a moment ago.
    fn ask_for_votes(&mut self) {
        let last = self.log.last();
        let (candidacy, message) = match &self.state {
            State::PreCandidate(c) => {
                let term = self.term.next();
                (c, Message::PreVote(PreVote { term, last_term: last.term, last_index: last.index }))
            }
            State::Candidate(c) => {
                let (term, invited) = (self.term, c.invited.is_some());
                (c, Message::Vote(Vote { term, last_term: last.term, last_index: last.index, invited }))
            }
            State::Follower(_) | State::Leader(_) => return,
        };
        // A leader that is no member any more hears of the new term from nobody else.
        let leaving = candidacy.invited.filter(|leader| !self.is_voter(*leader));
        for voter in self.membership.voters().into_iter().chain(leaving) {
            if voter != self.config.id && candidacy.answers.get(&voter) != Some(&true) {
                self.outbox.send_when_term_durable(&self.ledger, voter, message.clone());
            }
        }
    }

    fn note_answer(&mut self, from: NodeId, granted: bool) {
        if !self.is_voter(from) {
            return;
        }
        if let State::PreCandidate(c) | State::Candidate(c) = &mut self.state {
            // A yes is not taken back by a late no.
            let answer = c.answers.entry(from).or_insert(granted);
            *answer |= granted;
        }
    }

    fn tally(&self) -> Tally {
        match &self.state {
            State::PreCandidate(c) | State::Candidate(c) => {
                self.membership.tally(|voter| c.answers.get(&voter).copied())
            }
            State::Follower(_) | State::Leader(_) => Tally::Open,
        }
    }

    fn close_pre_vote(&mut self) {
        match self.tally() {
            Tally::Won => self.start_vote(None),
            Tally::Lost => self.state = State::Follower(Following::default()),
            Tally::Open => {}
        }
    }

    fn close_vote(&mut self) {
        match self.tally() {
            Tally::Won => self.become_leader(),
            Tally::Lost => self.state = State::Follower(Following::default()),
            Tally::Open => {}
        }
    }

    /// The candidate's vote for itself, once the disk has it.
    pub(crate) fn count_own_vote(&mut self) {
        let hasty = self.config.mutants.has(Mutant::VoteBeforeDurable);
        if hasty || self.ledger.is_hard_durable(self.ledger.hard()) {
            self.note_answer(self.config.id, true);
            self.close_vote();
        }
    }

    /// Whether a leader is believed to be alive, so that nobody else should be elected; or might be, for
    /// all that a node knows that has just started.
    pub(crate) fn is_sticky(&self) -> bool {
        match self.state {
            State::Leader(_) => true,
            State::Follower(_) | State::PreCandidate(_) | State::Candidate(_) => {
                self.is_new_here()
                    || self.now < self.upholds_until
                    || self.heard_at.is_some_and(|at| self.now < at + self.config.election_min)
            }
        }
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
            && !self.is_sticky()
            && !self.is_ahead_of(m.last_term, m.last_index)
            && self.is_as_new(m.last_term, m.last_index)
            && self.may_vote_for(m.last_term, m.last_index);
        let reply = PreVoteReply { term: self.term, asked: m.term, granted };
        self.outbox.send_when_term_durable(&self.ledger, from, Message::PreVoteReply(reply));
    }

    pub(crate) fn on_pre_vote_reply(&mut self, from: NodeId, m: PreVoteReply) {
        if !matches!(self.state, State::PreCandidate(_)) || m.asked != self.term.next() {
            return;
        }
        self.note_answer(from, m.granted);
        self.close_pre_vote();
    }

    /// A vote is given whether this node knows that it votes or not: the candidate's log may say so, and this
    /// one be behind.
    pub(crate) fn on_vote(&mut self, from: NodeId, m: Vote) {
        if self.withholds_vote() {
            return;
        }
        let free = self.vote.is_none() || self.vote == Some(from);
        // In the term of a known leader no vote is left that could matter.
        let granted = m.term == self.term
            && free
            && self.leader.is_none()
            && !self.is_new_here()
// A leader that invites has given up its lease, and those of earlier terms had ended when it was elected.
&& (m.invited || self.now >= self.upholds_until)
            && self.is_as_new(m.last_term, m.last_index)
            && self.may_vote_for(m.last_term, m.last_index);
        if granted {
            if self.vote.is_none() {
                self.set_term(self.term, Some(from));
            }
            if matches!(self.state, State::PreCandidate(_)) {
                self.state = State::Follower(Following::default());
            }
            self.draw_election_at();
        }
        let reply = VoteReply { term: self.term, granted };
        self.outbox.send_when_term_durable(&self.ledger, from, Message::VoteReply(reply));
    }

    pub(crate) fn on_vote_reply(&mut self, from: NodeId, m: VoteReply) {
        if !matches!(self.state, State::Candidate(_)) || m.term != self.term {
            return;
        }
        self.note_answer(from, m.granted);
        self.close_vote();
    }
}
