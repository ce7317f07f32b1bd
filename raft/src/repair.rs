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
//! # A tail in doubt
//! If only the last batch is unreadable, the node cannot tell a torn write from an acknowledged batch that was
//! damaged. A power cut in the middle of a write can leave all nodes so, and then none could lead the repair.
//! So this case has two lighter rules:
//! - The node votes, but only for a log that reaches as far as its own would with the batch.
//! - It asks the other voters whether their logs reach the end of the batch (`Doubt`). If all say no, it takes
//!   the batch as never committed and ends the repair without a leader. One no is not enough: in the first
//!   time line B says no, although 8 is committed.
//!
//! The second rule has a gap. A voter that holds only the first blocks of the batch also says no, although
//! those blocks may be committed.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use palisade_types::{LogIndex, Mutant, NodeId, Term, Time};

use crate::message::{AppendReply, Doubt, DoubtReply, Mended, Mending, Message};
use crate::node::{Raft, State};
use crate::progress::Progress;

/// The others are asked about a tail in doubt so often, in heartbeats.
const ASK_BEATS: u32 = 4;

/// What a restored log may lack.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InDoubt {
    /// Anything.
    Everything,
    /// A tail that ended at this place.
    Tail {
        /// The term there.
        term: Term,
        /// The index there.
        index: LogIndex,
    },
}

/// A node in repair.
#[derive(Debug)]
pub(crate) struct Repair {
    in_doubt: InDoubt,
    /// The witnesses whose logs do not reach the end of the tail.
    without: BTreeSet<NodeId>,
    ask_at: Time,
    /// The repair is complete, and waits for the driver to record that.
    over: bool,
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
    pub(crate) fn new(in_doubt: InDoubt, now: Time) -> Repair {
        Repair { in_doubt, without: BTreeSet::new(), ask_at: now, over: false, tell: false }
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

    /// When others are asked about a tail in doubt.
    pub(crate) fn doubt_deadline(&self) -> Time {
        match &self.repair {
            Some(Repair { in_doubt: InDoubt::Tail { .. }, over: false, ask_at, .. }) => *ask_at,
            _ => Time::FAR,
        }
    }

    pub(crate) fn tick_doubt(&mut self) {
        if self.now < self.doubt_deadline() {
            return;
        }
        let ask_at = self.now + self.config.heartbeat * ASK_BEATS;
        let Some(repair) = &mut self.repair else { return };
        repair.ask_at = ask_at;
        let InDoubt::Tail { term, index } = repair.in_doubt else { return };
        let message = Message::Doubt(Doubt { start: self.config.boot, term, index });
        let witnesses = self.witnesses();
        if witnesses.is_empty() {
            // What this node does not have nobody has.
            return self.end_repair();
        }
        for node in witnesses {
            self.outbox.send_when_term_durable(&self.ledger, node, message.clone());
        }
    }

    /// The nodes to ask about a lost tail: the other voters. A sole voter asks the learners, because the tail
    /// may have held the record that made one of them a voter.
    fn witnesses(&self) -> Vec<NodeId> {
        let own = self.config.id;
        let voters: Vec<NodeId> = self.membership.voters().into_iter().filter(|node| *node != own).collect();
        if voters.is_empty() { self.others().collect() } else { voters }
    }

    /// Answers a lost-tail query. A node that may have lost anything cannot know what it held, and stays silent.
    pub(crate) fn on_doubt(&mut self, from: NodeId, m: Doubt) {
        if self.in_doubt() == Some(InDoubt::Everything) {
            return;
        }
        let own = self.log.last();
        let holds = (own.term, own.index) >= (m.term, m.index);
        self.outbox.send_when_term_durable(
            &self.ledger,
            from,
            Message::DoubtReply(DoubtReply { start: m.start, holds }),
        );
    }

    pub(crate) fn on_doubt_reply(&mut self, from: NodeId, m: DoubtReply) {
        let witnesses = self.witnesses();
        let (boot, hasty) = (self.config.boot, self.config.mutants.has(Mutant::OneWitnessClearsTail));
        let Some(repair) = &mut self.repair else { return };
        if !witnesses.contains(&from) || m.start != boot || !matches!(repair.in_doubt, InDoubt::Tail { .. }) {
            return;
        }
        match m.holds {
            true => repair.without.remove(&from),
            false => repair.without.insert(from),
        };
        if repair.without.len() == witnesses.len() || (hasty && !m.holds) {
            self.end_repair();
        }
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

    pub(crate) fn check_repair(&self) {
        let stands = !matches!(self.state, State::Follower(_));
        assert!(self.may_stand() || !stands, "a node in repair does not stand");
    }
}
