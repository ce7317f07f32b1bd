//! The follower: takes the leader's blocks, and claims what is proved and on disk (Raft paper,
//! sections 5.3 and 5.5).

use palisade_types::{Block, Edge, LogIndex, Mutant, NodeId};

use crate::message::{Append, AppendReply, AppendResult};
use crate::node::{Raft, State};

/// What a follower knows of its log with respect to the leader of this term. A new term starts
/// with nothing known.
#[derive(Clone, Debug, Default)]
pub(crate) struct Following {
    /// Up to here requests of this term's leader have proved the logs equal.
    pub(crate) verified: LogIndex,
    /// The highest durable index claimed so far.
    pub(crate) claimed: LogIndex,
    /// The newest round seen.
    pub(crate) round: u64,
}

impl Raft {
    pub(crate) fn on_append(&mut self, from: NodeId, m: Append) {
        if m.term < self.term {
            // Teaches the sender the term, so that a leader left behind steps down.
            self.reject(from, &m);
            return;
        }
        if !self.follow(from) || !self.is_well_formed(&m) {
            return;
        }
        self.promise(m.promise);
        self.told_commit = self.told_commit.max(m.leader_commit);
        self.vigil.sent = self.vigil.sent.max((m.term, m.prev_index));
        let round_is_new = self.note_round(m.round);
        let is_heartbeat = m.blocks.is_empty();
        let m = if self.config.mutants.has(Mutant::CompactedIndexIsConflict) {
            Some(m)
        } else {
            self.behind_start(m)
        };
        let Some(m) = m else { return self.contradict(from) };
        let prev = self.log.edge(m.prev_index).filter(|e| e.term == m.prev_term);
        let Some(prev) = prev else {
            if m.prev_index <= self.known_committed() && m.prev_index >= self.log.start().index {
                return self.contradict(from);
            }
            self.reject(from, &m);
            return;
        };
        let Some(proved) = self.merge(prev, m.blocks) else { return self.contradict(from) };
        self.accept(proved, m.commit);
        // Blocks are answered once, when the disk has them. What the leader needs to know before,
        // heartbeats and rounds ask for.
        if is_heartbeat || round_is_new || self.durable_claim() >= proved {
            self.acknowledge(from);
        }
    }

    /// A message whose previous index lies before the log says nothing new up to the start, where
    /// everything is committed: every leader that may come has it (Raft paper, section 5.4). So it
    /// is read as one that begins at the start; a conflict it cannot be. None: it is one all the same.
    fn behind_start(&self, mut m: Append) -> Option<Append> {
        let start = self.log.start();
        if m.prev_index < start.index {
            m.blocks.retain(|b| b.last() > start.index);
            (m.prev_index, m.prev_term) = (start.index, start.term);
            if m.blocks.first().is_some_and(|block| block.first() != start.index.next()) {
                return None;
            }
        }
        Some(m)
    }

    /// Whether this is a round not seen before.
    pub(crate) fn note_round(&mut self, round: u64) -> bool {
        let State::Follower(f) = &mut self.state else { return false };
        let is_new = round > f.round;
        f.round = f.round.max(round);
        is_new
    }

    /// Takes the sender of a valid Append as leader of this term. Not if there is another one: somebody has voted twice.
    pub(crate) fn follow(&mut self, from: NodeId) -> bool {
        if matches!(self.state, State::Leader(_)) || self.leader.is_some_and(|leader| leader != from) {
            self.contradict(from);
            return false;
        }
        self.look_for_impasse();
        self.leader = Some(from);
        self.hear_leader();
        self.draw_election_at();
        // No timeout ends a silence that is still to be borne.
        self.election_at = self.election_at.max(self.now + self.config.suspect_after + self.config.heartbeat);
        if self.config.mutants.has(Mutant::RepairEndsAtContact) {
            self.end_repair();
        }
        if !matches!(self.state, State::Follower(_)) {
            self.state = State::Follower(Following::default());
        }
        true
    }

    /// Whether the blocks of a message follow one another and its previous block.
    fn is_well_formed(&self, m: &Append) -> bool {
        if m.prev_term > m.term || (m.prev_index.0 == 0) != (m.prev_term.0 == 0) {
            return false;
        }
        let mut at = Edge { index: m.prev_index, term: m.prev_term, ..Edge::default() };
        for (n, block) in m.blocks.iter().enumerate() {
            let linked = n == 0 || block.prev_chain() == at.chain;
            if !linked || !self.log.follows(at, block) || block.term() > m.term {
                return false;
            }
            at = block.edge();
        }
        true
    }

    /// Brings the log in line with blocks that follow `prev`. What is already there stays; only a
    /// proven conflict cuts, and nothing behind what is sent is touched. Returns how far the logs are now equal.
    /// None: the blocks contradict what is committed, or are another history under the same term; the log is as
    /// it was.
    fn merge(&mut self, prev: Edge, blocks: alloc::vec::Vec<Block>) -> Option<LogIndex> {
        if self.config.mutants.has(Mutant::AppendCutsMatchingTail) {
            self.cut_bluntly(prev.index);
        }
        let mut at = prev;
        for block in blocks {
            let here = self.log.edge(block.last()).filter(|e| e.term == block.term());
            if block.prev_chain() != at.chain || here.is_some_and(|edge| edge.chain != block.chain()) {
                return None;
            }
            if let Some(edge) = here {
                at = edge;
                continue;
            }
            if block.members().is_some_and(|members| self.must_wait_for_disk(&members, at.index)) {
                // The leader sends the rest again, as after a lost message.
                break;
            }
            if self.log.last().index > at.index {
                if at.index < self.known_committed() {
                    return None;
                }
                self.truncate_after(at.index);
            }
            self.note_members(&block);
            self.log.push(block);
            at = self.log.last();
        }
        Some(at.index)
    }

    fn truncate_after(&mut self, keep: LogIndex) {
        assert!(keep >= self.commit, "what is committed is never cut");
        if let State::Follower(f) = &self.state {
            assert!(keep >= f.verified, "what this leader has proved is never cut by it");
        }
        self.log.truncate_after(keep);
        self.take_members_back(keep);
        self.ledger.on_truncated(keep);
    }

    /// Mutant `AppendCutsMatchingTail`: the request is taken for the whole rest of the log.
    fn cut_bluntly(&mut self, prev: LogIndex) {
        let keep = prev.max(self.commit);
        if self.log.last().index > keep {
            if let State::Follower(f) = &mut self.state {
                f.verified = f.verified.min(keep);
                f.claimed = f.claimed.min(keep);
            }
            self.truncate_after(keep);
        }
    }

    /// The logs are equal up to `proved`, and the leader has committed up to `commit`. What lies
    /// beyond the proof may be another leader's, whatever its index.
    pub(crate) fn accept(&mut self, proved: LogIndex, commit: LogIndex) {
        let State::Follower(f) = &mut self.state else { return };
        f.verified = f.verified.max(proved);
        let commit = commit.min(f.verified);
        if commit > self.commit && self.log.edge(commit).is_some() {
            self.commit = commit;
            self.settle_members();
        }
    }

    /// Up to here the log is both proved and on disk: what may be claimed.
    pub(crate) fn durable_claim(&self) -> LogIndex {
        let State::Follower(f) = &self.state else { return LogIndex(0) };
        if self.config.mutants.has(Mutant::AckBeforeDurable) {
            return f.verified;
        }
        f.verified.min(self.ledger.log_durable())
    }

    pub(crate) fn acknowledge(&mut self, leader: NodeId) {
        let (durable, condition) = (self.durable_claim(), self.condition());
        let State::Follower(f) = &mut self.state else { return };
        assert!(durable >= f.claimed, "a claim is never taken back");
        f.claimed = durable;
        let result = AppendResult::Accepted { verified: f.verified, durable };
        let reply = AppendReply { term: self.term, round: f.round, condition, result };
        self.send_append_reply(leader, reply);
    }

    /// The disk has caught up: says so without being asked, or an idle cluster would never hear it.
    pub(crate) fn acknowledge_again(&mut self) {
        let (Some(leader), State::Follower(f)) = (self.leader, &self.state) else { return };
        if self.durable_claim() > f.claimed {
            self.acknowledge(leader);
        }
    }

    /// There is no such previous block here, or the sender's term is over.
    fn reject(&mut self, from: NodeId, m: &Append) {
        // Where the log does not reach back so far, it begins at the least that can match.
        let hint = self.log.edge_at_most(m.prev_index, m.prev_term).unwrap_or_default();
        let round = match &self.state {
            State::Follower(f) if m.term == self.term => f.round,
            _ => 0,
        };
        let result =
            AppendResult::Rejected { prev_index: m.prev_index, hint_index: hint.index, hint_term: hint.term };
        let reply = AppendReply { term: self.term, round, condition: self.condition(), result };
        self.send_append_reply(from, reply);
    }
}
