//! An impasse: a leader sends heartbeats but cannot commit, although a quorum of the other nodes could.
//!
//! For example, the leader's disk hangs, and the leader hears only one of its two followers. It cannot tell that from a
//! dead follower, so it stays in office to renew sessions. Only the followers can find out that they are a
//! quorum, and they do so by a pre-vote:
//!
//! - A follower *is idle* if, for the longest election timeout, it has heard of no commit, and has had nothing to write
//!   that the next commit needs. That time starts again when a quiet cluster gets something to commit.
//! - An idle follower that lacks entries or holds uncommitted ones asks for pre-votes. An idle follower grants them.
//! - The winner tests its disk, wins a second pre-vote, and then deposes the leader.
//!
//! A follower whose disk hangs is not idle or fails that test, so a stall of shared storage causes no election.

use palisade_types::{LogIndex, Mutant, Term, Time};

use crate::election::Ballot;
use crate::node::Raft;
use crate::ready::PersistNumber;

/// When a follower last saw the log advance.
#[derive(Clone, Debug, Default)]
pub(crate) struct Advance {
    pub(crate) at: Time,
    /// The term, the leader's commit index and the own durable index at that time.
    seen: (Term, LogIndex, LogIndex),
    /// The follower knew of entries that it lacked, or that were not committed.
    was_waiting: bool,
    /// The persist that tests the disk.
    test: Option<PersistNumber>,
}

impl Raft {
    fn position(&self) -> (Term, LogIndex, LogIndex) {
        (self.term, self.told_commit, self.ledger.log_durable())
    }

    fn is_behind(&self) -> bool {
        self.log_end() < self.vigil.sent.max((self.term, self.told_commit))
    }

    fn is_waiting(&self) -> bool {
        self.log.last().index > self.told_commit || self.is_behind()
    }

    fn is_advancing(&self) -> bool {
        let (term, commit, durable_before) = self.vigil.advance.seen;
        let durable = self.ledger.log_durable();
        let writes = durable != durable_before || durable < self.log.last().index;
        // A stuck leader goes on proposing. Writing those blocks brings the next commit no nearer.
        let has_done_its_part =
            || durable > commit && self.log.term_at(durable) == Some(term) && !self.disk_is_stalled();
        (term, commit) != (self.term, self.told_commit)
            || writes && !has_done_its_part()
            || !self.vigil.advance.was_waiting && self.is_waiting()
    }

    /// Whether this follower is idle, although it lacks entries, or a log that ends here has entries to commit.
    pub(crate) fn sees_impasse(&self, last_term: Term, last_index: LogIndex) -> bool {
        self.now >= self.vigil.advance.at + self.config.election_max
            && (last_term == self.term && last_index > self.told_commit || self.is_behind())
            && !self.is_advancing()
            && !self.config.mutants.has(Mutant::ImpasseIgnored)
    }

    /// A quorum has agreed.
    pub(crate) fn break_impasse(&mut self) {
        self.pre_vote = None;
        if self.vigil.advance.test.is_some() {
            // The leader may hold a lease, so this node must not stand yet. The new term alone deposes the leader.
            self.adopt_term(self.term.next());
        } else {
            self.vigil.advance.test = Some(self.ledger.rewrite_hard());
        }
    }

    /// The leader is heard. That ends any pre-vote, except in an impasse.
    pub(crate) fn look_for_impasse(&mut self) {
        let is_after_silence = self.leader.is_none() || self.vigil.suspects();
        if is_after_silence || self.is_advancing() {
            self.vigil.advance =
                Advance { at: self.now, seen: self.position(), was_waiting: self.is_waiting(), test: None };
        }
        let last = self.log.last();
        if !self.sees_impasse(last.term, last.index)
            || !self.is_able_to_stand()
            || self.vigil.advance.test.is_some_and(|test| !self.ledger.is_finished(test))
        {
            self.pre_vote = None;
        } else if self.pre_vote.is_none() {
            self.pre_vote = Some(Ballot::for_impasse(self.now, self.config.id, self.config.heartbeat));
        }
    }
}
