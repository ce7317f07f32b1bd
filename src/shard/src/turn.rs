//! The end of a turn: the open block goes into the log, what Raft and the disk have ready is taken
//! apart in the one legal order, and what changed hands is answered.
//!
//! The order within one `Ready`: a new leadership first (its clocks start with its first applied
//! entry); the persist to the log, which alone makes anything durable; messages, which Raft has
//! already held back until they are true; committed blocks; then a lost leadership, after the last
//! answers it could still give.

use palisade_raft::{Ready, Role};
use palisade_types::{Block, NodeId, Term, Time};

use crate::action::{Actions, Note};
use crate::lead::Lead;
use crate::shard::Shard;
use crate::watch::Turn;

impl Shard {
    /// Ends a turn with the following three steps. A driver that calls them itself can carry out the actions after
    /// each, so that replies do not wait for background work.
    pub fn apply_turn(&mut self, now: Time, out: &mut Actions) {
        self.answer_committed(now, out);
        self.feed_watches(now, out);
        self.work_in_background(now, out);
    }

    /// Applies what is committed, within the bound of a turn, and answers.
    pub fn answer_committed(&mut self, now: Time, out: &mut Actions) {
        self.apply_committed(now, out);
        if let Some(lead) = self.lead.as_mut().filter(|_| out.stop.is_none()) {
            lead.start_clocks(&self.replica);
        }
        self.replica.follow_accounts(&mut self.watches);
        self.collector.iter_mut().for_each(|collector| collector.end_turn(&self.replica, out));
        self.replica.note_lag(now, self.is_serving());
        self.replica.update_staleness(now, self.is_serving());
    }

    /// Tells as many watchers as a turn may.
    pub fn feed_watches(&mut self, now: Time, out: &mut Actions) {
        if self.replica.is_left_behind() {
            self.watches.shed(&mut out.shed);
        } else if !self.replica.has_old_rights() {
            let (applied, in_touch) = (self.replica.machine.revision(), self.leader().is_some());
            let (machine, clients) = (&self.replica.machine, &mut self.replica.clients);
            self.watches.feed(Turn { now, applied, machine, clients, in_touch, pushes: &mut out.pushes });
        }
    }

    /// Moves a snapshot on, and frees some memory.
    pub fn work_in_background(&mut self, now: Time, out: &mut Actions) {
        if out.stop.is_none() {
            self.replica.take_slices(now, out);
            self.garbage.drop_some();
        }
    }

    fn apply_committed(&mut self, now: Time, out: &mut Actions) {
        if !self.replica.raft.has_committed() {
            return;
        }
        let mut commands = self.replica.config.commands_per_turn;
        while out.stop.is_none() && commands > 0 && self.replica.raft.has_committed() {
            let ready = self.replica.raft.take_ready();
            let taken: u32 = ready.committed.iter().map(Block::count).sum();
            commands = commands.saturating_sub(taken);
            self.take_apart(now, ready, out);
        }
        self.run_urgent(now, out);
        self.note_stages(now, out);
    }

    /// Seals, starts rounds, sends and persists until all that is under way.
    pub(crate) fn run_urgent(&mut self, now: Time, out: &mut Actions) {
        let mut moved = true;
        while moved && out.stop.is_none() {
            moved = false;
            if let Some(lead) = &mut self.lead {
                lead.seal_open_block(&mut self.replica, now, out);
                lead.start_round(&mut self.replica, now, out);
            }
            self.ask_leader(now, out);
            while out.stop.is_none() && self.replica.raft.has_urgent() {
                let ready = self.replica.raft.take_urgent();
                self.take_apart(now, ready, out);
                moved = true;
            }
            moved |= self.replica.tend_snapshots(now, out);
            self.replica.wal.note_committed(now, self.replica.raft.commit());
            while let Some(op) = self.replica.wal.poll_op(now) {
                out.disk.push(op);
            }
            // Here a write becomes durable: the log says so only after the sync came back, and
            // Raft counts or acknowledges it only from here on.
            if self.replica.wal.durable() > self.persisted {
                self.persisted = self.replica.wal.durable();
                self.replica.raft.on_persisted(now, palisade_raft::PersistNumber(self.persisted));
                moved = true;
            }
            if let Some(stored) = self.replica.wal.vote_ahead() {
                moved |= self.replica.raft.on_vote_stored(now, stored);
            }
            if self.replica.wal.take_repair_cleared() {
                self.replica.raft.on_repair_recorded(now);
                self.replica.repair = None;
                out.notes.push(Note::Repaired { last: self.replica.raft.durable() });
                moved = true;
            }
        }
    }

    fn take_apart(&mut self, now: Time, ready: Ready, out: &mut Actions) {
        let change = ready.role_change;
        // A learner gets no requests for votes, so it cannot tell a transfer from a failover.
        if let Some(change) = change.filter(|it| it.leader.is_some())
            && self.replica.raft.is_voter(self.replica.config.node)
        {
            self.replica.elections.on_leader(now, change.term);
        }
        if let Some(change) = change
            && change.role == Role::Leader
        {
            self.depose(None, out);
            self.begin_lead(change.term, out);
        }
        if let Some(persist) = ready.persist {
            match persist.install {
                Some(id) => self.replica.wal.install(persist.number.0, id),
                None => self.replica.wal.append(
                    persist.number.0,
                    persist.hard_state,
                    persist.truncate_after,
                    persist.blocks,
                    self.replica.raft.commit(),
                ),
            }
        }
        out.peers.extend(ready.messages);
        if ready.repaired {
            self.replica.wal.clear_repair();
        }
        self.replica.read_chunks(ready.chunks_wanted);
        self.replica.receive_chunks(ready.chunks_received);
        if let Some(id) = ready.install {
            self.depose(None, out);
            self.replica.install_snapshot(now, id, out);
            self.watches.begin_behind(self.replica.machine.revision());
            self.collector.iter_mut().for_each(|collector| collector.skip(&self.replica, out));
        }
        for block in &ready.committed {
            self.apply_block(now, block, out);
            if out.stop.is_some() {
                return;
            }
        }
        self.on_rounds(ready.confirmed, ready.questions);
        if let Some(answer) = ready.read_answer {
            self.on_read_answer(answer, out);
        }
        if let Some(lead) = &mut self.lead {
            lead.serve_rounds(&mut self.replica, now, out);
        }
        self.serve_reads(now, out);
        self.note_hand_over(out);
        if let Some(change) = change
            && change.role != Role::Leader
        {
            self.depose(change.leader, out);
            self.follow_reads(change.leader, out);
            if let Some(leader) = change.leader {
                self.replica.counters.leader_changes += 1;
                out.notes.push(Note::Following { leader, term: change.term });
            }
        }
    }

    fn begin_lead(&mut self, term: Term, out: &mut Actions) {
        let lead = self.lead.insert(Lead::begin(&mut self.replica, term, out));
        self.leftovers.exchange(lead, self.replica.config.mutants);
        lead.rounds.join_reads(self.follower_reads.take_all());
    }

    fn depose(&mut self, leader: Option<NodeId>, out: &mut Actions) {
        if let Some(mut lead) = self.lead.take() {
            self.leftovers.exchange(&mut lead, self.replica.config.mutants);
            lead.end(&self.replica, leader.or_else(|| self.replica.leader_hint()), &mut self.garbage, out);
        }
    }

    /// Notes which node is invited to lead, and what has become of a hand-over.
    pub(crate) fn note_hand_over(&mut self, out: &mut Actions) {
        if self.leader().is_some_and(|leader| leader != self.replica.config.node) {
            self.replica.successor = None;
        }
        if let Some(lead) = &mut self.lead {
            lead.note_hand_over(&mut self.replica, out);
        }
    }

    pub(crate) fn note_stages(&mut self, now: Time, out: &mut Actions) {
        if let Some(lead) = &mut self.lead {
            lead.note_stages(&self.replica, now, out);
        }
    }
}
