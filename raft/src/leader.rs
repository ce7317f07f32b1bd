//! The leader: replicates, counts, and knows when it no longer leads (Raft paper, sections 5.3,
//! 5.4.2; thesis, sections 6.2 and 10.2.1).

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use palisade_types::block::Seal;
use palisade_types::{Block, BlockBuilder, LogIndex, Mutant, NodeId, Time};

use crate::announce::Announcements;
use crate::lease::Lease;
use crate::message::{Append, AppendReply, AppendResult, AskId, Message};
use crate::node::{Raft, State};
use crate::progress::{Progress, ProgressState};
use crate::rounds::Rounds;
use crate::transfer::Transfer;

/// What a leader keeps for the length of its term.
#[derive(Clone, Debug)]
pub(crate) struct Leadership {
    /// The other members, learners included.
    pub(crate) peers: BTreeMap<NodeId, Progress>,
    pub(crate) heartbeat_at: Time,
    pub(crate) announcements: Announcements,
    pub(crate) rounds: Rounds,
    pub(crate) lease: Lease,
    /// The newest question for a read index of each follower.
    pub(crate) asked: BTreeMap<NodeId, AskId>,
    /// The commit index the term began with.
    #[cfg(any(test, feature = "sim"))]
    pub(crate) inherited_commit: LogIndex,
    pub(crate) transfer: Option<Transfer>,
}

impl Raft {
    /// An election is won. The first act is a block of the own term, with one empty command:
    /// without it nothing of earlier terms could be committed.
    pub(crate) fn become_leader(&mut self) {
        assert_eq!(self.vote, Some(self.config.id), "a leader voted for itself");
        let peers = self.peers();
        let heartbeat_at = self.now + self.config.heartbeat;
        self.follower_reads.clear();
        self.state = State::Leader(Leadership {
            peers,
            heartbeat_at,
            announcements: Announcements::new(),
            rounds: Rounds::default(),
            lease: Lease::default(),
            asked: BTreeMap::new(),
            #[cfg(any(test, feature = "sim"))]
            inherited_commit: self.commit,
            transfer: None,
        });
        self.pre_vote = None;
        self.vigil.end_suspicion();
        self.leader = Some(self.config.id);
        let mut builder = BlockBuilder::new();
        builder.push(|_| ());
        self.append_own(builder, 0);
        self.pump_all();
    }

    /// Seals a block behind the own log and takes it in.
    pub(crate) fn append_own(&mut self, builder: BlockBuilder, clock_ms: u64) -> Block {
        let last = self.log.last();
        let block = builder.seal(Seal {
            shard: self.config.shard,
            term: self.term,
            first: last.index.next(),
            clock_ms: clock_ms.max(last.clock_ms),
            prev_chain: last.chain,
        });
        self.log.push(block.clone());
        self.note_members(&block);
        if self.config.mutants.has(Mutant::LeaderCountsUnsynced) {
            self.advance_commit();
        }
        block
    }

    pub(crate) fn tick_leader(&mut self) {
        if self.now >= self.quorum_deadline() {
            return self.step_down();
        }
        let due = |at: fn(&Leadership) -> Time, raft: &Raft| matches!(&raft.state, State::Leader(lead) if raft.now >= at(lead));
        self.tick_transfer();
        if due(|lead| lead.heartbeat_at, self) {
            self.beat();
            self.send_invitation();
        }
        if due(|lead| lead.announcements.due, self) {
            self.announce_to_all();
        }
    }

    pub(crate) fn leader_deadline(&self, lead: &Leadership) -> Time {
        let given_up = lead.transfer.as_ref().map_or(Time::FAR, |transfer| transfer.until);
        lead.heartbeat_at.min(lead.announcements.due).min(self.quorum_deadline()).min(given_up)
    }

    /// When the leader steps down unless it hears from more voters: `election_max` after a quorum, itself
    /// included, was last in contact.
    ///
    /// A follower in repair counts as contact. It votes for nobody, or only for a log that covers what it may
    /// have lost, and it needs a leader to be repaired.
    fn quorum_deadline(&self) -> Time {
        let State::Leader(lead) = &self.state else { return Time::FAR };
        let contact = self.membership.reached(|v| lead.peers.get(&v).map_or(self.now, |p| p.contact));
        contact + self.config.election_max
    }

    /// An Append without blocks to everybody, at once. Its previous index is the end of what was
    /// sent, so a follower that lost something on the way finds out.
    pub(crate) fn send_heartbeats(&mut self) {
        let heartbeat_at = self.now + self.config.heartbeat;
        let State::Leader(lead) = &mut self.state else { return };
        lead.heartbeat_at = heartbeat_at;
        let peers: Vec<NodeId> = lead.peers.keys().copied().collect();
        for peer in peers {
            self.send_append(peer, false);
            self.pump_snapshot(peer);
        }
    }

    /// A new connection to this node has come up.
    pub fn on_linked(&mut self, now: Time, peer: NodeId) {
        self.advance(now);
        let start = self.log.start().index;
        let State::Leader(lead) = &mut self.state else { return };
        let Some(progress) = lead.peers.get_mut(&peer) else { return };
        progress.on_linked(start);
        self.pump(peer);
    }

    /// Sends everybody what they may be sent.
    pub(crate) fn pump_all(&mut self) {
        let State::Leader(lead) = &self.state else { return };
        let peers: Vec<NodeId> = lead.peers.keys().copied().collect();
        for peer in peers {
            self.pump(peer);
        }
    }

    /// How much of the log may be sent. A lone voter sends only what is on its disk. If a learner held a block that the
    /// voter's disk had torn, the voter would stay in doubt, and no other node could lead the repair (`lost_tail.rs`).
    fn sendable(&self) -> LogIndex {
        match self.membership.was_alone(self.config.id) {
            true => self.ledger.log_durable(),
            false => self.log.last().index,
        }
    }

    pub(crate) fn pump(&mut self, peer: NodeId) {
        loop {
            let State::Leader(lead) = &self.state else { return };
            let Some(progress) = lead.peers.get(&peer) else { return };
            if progress.state == ProgressState::Snapshot {
                return self.pump_snapshot(peer);
            }
            let room = progress.has_room(self.config.inflight_messages_max, self.config.inflight_bytes_max);
            // A probe is sent even with nothing to say: its answer is the news.
            let due = progress.next <= self.sendable() || progress.state != ProgressState::Replicate;
            if !room || !due {
                return;
            }
            self.send_append(peer, true);
        }
    }

    pub(crate) fn send_append(&mut self, peer: NodeId, with_blocks: bool) {
        let sendable = self.sendable();
        let State::Leader(lead) = &mut self.state else { return };
        let Some(progress) = lead.peers.get_mut(&peer) else { return };
        let prev = self.log.edge(progress.next.prev()).expect("sending starts at an edge");
        let mut blocks = Vec::new();
        let mut bytes = 0;
        if with_blocks {
            for block in self.log.after(prev.index).take_while(|block| block.last() <= sendable) {
                let len = block.bytes().len();
                if !blocks.is_empty() && bytes + len > self.config.append_bytes_max {
                    break;
                }
                bytes += len;
                blocks.push(block.clone());
            }
        }
        let proved = blocks.last().map_or(prev.index, Block::last);
        if with_blocks {
            progress.on_sent(proved, bytes);
        }
        let commit = self.commit.min(proved);
        progress.commit_sent = progress.commit_sent.max(commit);
        if lead.announcements.due != Time::FAR && lead.peers.values().all(|p| p.commit_sent >= self.commit) {
            lead.announcements.due = Time::FAR;
        }
        let append = Append {
            term: self.term,
            prev_term: prev.term,
            prev_index: prev.index,
            commit,
            leader_commit: self.commit,
            promise: lead.lease.asks(&self.config),
            round: lead.rounds.started(),
            blocks,
        };
        self.outbox.send_when_term_durable(&self.ledger, peer, Message::Append(append));
    }

    pub(crate) fn on_append_reply(&mut self, from: NodeId, m: AppendReply) {
        if m.term != self.term {
            return;
        }
        if let State::Leader(lead) = &mut self.state
            && let Some(progress) = lead.peers.get_mut(&from)
        {
            progress.repair = None;
        }
        self.take_append_reply(from, m);
    }

    /// Takes an answer of this term, whether it counts or not.
    pub(crate) fn take_append_reply(&mut self, from: NodeId, m: AppendReply) {
        let now = self.now;
        let State::Leader(lead) = &mut self.state else { return };
        let Some(progress) = lead.peers.get_mut(&from) else { return };
        progress.contact = now;
        progress.condition = m.condition;
        if m.round <= lead.rounds.started() {
            progress.round = progress.round.max(m.round);
        }
        match m.result {
            AppendResult::Accepted { verified, durable } => {
                let known = self.log.may_be_edge(verified) && self.log.may_be_edge(durable);
                if !known || durable > verified {
                    return;
                }
                progress.on_accepted(verified, durable);
                self.advance_commit();
            }
            AppendResult::Rejected { prev_index, hint_index, hint_term } => {
                let below = hint_index.min(prev_index.prev());
                let edge = self.log.edge_at_most(below, hint_term);
                progress.on_rejected(prev_index, edge.map(|e| e.index), self.log.start().index);
            }
        }
        self.confirm_rounds();
        self.pump(from);
        // This answer may be the first to tell of a watcher.
        self.announce_to_watched();
        self.invite();
    }

    /// Up to here a quorum's disks hold the log, the own disk counted like any other.
    pub(crate) fn quorum_index(&self, lead: &Leadership) -> LogIndex {
        let own = if self.config.mutants.has(Mutant::LeaderCountsUnsynced) {
            self.log.last().index
        } else {
            self.ledger.log_durable()
        };
        self.membership.reached(|v| lead.peers.get(&v).map_or(own, Progress::counted_index))
    }

    /// Commits what a quorum holds, if it is of this term; blocks of earlier terms are committed
    /// by what follows them (Raft paper, section 5.4.2 and figure 8).
    pub(crate) fn advance_commit(&mut self) {
        let State::Leader(lead) = &self.state else { return };
        let reached = self.quorum_index(lead);
        if reached <= self.commit {
            return;
        }
        let own_term = self.log.term_at(reached) == Some(self.term);
        // A removed node is elected only to spread its removal, and has now done so.
        if self.is_leaving() && reached > self.members_at() {
            return self.resign();
        }
        if own_term || self.config.mutants.has(Mutant::CommitOldTermByCount) {
            self.commit = reached;
            if let State::Leader(lead) = &mut self.state {
                lead.announcements.on_commit(self.now);
            }
            self.settle_members();
            self.announce_to_watched();
        }
    }
}
