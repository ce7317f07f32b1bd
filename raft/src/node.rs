//! The node: its state, the dispatch of events, and the work it hands out.

use alloc::vec::Vec;
use core::mem::take;
use core::time::Duration;

use palisade_types::time::nanos;
use palisade_types::{
    Block, BlockBuilder, Edge, HardState, LogIndex, Members, Mutant, NodeId, Rng, SnapshotId, Term, Time,
};

use crate::change::Changes;
use crate::condition::Standing;
use crate::config::{Config, ConfigError};
use crate::contradiction::Contradiction;
use crate::election::{Ballot, Candidacy};
use crate::follower::Following;
use crate::follower_reads::FollowerReads;
use crate::leader::Leadership;
use crate::lease::Upheld;
use crate::ledger::Ledger;
use crate::log::Log;
use crate::lost_tail::TailQuery;
use crate::membership::Membership;
use crate::message::Message;
use crate::outbox::Outbox;
use crate::ready::{
    ChunkReceived, ChunkWanted, NotLeader, PeerStatus, Persist, PersistNumber, ProposeError, Ready, Role,
    RoleChange, RoundId, Status,
};
use crate::repair::{InDoubt, Repair};
use crate::snapshot_receive::Receiving;
use crate::suspicion::Vigil;

/// What a node finds on its disk at start.
#[derive(Clone, Debug, Default)]
pub struct Restored {
    /// Term and vote. What is committed is learned anew; up to the commit index in it the log is never cut.
    pub hard_state: HardState,
    /// The newest durable snapshot. What it holds counts as committed and handed out.
    pub snapshot: Option<SnapshotId>,
    /// What the log begins behind: the snapshot's edge or an earlier one.
    pub base: Edge,
    /// The log from there, up to the snapshot's edge at least.
    pub blocks: Vec<Block>,
    /// What may be missing of it.
    pub in_doubt: Option<InDoubt>,
    /// The members as of the snapshot, if they had changed by then.
    pub members: Option<Members>,
}

/// The role with what belongs to it, so that nothing of an old role can be left over in a new one.
#[derive(Clone, Debug)]
pub(crate) enum State {
    Follower(Following),
    Candidate(Candidacy),
    Leader(Leadership),
}

/// One node of one shard's Raft group.
#[derive(Clone, Debug)]
pub struct Raft {
    pub(crate) config: Config,
    /// Who votes, by the newest of `changes`.
    pub(crate) membership: Membership,
    pub(crate) changes: Changes,
    pub(crate) rng: Rng,
    /// The latest time heard of.
    pub(crate) now: Time,
    /// When this node started.
    pub(crate) started: Time,
    /// The clock of leases, as last handed in.
    pub(crate) lease_now: Option<Time>,
    pub(crate) term: Term,
    pub(crate) vote: Option<NodeId>,
    pub(crate) leader: Option<NodeId>,
    pub(crate) state: State,
    /// When a follower stands, or a candidate tries again.
    pub(crate) election_at: Time,
    /// Under way. It changes no role: a follower may go on following, and a candidate goes on counting its votes.
    pub(crate) pre_vote: Option<Ballot>,
    pub(crate) vigil: Vigil,
    pub(crate) upheld: Upheld,
    pub(crate) log: Log,
    pub(crate) ledger: Ledger,
    pub(crate) outbox: Outbox,
    pub(crate) commit: LogIndex,
    /// The highest commit index that a leader has told of.
    pub(crate) told_commit: LogIndex,
    /// Up to here the log was known to be committed before this start.
    pub(crate) floor: LogIndex,
    pub(crate) contradiction: Option<Contradiction>,
    pub(crate) delivered: LogIndex,
    /// A round confirmed and not yet handed out.
    pub(crate) confirmed: Option<RoundId>,
    pub(crate) follower_reads: FollowerReads,
    /// The newest snapshot that is durable here.
    pub(crate) snapshot: Option<SnapshotId>,
    /// The log was cut as far as could be up to here.
    pub(crate) compacted: LogIndex,
    /// See [`Raft::set_catch_up_bytes`].
    pub(crate) catch_up_bytes: u64,
    /// A snapshot on its way here.
    pub(crate) receiving: Option<Receiving>,
    /// Adopted, and not yet handed to the disk, or to the driver.
    pub(crate) install_persist: Option<SnapshotId>,
    pub(crate) install_state: Option<SnapshotId>,
    pub(crate) chunks_wanted: Vec<ChunkWanted>,
    pub(crate) chunks_received: Vec<ChunkReceived>,
    /// Until this replica is whole.
    pub(crate) repair: Option<Repair>,
    /// See [`Raft::stand_only_from`].
    pub(crate) stands_from: LogIndex,
    /// The disk is full.
    pub(crate) full: bool,
    /// Clients watch at this node.
    pub(crate) is_watched: bool,
    pub(crate) standing: Standing,
    /// The role, term and leader that the driver last got in a [`Ready`].
    reported_role: RoleChange,
}

impl Raft {
    /// A node as it comes back from its disk: a follower that knows no leader. Equal arguments and
    /// events give equal outputs; the seed decides the election timeouts.
    ///
    /// # Errors
    /// See [`ConfigError`].
    pub fn new(config: Config, restored: Restored, seed: u64, now: Time) -> Result<Raft, ConfigError> {
        config.validate()?;
        let mut log = Log::new(config.shard, restored.base);
        for block in restored.blocks {
            let last = log.last();
            if !log.follows(last, &block) || block.prev_chain() != last.chain {
                return Err(ConfigError::BrokenLog(block.first()));
            }
            log.push(block);
        }
        // Without a snapshot the log must begin at the beginning.
        let applied = restored.snapshot.map_or(Edge::default(), |id| id.edge());
        if log.edge(applied.index) != Some(applied) {
            return Err(ConfigError::BrokenSnapshot(applied.index));
        }
        let HardState { term, vote, commit } = restored.hard_state;
        let last = log.last();
        let mut raft = Raft {
            membership: Membership::new(config.voters.clone()),
            changes: Changes::default(),
            rng: Rng::new(seed),
            now,
            started: now,
            lease_now: None,
            term,
            vote,
            leader: None,
            state: State::Follower(Following::default()),
            election_at: now,
            pre_vote: None,
            vigil: Vigil::default(),
            upheld: Upheld::default(),
            ledger: Ledger::new(last.index, config.mutants),
            outbox: Outbox::new(config.mutants),
            log,
            commit: applied.index,
            told_commit: applied.index,
            // What a replica in repair has lost it cannot cut off.
            floor: commit.min(last.index),
            contradiction: None,
            delivered: applied.index,
            confirmed: None,
            follower_reads: FollowerReads::default(),
            snapshot: restored.snapshot,
            compacted: restored.base.index,
            catch_up_bytes: 0,
            receiving: None,
            install_persist: None,
            install_state: None,
            chunks_wanted: Vec::new(),
            chunks_received: Vec::new(),
            repair: restored
                .in_doubt
                .map(|in_doubt| Repair::new(in_doubt, TailQuery::new(config.boot, last, now))),
            stands_from: LogIndex(0),
            full: false,
            is_watched: false,
            standing: Standing::default(),
            reported_role: RoleChange { role: Role::Follower, term, leader: None },
            config,
        };
        if last.term > term {
            // A vote of an older term must not count in the newer one.
            raft.set_term(last.term, None);
        }
        raft.replace_members(applied.index, restored.members);
        let behind: Vec<Block> = raft.log.after(applied.index).cloned().collect();
        behind.iter().for_each(|block| raft.note_members(block));
        raft.draw_election_at();
        Ok(raft)
    }

    /// The driver has read its clock anew, after all that it handed in so far had arrived. It says so before anything
    /// else at that time, and comes back by [`Raft::next_deadline`] unless it is held up. Calls with the same time do
    /// nothing.
    pub fn wake(&mut self, now: Time) {
        if now > self.now {
            self.now = now;
            self.date_promise();
            self.credit_pause();
        }
    }

    /// Takes a message of another node of the shard. It may be one that this node does not know as a member:
    /// whoever is behind hears of new members from them (thesis, section 4.1). Only to answers that is no
    /// matter: those of strangers are ignored.
    ///
    /// A message may prove that logs have diverged or that a term has two leaders. Going on would spread the damage:
    /// see [`Raft::contradiction`].
    pub fn step(&mut self, now: Time, from: NodeId, message: Message) {
        self.advance(now);
        let is_strange = from == self.config.id || (message.is_answer() && !self.is_member(from));
        if is_strange || self.contradiction.is_some() {
            return;
        }
        if let Some(term) = message.term()
            && term > self.term
        {
            if let Message::Vote(vote) = &message
                && !self.is_invited(vote)
                && self.is_sticky()
            {
                // The leader may not hear that candidate, so this node must depose the leader. It votes when asked again.
                if self.sees_impasse(vote.last_term, vote.last_index) {
                    self.adopt_term(term);
                }
                return;
            }
            self.adopt_term(term);
        }
        match message {
            Message::PreVote(m) => self.on_pre_vote(from, m),
            Message::PreVoteReply(m) => self.on_pre_vote_reply(from, m),
            Message::Vote(m) => self.on_vote(from, m),
            Message::VoteReply(m) => self.on_vote_reply(from, m),
            Message::Append(m) => self.on_append(from, m),
            Message::AppendReply(m) => self.on_append_reply(from, m),
            Message::ReadIndex(m) => self.on_read_index(from, m),
            Message::ReadIndexReply(m) => self.on_read_index_reply(from, m),
            Message::Snapshot(m) => self.on_snapshot(from, m),
            Message::SnapshotReply(m) => self.on_snapshot_reply(from, m),
            Message::TimeoutNow(m) => self.on_timeout_now(from, m),
            Message::Mending(m) => self.on_mending(from, m),
            Message::Mended(m) => self.on_mended(from, m),
            Message::Doubt(m) => self.on_doubt(from, m),
            Message::DoubtReply(m) => self.on_doubt_reply(from, m),
        }
    }

    /// Does whatever is due: stands for election, sends heartbeats, steps down.
    pub fn tick(&mut self, now: Time) {
        self.advance(now);
        if self.contradiction.is_some() {
            return;
        }
        match self.state {
            State::Leader(_) => self.tick_leader(),
            State::Follower(_) | State::Candidate(_) => self.tick_election(),
        }
    }

    /// When [`Raft::tick`] next has something to do, if no other event comes before.
    pub fn next_deadline(&self) -> Time {
        match &self.state {
            State::Follower(_) | State::Candidate(_) => {
                self.election_deadline().min(self.doubt_deadline()).min(self.promise_deadline())
            }
            State::Leader(lead) => self.leader_deadline(lead),
        }
    }

    /// Seals the commands into a block of this leader's term and replicates it. It is part of the
    /// next [`Ready::persist`]; committed it is only once it appears in [`Ready::committed`].
    /// `clock_ms` is raised to the clock of the block before if it is behind it.
    ///
    /// # Errors
    /// [`ProposeError`]; the commands are dropped.
    ///
    /// # Panics
    /// When the builder is empty.
    pub fn propose(&mut self, builder: BlockBuilder, clock_ms: u64) -> Result<Block, ProposeError> {
        if !matches!(self.state, State::Leader(_)) {
            return Err(NotLeader { leader: self.leader }.into());
        }
        if !self.takes_proposals() {
            return Err(ProposeError::HandingOver);
        }
        let block = self.append_own(builder, clock_ms);
        self.pump_all();
        Ok(block)
    }

    /// Persists up to `number` are durable, in whole and in order. Numbers already reported are ignored.
    ///
    /// # Panics
    /// On a number never handed out.
    pub fn on_persisted(&mut self, now: Time, number: PersistNumber) {
        self.advance(now);
        let (awaited_disk, took) = (self.election_awaits_disk(), self.disk_wait());
        self.ledger.on_durable(number);
        if awaited_disk && !self.election_awaits_disk() {
            self.await_outcome(took);
        }
        self.outbox.release(&self.ledger);
        self.compact();
        match self.state {
            State::Follower(_) => self.acknowledge_again(),
            State::Candidate(_) => self.count_own_vote(),
            State::Leader(_) => {
                self.advance_commit();
                if self.membership.was_alone(self.config.id) {
                    self.pump_all();
                }
            }
        }
    }

    /// This term and vote are durable, although earlier persists may still wait for disk space. Returns whether that
    /// is news.
    ///
    /// Term and vote may overtake the log, because a node claims and counts only the blocks that
    /// [`Raft::on_persisted`] has reported. After a crash, the others are like messages that never arrived.
    pub fn on_vote_stored(&mut self, now: Time, stored: HardState) -> bool {
        if !self.is_writing_vote() || (stored.term, stored.vote) != (self.term, self.vote) {
            return false;
        }
        self.advance(now);
        let Some(submitted_at) = self.ledger.on_hard_durable() else { return false };
        self.await_outcome(self.now.since(submitted_at));
        self.outbox.release(&self.ledger);
        self.count_own_vote();
        true
    }

    /// Whether [`Raft::take_ready`] has anything to give.
    pub fn has_ready(&self) -> bool {
        self.has_committed() || self.has_urgent()
    }

    /// Whether committed blocks wait to be handed out by [`Raft::take_ready`].
    pub fn has_committed(&self) -> bool {
        self.delivered < self.commit
    }

    /// Whether [`Raft::take_urgent`] has anything to give.
    pub fn has_urgent(&self) -> bool {
        !self.outbox.is_empty()
            || self.confirmed.is_some()
            || !self.follower_reads.is_empty()
            || self.install_state.is_some()
            || !self.chunks_wanted.is_empty()
            || !self.chunks_received.is_empty()
            || self.repair.as_ref().is_some_and(|r| r.tell)
            || self.reported_role != self.current_role()
            || self.must_persist()
    }

    /// Whether the log or the hard state in memory is ahead of what was handed out to be persisted.
    #[cfg(any(test, feature = "sim"))]
    pub fn has_unsubmitted(&self) -> bool {
        self.must_persist()
    }

    /// Hands out the work that has gathered.
    pub fn take_ready(&mut self) -> Ready {
        let committed = self.deliver();
        self.invite();
        Ready { committed, ..self.take_others() }
    }

    /// Hands out what others wait for, messages and persists, and leaves committed blocks for later:
    /// applying them can go on while disks and networks work. Only before a change of role they come
    /// along, so that a leader that steps down has given the answers it could.
    pub fn take_urgent(&mut self) -> Ready {
        if self.reported_role != self.current_role() {
            return self.take_ready();
        }
        self.take_others()
    }

    fn take_others(&mut self) -> Ready {
        let current = self.current_role();
        let role_change = (self.reported_role != current).then_some(current);
        self.reported_role = current;
        let persist = self.must_persist().then(|| self.submit());
        Ready {
            messages: self.outbox.take(),
            persist,
            install: take(&mut self.install_state),
            committed: Vec::new(),
            confirmed: take(&mut self.confirmed),
            questions: take(&mut self.follower_reads.questions),
            read_answer: take(&mut self.follower_reads.answer),
            role_change,
            chunks_wanted: take(&mut self.chunks_wanted),
            chunks_received: take(&mut self.chunks_received),
            repaired: self.repair.as_mut().is_some_and(|r| take(&mut r.tell)),
        }
    }

    /// The blocks of the log in memory that end after this index, in order: for backups and checkers.
    pub fn blocks_after(&self, index: LogIndex) -> impl ExactSizeIterator<Item = &Block> {
        self.log.after(index)
    }

    /// Committed, as far as this node knows.
    pub fn commit(&self) -> LogIndex {
        self.commit
    }

    /// The highest commit index that this node has heard of, whether it has the blocks or not.
    pub fn leader_commit(&self) -> LogIndex {
        self.told_commit.max(self.commit)
    }

    /// The own disk holds the log up to here.
    pub fn durable(&self) -> LogIndex {
        self.ledger.log_durable()
    }

    /// The present term.
    pub fn term(&self) -> Term {
        self.term
    }

    /// The leader of the present term, if known.
    pub fn leader(&self) -> Option<NodeId> {
        self.leader
    }

    /// What each other member has acknowledged in this term, while this node leads.
    pub fn acknowledged(&self) -> impl Iterator<Item = (NodeId, LogIndex)> {
        self.led().map(|(node, progress)| (node, progress.match_index))
    }

    /// What can be seen from outside.
    pub fn status(&self) -> Status {
        let patience = self.config.election_max;
        let peers = match &self.state {
            State::Leader(lead) => lead
                .peers
                .iter()
                .map(|(&node, p)| PeerStatus {
                    node,
                    match_index: p.match_index,
                    next: p.next,
                    state: p.state,
                    in_repair: p.repair.is_some(),
                    begun_anew: p.begun_anew,
                    answers: self.now < p.contact + patience,
                })
                .collect(),
            State::Follower(_) | State::Candidate(_) => Vec::new(),
        };
        let last = self.log.last();
        Status {
            id: self.config.id,
            role: self.role(),
            term: self.term,
            vote: self.vote,
            leader: self.leader,
            last: last.index,
            last_term: last.term,
            base: self.log.start().index,
            snapshot: self.snapshot.map_or(LogIndex(0), |id| id.last),
            durable: self.ledger.log_durable(),
            commit: self.commit,
            delivered: self.delivered,
            in_doubt: self.in_doubt(),
            peers,
        }
    }

    pub(crate) fn advance(&mut self, now: Time) {
        self.now = self.now.max(now);
    }

    pub(crate) fn role(&self) -> Role {
        match self.state {
            State::Follower(_) if self.pre_vote.is_some() && self.leader.is_none() => Role::PreCandidate,
            State::Follower(_) => Role::Follower,
            State::Candidate(_) => Role::Candidate,
            State::Leader(_) => Role::Leader,
        }
    }

    fn current_role(&self) -> RoleChange {
        RoleChange { role: self.role(), term: self.term, leader: self.leader }
    }

    /// The one place where term and vote change.
    pub(crate) fn set_term(&mut self, term: Term, vote: Option<NodeId>) {
        assert!(term >= self.term, "terms never go back");
        assert!(term > self.term || self.vote.is_none() || self.vote == vote, "one vote a term");
        if term > self.term {
            self.outbox.drop_waiting();
            self.follower_reads.clear();
            self.leader = None;
            self.vigil.on_new_term();
            self.chunks_wanted.clear();
        }
        self.term = term;
        self.vote = vote;
        self.pre_vote = None;
        self.ledger.on_hard_changed();
    }

    /// Somebody is in a later term: follow into it.
    pub(crate) fn adopt_term(&mut self, term: Term) {
        let stood_down = matches!(self.state, State::Leader(_));
        self.set_term(term, None);
        self.confirmed = None;
        self.state = State::Follower(Following::default());
        if stood_down {
            self.draw_election_at();
        }
    }

    /// A leader gives up its role and stays in its term.
    pub(crate) fn step_down(&mut self) {
        assert!(matches!(self.state, State::Leader(_)), "only a leader steps down");
        self.leader = None;
        self.confirmed = None;
        self.follower_reads.clear();
        self.chunks_wanted.clear();
        self.state = State::Follower(Following::default());
        self.draw_election_at();
    }

    /// Draws the time of the next election anew.
    pub(crate) fn draw_election_at(&mut self) {
        let (min, max) = (self.config.election_min, self.config.election_max);
        let wait = self.rng.between(nanos(min), nanos(max));
        self.election_at = self.now + Duration::from_nanos(wait);
    }

    fn must_persist(&self) -> bool {
        self.ledger.hard_is_unsubmitted()
            || self.install_persist.is_some()
            || self.ledger.truncation_is_unsubmitted()
            || self.ledger.log_submitted() < self.log.last().index
    }

    /// Everything that is accepted and not yet handed to the disk, hard state included. The installation
    /// of a snapshot goes alone, behind the hard state and before what follows it.
    fn submit(&mut self) -> Persist {
        let hard = self.ledger.hard_is_unsubmitted();
        let (upto, install) = match self.install_persist {
            None => (self.log.last().index, None),
            Some(_) if hard => (self.ledger.log_submitted(), None),
            Some(id) => (id.last, self.install_persist.take()),
        };
        let after = self.ledger.log_submitted();
        let blocks: Vec<Block> =
            self.log.after(after).take_while(|b| b.last() <= upto && install.is_none()).cloned().collect();
        let late = self.config.mutants.has(Mutant::EntriesBeforeTerm) && !blocks.is_empty();
        let hard = hard && !late;
        let (number, truncate_after) = self.ledger.submit(self.now, upto, hard);
        let hard_state = hard.then_some(HardState {
            term: self.term,
            vote: self.vote,
            // No more than the disk already holds, so that the hint is true of what is on it.
            commit: self.known_committed().min(self.ledger.log_durable()),
        });
        Persist { number, hard_state, install, truncate_after, blocks }
    }

    fn deliver(&mut self) -> Vec<Block> {
        if self.delivered == self.commit {
            return Vec::new();
        }
        let blocks: Vec<Block> = self
            .log
            .after(self.delivered)
            .take_while(|b| b.last() <= self.commit)
            .take(self.config.committed_blocks_max)
            .cloned()
            .collect();
        self.delivered = blocks.last().expect("a commit index is an edge above what was delivered").last();
        blocks
    }
}
