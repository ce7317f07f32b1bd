//! An impasse: a leader sends heartbeats but cannot commit, although a quorum of the other nodes could.
//!
//! For example, the leader's disk hangs, and the leader hears only one of its two followers. It cannot tell that from a
//! dead follower, so it stays in office to renew sessions (`stall.rs`). Only the followers can find out that they are a
//! quorum, and they do so by a pre-vote:
//!
//! - A follower *is idle* if it has had nothing to write, and has heard of no commit, for the longest election timeout.
//! - An idle follower that holds uncommitted entries asks for pre-votes. An idle follower grants them.
//!
//! A follower whose disk is slow or hangs is not idle, so a stall of shared storage causes no election.

use palisade_types::{LogIndex, Mutant, Term, Time};

use crate::election::Ballot;
use crate::node::Raft;

/// When a follower last saw the log advance.
#[derive(Debug, Default)]
pub(crate) struct Advance {
    pub(crate) at: Time,
    /// The term, the leader's commit index and the own durable index at that time.
    seen: (Term, LogIndex, LogIndex),
}

impl Raft {
    fn position(&self) -> (Term, LogIndex, LogIndex) {
        (self.term, self.told_commit, self.ledger.log_durable())
    }

    fn is_advancing(&self) -> bool {
        self.vigil.advance.seen != self.position() || self.ledger.log_durable() < self.log.last().index
    }

    /// Whether this follower is idle, although a log that ends here has entries to commit.
    pub(crate) fn sees_impasse(&self, last_term: Term, last_index: LogIndex) -> bool {
        self.now >= self.vigil.advance.at + self.config.election_max
            && last_term == self.term
            && last_index > self.told_commit
            && !self.is_advancing()
            && !self.config.mutants.has(Mutant::ImpasseIgnored)
    }

    /// The leader is heard. That ends any pre-vote, except in an impasse.
    pub(crate) fn look_for_impasse(&mut self) {
        let is_after_silence = self.leader.is_none() || self.vigil.suspects();
        if is_after_silence || self.is_advancing() {
            self.vigil.advance = Advance { at: self.now, seen: self.position() };
        }
        let last = self.log.last();
        if !self.sees_impasse(last.term, last.index) || !self.is_able_to_stand() {
            self.pre_vote = None;
        } else if self.pre_vote.is_none() {
            self.pre_vote = Some(Ballot::for_impasse(self.now, self.config.id, self.config.heartbeat));
        }
    }
}
