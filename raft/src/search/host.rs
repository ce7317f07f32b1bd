//! One real [`Raft`] on a model of a disk, and everything that can happen to it.
//!
//! The clock stands still. Each timer is an [`Event`] that can happen at any moment, which covers all timings.

use alloc::collections::VecDeque;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use palisade_types::{
    Block, BlockBuilder, Edge, HardState, Incarnation, LogIndex, Members, Name, NodeId, Rng, Term, Time,
};

use crate::announce::Announcements;
use crate::ledger::Ledger;
use crate::node::State;
use crate::progress::{Progress, ProgressState};
use crate::suspicion::Vigil;
use crate::{Config, InDoubt, Message, Persist, Raft, Restored};

const NOW: Time = Time::ZERO;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Change {
    Add(u32),
    Promote(u32),
    Remove(u32),
}

#[derive(Clone, Debug)]
pub(super) enum Event {
    Receive(NodeId, Message),
    /// The heartbeats and the questions about a tail are due.
    Repeat,
    /// The disk finishes the oldest persist.
    SyncOne,
    /// The disk finishes all persists as one batch.
    SyncAll,
    /// A later write proves the last batch complete.
    Seal,
    Propose,
    Change(Change),
    /// The node starts an election. A pre-vote could only prevent that.
    Stand,
    /// A pre-vote arrives from a node whose log ends here.
    HearCandidate(Term, LogIndex),
    /// The node restarts without its unfinished persists.
    Crash,
    /// The power fails while all unfinished persists are written as one batch.
    Tear,
    /// The node restarts without its last batch, which it may have acknowledged.
    LoseTail,
    /// The node restarts without its whole log.
    LoseLog,
}

impl Event {
    /// A text that differs for different events.
    pub(super) fn key(&self) -> String {
        match self {
            Event::Receive(_, Message::Append(append)) => {
                format!("{self:?} {:?}", append.blocks.last().map(Block::chain))
            }
            _ => format!("{self:?}"),
        }
    }
}

#[derive(Clone, Debug)]
pub(super) struct Host {
    pub(super) raft: Raft,
    disk: Restored,
    pending: VecDeque<Persist>,
    /// The log without the last batch, until a later write or start proves that the batch was complete.
    before_batch: Option<Vec<Block>>,
}

impl Host {
    pub(super) fn start(config: Config, disk: Restored) -> Host {
        let raft = Raft::new(config, disk.clone(), 0, NOW).expect("a valid configuration");
        Host { raft, disk, pending: VecDeque::new(), before_batch: None }
    }

    /// Returns the messages that the node sends, or `None` if the event cannot happen now.
    pub(super) fn handle(&mut self, event: &Event) -> Option<Vec<(NodeId, Message)>> {
        self.apply(event)?;
        let mut sent = Vec::new();
        loop {
            self.raft.tick_doubt();
            if !self.raft.has_ready() {
                break;
            }
            let ready = self.raft.take_ready();
            sent.extend(ready.messages);
            self.pending.extend(ready.persist);
            if ready.repaired {
                self.disk.in_doubt = None;
                self.raft.on_repair_recorded(NOW);
            }
        }
        self.raft.check();
        self.forget_timers();
        // A follower that knows of a commit would refuse to lose it. Here the protocol alone must protect the block.
        for (_, message) in &mut sent {
            if let Message::Append(append) = message {
                (append.commit, append.leader_commit) = (LogIndex(0), LogIndex(0));
            }
        }
        Some(sent)
    }

    fn apply(&mut self, event: &Event) -> Option<()> {
        let raft = &mut self.raft;
        match *event {
            Event::Receive(from, ref message) => raft.step(NOW, from, message.clone()),
            Event::Repeat => {
                send_every_append(raft);
                raft.repair.iter_mut().for_each(|repair| repair.query.ask_at = NOW);
            }
            Event::SyncOne => self.sync(1)?,
            Event::SyncAll => self.sync(self.pending.len())?,
            Event::Seal => self.before_batch = None,
            Event::Propose => {
                let mut builder = BlockBuilder::new();
                builder.push(|bytes| bytes.push(1));
                raft.propose(builder, 0).ok()?;
            }
            Event::Change(change) => drop(raft.change_members(NOW, &changed(raft, change)?, 0).ok()?),
            Event::Stand => (!raft.leads() && raft.is_able_to_stand()).then(|| raft.start_vote(None))?,
            Event::HearCandidate(term, index) => raft.ask_about_candidate((term, index)),
            Event::Crash => self.restart(),
            Event::Tear => {
                self.sync(self.pending.len())?;
                self.lose_tail()?;
            }
            Event::LoseTail => self.lose_tail()?,
            Event::LoseLog => {
                (self.disk.blocks, self.disk.in_doubt) = (Vec::new(), Some(InDoubt::Everything));
                self.restart();
            }
        }
        Some(())
    }

    fn sync(&mut self, count: usize) -> Option<()> {
        let (number, before) = (self.pending.get(count.checked_sub(1)?)?.number, self.disk.blocks.clone());
        for persist in self.pending.drain(..count) {
            if let Some(hard_state) = persist.hard_state {
                self.disk.hard_state = HardState { commit: LogIndex(0), ..hard_state };
            }
            self.disk.blocks.retain(|block| persist.truncate_after.is_none_or(|keep| block.last() <= keep));
            self.disk.blocks.extend(persist.blocks);
        }
        self.before_batch = (before != self.disk.blocks).then_some(before);
        self.raft.on_persisted(NOW, number);
        Some(())
    }

    /// The doubt is the one that the recovery of the real log would report.
    fn lose_tail(&mut self) -> Option<()> {
        let end = |blocks: &[Block]| blocks.last().map(|block| (block.term(), block.last()));
        let lost = end(&self.disk.blocks)?;
        self.disk.blocks = self.before_batch.take()?;
        let is_news = self
            .disk
            .in_doubt
            .is_none_or(|known| matches!(known, InDoubt::Tail { term, index } if (term, index) < lost));
        if is_news && Some(lost) > end(&self.disk.blocks) {
            self.disk.in_doubt = Some(InDoubt::Tail { term: lost.0, index: lost.1 });
        }
        self.restart();
        Some(())
    }

    fn restart(&mut self) {
        let config = Config { boot: self.raft.config.boot + 1, ..self.raft.config.clone() };
        *self = Host::start(config, self.disk.clone());
    }

    /// Resets what only decides when the node acts or sends, or is only shown to operators, so that more states are equal.
    /// The node then votes as if it had not heard its leader for a long time.
    fn forget_timers(&mut self) {
        let raft = &mut self.raft;
        (raft.rng, raft.vigil, raft.election_at) = (Rng::new(0), Vigil::default(), NOW);
        if self.pending.is_empty() {
            raft.ledger = Ledger::new(raft.log.last().index, raft.config.mutants);
        }
        raft.repair.iter_mut().for_each(|repair| repair.query.answered_at.clear());
        if let State::Leader(lead) = &mut raft.state {
            lead.announcements = Announcements::new();
            for peer in lead.peers.values_mut() {
                let before = core::mem::replace(peer, Progress::new(raft.log.last().index, NOW));
                (peer.match_index, peer.repair, peer.begun_anew) = (before.match_index, before.repair, 1);
                peer.state = ProgressState::Replicate;
            }
        }
    }

    /// A text that differs for different states. `Debug` shows every field, except for the content of blocks.
    pub(super) fn key(&self) -> String {
        let logs = self
            .pending
            .iter()
            .map(|persist| &persist.blocks)
            .chain(&self.before_batch)
            .chain([&self.disk.blocks]);
        format!("{self:?} {:?}", Vec::from_iter(logs.map(|blocks| blocks.last().map(Block::chain))))
    }

    /// Whether a message belongs to a term, role or question of this node that will never return.
    pub(super) fn has_outlived(&self, message: &Message) -> bool {
        let (raft, term) = (&self.raft, self.disk.hard_state.term);
        match message {
            _ if message.term().is_some_and(|its| its != term) => message.term() < Some(term),
            Message::AppendReply(_) | Message::Mending(_) => !raft.leads(),
            Message::VoteReply(_) => !matches!(raft.state, State::Candidate(_)),
            Message::Mended(mended) => raft.repair.is_none() || mended.start != raft.config.boot,
            Message::DoubtReply(reply) => !self.asks(reply.start),
            _ => false,
        }
    }

    /// Whether the disk has another block at an index that was already on the disk of `before`.
    pub(super) fn has_overwritten(&self, before: &Host) -> bool {
        self.disk.blocks.iter().zip(&before.disk.blocks).any(|(new, old)| new.edge() != old.edge())
    }

    pub(super) fn asks(&self, tag: u64) -> bool {
        self.raft.repair.as_ref().is_some_and(|repair| repair.query.tag == tag)
    }

    /// Whether this node keeps a log that lacks the block from winning an election.
    pub(super) fn defends(&self, block: Edge) -> bool {
        self.disk.blocks.iter().any(|own| own.edge() == block)
            || !self.raft.may_stand() && !self.raft.may_vote_for(block.term, block.index.prev())
    }
}

/// Stands in for flow control: a leader sends its log from every position that a follower has not acknowledged.
fn send_every_append(raft: &mut Raft) {
    let last = raft.log.last().index.0;
    for (peer, matched) in Vec::from_iter(raft.acknowledged()) {
        for previous in matched.0..=last {
            let State::Leader(lead) = &mut raft.state else { return };
            let progress = lead.peers.get_mut(&peer).expect("a peer");
            (progress.next, progress.state) =
                (LogIndex(previous + 1), ProgressState::Probe { paused: false });
            raft.send_append(peer, true);
        }
    }
}

fn changed(raft: &Raft, change: Change) -> Option<Members> {
    let record =
        |id: u32| (NodeId(id), Incarnation(id.into()), Name::new(&format!("{id}:1")).expect("a name"));
    let initial = || Members::initial(raft.config.voters.iter().map(|voter| record(voter.0)).collect());
    let members = raft.leads().then(|| raft.members().cloned().unwrap_or_else(initial))?;
    match change {
        Change::Add(id) => {
            let (node, incarnation, address) = record(id);
            members.add_learner(node, incarnation, address).ok()
        }
        Change::Promote(id) => members.change_voters(Some(NodeId(id)), None).ok(),
        Change::Remove(id) => members.change_voters(None, Some(NodeId(id))).ok(),
    }
}
