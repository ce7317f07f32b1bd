//! Repair of a replica that may have lost blocks it acknowledged.
//!
//! Raft assumes that an acknowledged block stays on the disk. Without repair, one bad disk loses a commit:
//! ```text
//!    A (leader)             B                           C
//! 1  writes 8               cut off, log ends at 7      writes 8, acknowledges
//! 2  commits 8, answers
//! 3                                                     restarts; 8 is damaged, log ends at 7
//! 4  cut off                asks for votes              grants its vote
//! 5                         leads, writes another 8: the committed 8 is lost
//! ```
//! So from step 3 on C is in repair. It does not vote or stand, and its acknowledgements count for no commit
//! and no round. They only tell the leader what to send:
//! ```text
//!    leader, log ends at 9                              C
//! 1                                     <- Mending      answers an Append
//! 2  forgets C's progress; target = 9
//! 3  sends what C lacks                 Append ->       makes it durable
//! 4                                     <- Mending      durable up to 9
//! 5  C has reached the target           Mended(9) ->    sets `Ready::repaired`
//! 6                                                     the driver records it: `on_repair_recorded`
//! 7  counts C again                     <- AppendReply  votes again
//! ```
//! The target is enough because C's term and vote are intact. C has acknowledged blocks only to leaders of its
//! term or an earlier one, and a leader of that term or a later one holds all of them that were committed (Raft
//! paper, section 5.4). The messages name C's start, so a late `Mended` cannot end the repair of a later start.
//! The driver keeps the repair on record over restarts until step 6.
//!
//! A node that has lost only its last batch follows lighter rules, which are in `lost_tail.rs`.

use palisade_types::{LogIndex, Mutant, NodeId, Term, Time};

use crate::lost_tail::TailQuery;
use crate::message::{AppendReply, Mended, Mending, Message};
use crate::node::{Raft, State};
use crate::progress::Progress;

/// What a restored log may lack.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InDoubt {
    /// Anything.
    Everything,
    /// A tail that ended at this place.
    Tail { term: Term, index: LogIndex },
}

/// A node in repair.
#[derive(Clone, Debug)]
pub(crate) struct Repair {
    pub(crate) in_doubt: InDoubt,
    /// Asked only about a tail.
    pub(crate) query: TailQuery,
    /// The repair is complete, and waits for the driver to record that.
    pub(crate) over: bool,
    /// The next `Ready` must report that it is complete.
    pub(crate) tell: bool,
}

/// A leader's view of a follower in repair.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct PeerRepair {
    /// Which start of it.
    start: u64,
    /// The end of the leader's log when it first heard of the repair in this start.
    upto: LogIndex,
}

impl Repair {
    pub(crate) fn new(in_doubt: InDoubt, query: TailQuery) -> Repair {
        Repair { in_doubt, query, over: false, tell: false }
    }
}

impl Raft {
    /// What this node may lack: while it is anything, its word does not count.
    pub fn in_doubt(&self) -> Option<InDoubt> {
        self.repair.as_ref().map(|r| r.in_doubt)
    }

    /// That the repair is over is on record: from now on this node votes and counts like any other.
    pub fn on_repair_recorded(&mut self, now: Time) {
        self.advance(now);
        if self.repair.take_if(|r| r.over).is_none() {
            return;
        }
        self.draw_election_at();
        if let (Some(leader), State::Follower(_)) = (self.leader, &self.state) {
            self.acknowledge(leader);
        }
    }

    /// Whether a vote may be given to whoever has a log that ends so.
    pub(crate) fn may_vote_for(&self, last_term: Term, last_index: LogIndex) -> bool {
        if self.config.mutants.has(Mutant::VoteInRepair) {
            return true;
        }
        match self.in_doubt() {
            None => true,
            Some(InDoubt::Everything) => false,
            Some(InDoubt::Tail { term, index }) => (last_term, last_index) >= (term, index),
        }
    }

    /// Whether this node may stand for election.
    pub(crate) fn may_stand(&self) -> bool {
        let forgets_tails = self.config.mutants.has(Mutant::StandWithLostTail);
        match self.in_doubt() {
            _ if self.log.last().index < self.stands_from => false,
            None => true,
            Some(InDoubt::Tail { .. }) => forgets_tails,
            Some(InDoubt::Everything) => false,
        }
    }

    /// Sends an answer to a leader, marked if it does not count.
    pub(crate) fn send_append_reply(&mut self, to: NodeId, reply: AppendReply) {
        let counts = self.repair.is_none() || self.config.mutants.has(Mutant::AckCountsInRepair);
        let message = match counts {
            true => Message::AppendReply(reply),
            false => Message::Mending(Mending { start: self.config.boot, reply }),
        };
        self.outbox.send_when_term_durable(&self.ledger, to, message);
    }

    /// The leader says up to where this node must hold its log.
    pub(crate) fn on_mended(&mut self, from: NodeId, m: Mended) {
        let is_leaders = m.term == self.term && self.leader == Some(from) && m.start == self.config.boot;
        if is_leaders && self.durable_claim() >= m.index {
            self.end_repair();
        }
    }

    pub(crate) fn end_repair(&mut self) {
        if let Some(repair) = self.repair.as_mut().filter(|r| !r.over) {
            (repair.over, repair.tell) = (true, true);
        }
    }

    /// Takes the append reply of a follower in repair. The first reply of each start resets its progress,
    /// because it may no longer hold what it acknowledged.
    pub(crate) fn on_mending(&mut self, from: NodeId, m: Mending) {
        if m.reply.term != self.term {
            return;
        }
        let (last, now) = (self.log.last().index, self.now);
        let State::Leader(lead) = &mut self.state else { return };
        let Some(progress) = lead.peers.get_mut(&from) else { return };
        if progress.repair.is_none_or(|p| p.start != m.start) {
            let begun_anew = progress.begun_anew + 1;
            *progress = Progress::new(last, now);
            progress.begun_anew = begun_anew;
            progress.repair = Some(PeerRepair { start: m.start, upto: last });
            self.chunks_wanted.retain(|w| w.to != from);
        }
        self.take_append_reply(from, m.reply);
        let State::Leader(lead) = &self.state else { return };
        let Some(progress) = lead.peers.get(&from) else { return };
        let Some(PeerRepair { start, upto }) = progress.repair else { return };
        if progress.match_index >= upto {
            let message = Message::Mended(Mended { term: self.term, start, index: upto });
            self.outbox.send_when_term_durable(&self.ledger, from, message);
        }
    }
}
