//! A replica that may have lost what it acknowledged. Its term and vote are intact, so whoever it has
//! acknowledged anything to was a leader of its term or an earlier one; and a leader of that term or a
//! later one holds all of it that was committed (Raft paper, section 5.4). So once such a leader has
//! brought this replica up to what was the end of its own log when it first heard of the repair, it holds
//! again all that its word was ever needed for. Until then its word does not count: no vote, no
//! standing, and acknowledgements that say so, by which a leader knows what to send and nothing else.
//!
//! A *tail in doubt* is lighter. Of one last batch it is not known whether it was acknowledged. The node
//! votes, but only for those whose log reaches as far as if it held the batch; and when every other voter
//! says that it has nothing there, nothing of it can have been committed, and nobody need wait. So a
//! cluster heals by itself whose nodes all lost power in the midst of a write.
//!
//! A driver keeps the doubt on record over restarts and forgets it when [`crate::Ready::repaired`] says so.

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
    /// Other voters that hold nothing of the tail.
    without: BTreeSet<NodeId>,
    ask_at: Time,
    /// It is over, as far as this crate is concerned; to be told, and told.
    over: bool,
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

    /// Who may hold what this node has lost, if it was committed: the other voters. Where there are none it may have
    /// been the record by which a learner votes.
    fn witnesses(&self) -> Vec<NodeId> {
        let own = self.config.id;
        let voters: Vec<NodeId> = self.membership.voters().into_iter().filter(|node| *node != own).collect();
        if voters.is_empty() { self.others().collect() } else { voters }
    }

    /// Another node asks what is held here of a tail it may have lost. Who may have lost anything itself
    /// does not know.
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

    /// An answer that does not count. The first of a start says that what was known of this follower is
    /// void: it is looked for anew what it holds.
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
