//! The shard: what it holds, how inputs enter, when it wants to be called again.

use alloc::sync::Arc;
use alloc::vec::Vec;

use palisade_machine::{Effect, Garbage, Machine};
use palisade_raft::{ConfigError, Message};
use palisade_types::{Caller, LogIndex, NodeId, Refusal, Time};
use palisade_wal::Recovered;

use crate::action::{Actions, Note, Stop};
use crate::config::ShardConfig;
use crate::high_water::HighWaterMarks;
use crate::history::Collector;
use crate::input::Input;
use crate::lead::Lead;
use crate::lead::leadership::leftovers::Leftovers;
use crate::pins::PinWalks;
use crate::reads::follower::FollowerReads;
use crate::reads::queue::ReadQueue;
use crate::replica::Replica;
use crate::replica::continuity::Facts;
use crate::watch::Watches;

/// One Raft group wired to its log and its state machine.
///
/// The driver hands in everything that happened ([`Shard::handle`]), calls [`Shard::finish_turn`]
/// and then [`Shard::apply_turn`] once each, carries out the [`Actions`] after either, and comes back
/// with the next inputs or at [`Shard::next_deadline`]. Time is the driver's and must not go back.
/// Where reads by lease are allowed, a turn begins with [`Shard::lease_time`] and calls
/// [`Shard::serve_leases`] between its last input and [`Shard::finish_turn`].
pub struct Shard {
    pub(crate) replica: Replica,
    /// Present while this node leads.
    pub(crate) lead: Option<Lead>,
    pub(crate) follower_reads: FollowerReads,
    pub(crate) reads: ReadQueue,
    pub(crate) watches: Watches,
    /// Present if a history is kept.
    pub(crate) collector: Option<Collector>,
    /// What each other member must at least hold.
    pub(crate) high_water: HighWaterMarks,
    /// Tables of past leaderships, which are freed in steps.
    pub(crate) garbage: Garbage,
    pub(crate) leftovers: Leftovers,
    pub(crate) pin_walks: PinWalks,
    /// The leader that was suspected at the end of the last turn.
    suspect: Option<NodeId>,
    /// The last persist that Raft was told is durable.
    pub(crate) persisted: u64,
    /// Kept between commands for its memory.
    pub(crate) effects: Vec<Effect>,
}

impl Shard {
    /// A shard from what its log held, and the state that its newest snapshot holds, if there is one:
    /// see [`crate::StateLoader`]. `seed` is drawn anew at each start.
    ///
    /// # Errors
    /// When the consensus configuration contradicts itself, or log and snapshot do not meet.
    ///
    /// # Panics
    /// When the state is not that of the snapshot.
    pub fn new(
        config: ShardConfig,
        recovered: Recovered,
        state: Option<Machine>,
        seed: u64,
        now: Time,
    ) -> Result<Shard, ConfigError> {
        let mut watches = Watches::new(config.watch, config.shard, config.hash_seed, config.mutants);
        let replica = Replica::new(config, recovered, state, seed, now)?;
        if replica.applied > LogIndex(0) {
            watches.begin_behind(replica.machine.revision());
        }
        Ok(Shard {
            persisted: replica.wal.durable(),
            collector: replica.config.keeps_history.then(|| Collector::new(&replica)),
            replica,
            lead: None,
            follower_reads: FollowerReads::default(),
            reads: ReadQueue::default(),
            watches,
            high_water: HighWaterMarks::default(),
            garbage: Garbage::default(),
            leftovers: Leftovers::default(),
            pin_walks: PinWalks::default(),
            suspect: None,
            effects: Vec::new(),
        })
    }

    /// Checks the quota of connections for a client that has no session. A client with a session is always admitted.
    ///
    /// # Errors
    /// Returns the refusal that names the quota, and counts it in the caller's account.
    pub fn admit_visitor(&mut self, caller: &Arc<Caller>) -> Result<(), Refusal> {
        self.replica.admit_visitor(caller)
    }

    /// Lets a node with a [provisional state](Machine::provisional_since) stand, once all voters are ready. The caller
    /// knows that no voter has a higher index.
    pub fn stand_if_all_are_ready(&mut self, now: Time) {
        if self.replica.unready_voter(now).is_none() {
            self.replica.raft.stand_only_from(LogIndex(0));
        }
    }

    /// Takes one thing that happened.
    pub fn handle(&mut self, now: Time, input: Input, out: &mut Actions) {
        self.pass_time(now, out);
        match input {
            Input::Request { conn, id, request } => self.handle_request(now, conn, id, request, out),
            Input::Overview(overview) => {
                self.replica.reports.of_leader = Some((now, overview));
                self.show_overview(now);
            }
            Input::Health { from, report } => self.replica.on_health_report(now, from, *report),
            Input::Meters { from, page } => self.replica.clients.exchange.hear(from, *page),
            Input::Date { ms } => self.replica.on_wall_clock(now, ms),
            Input::Pins(message) => self.on_pin_message(message, out),
            Input::Identified { conn, caller } => self.replica.clients.open(conn, caller),
            Input::ConnClosed { conn } => {
                self.watches.close(conn);
                self.replica.follow_accounts(&mut self.watches);
                self.replica.clients.close(conn);
                self.replica.fitness.on_closed(conn);
                if let Some(lead) = &mut self.lead {
                    lead.on_closed(now, conn);
                }
            }
            Input::Congested { conn } => self.watches.congested(conn),
            Input::Cleared { conn } => self.watches.cleared(conn),
            Input::Drained { core, drain } => {
                if let Some(lead) = &mut self.lead {
                    lead.drained(&self.replica, core, drain);
                }
            }
            Input::Peer { from, message } => {
                self.high_water.heard(from, message.term());
                self.replica.lag.heard(now, from);
                self.replica.elections.on_message(&message);
                let term = self.replica.raft.term();
                let tells_commit = matches!(&message, Message::Append(append) if append.term >= term);
                self.replica.raft.step(now, from, message);
                if tells_commit {
                    self.replica.hear_commit(now);
                }
                if tells_commit || self.is_serving() {
                    self.replica.served_at = Some(now);
                }
                if let Some(contradiction) = self.replica.raft.contradiction() {
                    out.stop.get_or_insert(Stop::Lacking(contradiction));
                }
            }
            Input::Report { from, report } => self.replica.on_report(from, report, out),
            Input::Supports { node, version } => {
                self.replica.versions.heard(node, version);
                if version.is_none() {
                    self.replica.lag.lost(node);
                    self.replica.reports.received.remove(&node);
                    self.replica.fitness.on_lost(node);
                }
                if version.is_some() {
                    self.replica.raft.on_linked(now, node);
                }
            }
            Input::Unlinked { node } => {
                self.replica.reports.received.remove(&node);
                self.replica.raft.on_unlinked(now, node);
            }
            Input::HandOver => self.hand_over(now, out),
            Input::Fact(fact) => self.replica.take_fact(now, fact),
            Input::SnapshotDamaged { id, fault } => self.replica.chunk_unreadable(*id, *fault, out),
            Input::Disk { id, result } => {
                if let Err(fault) = self.replica.wal.on_done(now, id, result) {
                    out.stop.get_or_insert(Stop::Disk(fault));
                }
            }
        }
    }

    /// Acts on what is due and seals the open block if the disk is free: what disks and peers are to
    /// do. Carry that out before [`Shard::apply_turn`].
    pub fn finish_turn(&mut self, now: Time, out: &mut Actions) {
        self.pass_time(now, out);
        self.replica.raft.set_watched(!self.watches.is_empty());
        self.tick_raft(now, out);
        self.note_hand_over(out);
        self.replica.look_for_room(now, out);
        self.replica.look_at_fitness(now);
        if let Some(lead) = &mut self.lead {
            lead.begin_serving(&mut self.replica, now, out);
        }
        self.retry_early(now, out);
        let awaits_block = self.replica.shorten_log(now) | self.replica.replace_unreadable(now);
        if let Some(lead) = &mut self.lead {
            lead.propose_filler(&mut self.replica, now, awaits_block);
            lead.leave_if_unfit(&mut self.replica, now, out);
            lead.rounds.begin_turn();
            lead.serve_rounds(&mut self.replica, now, out);
            lead.act_on_due(&mut self.replica, now, out);
            lead.take_deferred(&mut self.replica, now, out);
        }
        self.walk_pins(now, out);
        self.reads.begin_turn();
        self.serve_reads(now, out);
        self.give_up_reads(now, out);
        self.run_urgent(now, out);
        self.high_water.committed(self.replica.raft.commit(), self.replica.raft.acknowledged());
        self.note_stages(now, out);
        self.collector.iter_mut().for_each(|collector| collector.end_turn(&self.replica, out));
    }

    /// Lets Raft do what is due, and notes why a leader may change.
    fn tick_raft(&mut self, now: Time, out: &mut Actions) {
        let raft = &mut self.replica.raft;
        raft.tick(now);
        if self.suspect != raft.suspect() {
            self.suspect = raft.suspect();
            out.notes.extend(self.suspect.map(|leader| Note::Suspecting { leader }));
        }
    }

    /// When to begin another turn if nothing happens before.
    pub fn next_deadline(&self) -> Time {
        if self.replica.raft.has_urgent() || self.replica.raft.has_committed() {
            return self.replica.seen;
        }
        let mut next = self.replica.raft.next_deadline().min(self.replica.wal.next_deadline());
        if self.replica.is_left_behind() {
            next = if self.watches.is_empty() { next } else { self.replica.seen };
        } else if !self.replica.has_old_rights() {
            next = next.min(self.watches.next_deadline(self.replica.seen));
        }
        next = next.min(self.next_read_deadline());
        if self.replica.has_slices() || !self.garbage.is_empty() {
            next = next.min(self.replica.seen);
        }
        if let Some(lead) = &self.lead {
            next = next.min(lead.next_deadline(&self.replica));
        }
        next
    }

    /// So many more commands would be sealed before [`Shard::next_deadline`]. Fewer would only join the open block, so the
    /// driver need not wake up for them.
    pub fn commands_awaited(&self) -> usize {
        self.lead.as_ref().map_or(1, |lead| lead.commands_awaited(&self.replica))
    }

    /// This node is about to stop: if it leads, another should. An error means that there is nothing to do.
    fn hand_over(&mut self, now: Time, out: &mut Actions) {
        // The node stops in any case, so even a poor successor is better than none.
        let to = self.replica.choose_successor(None, Facts::Reported).unwrap_or(None);
        let _ = match &mut self.lead {
            Some(lead) => lead.begin_hand_over(&mut self.replica, now, to, None, out),
            // Raft may have won in this very turn. The `Lead` then finds the transfer under way.
            None => self.replica.raft.transfer(now, to),
        };
    }

    /// Asserts what must hold between calls: the parts' own invariants and how they relate.
    ///
    /// # Panics
    /// When one does not hold: this is a bug or damaged memory.
    #[cfg(any(test, feature = "sim"))]
    pub fn check(&self) {
        self.replica.raft.check();
        self.replica.machine.check();
        let status = self.replica.raft.status();
        assert!(
            self.replica.applied <= status.commit,
            "applied {} beyond commit {}",
            self.replica.applied,
            status.commit
        );
        assert_eq!(
            self.replica.applied,
            self.replica.machine.index(),
            "the state is that of what was applied"
        );
        if let Some(lead) = &self.lead {
            lead.check(&self.replica);
        }
    }

    /// Credits a stall of this node: what it could not have heard is no silence.
    fn pass_time(&mut self, now: Time, out: &mut Actions) {
        assert!(now >= self.replica.seen, "time goes back");
        let gap = now.since(self.replica.seen);
        self.replica.seen = now;
        self.replica.raft.wake(now);
        if let Some(lead) = &mut self.lead
            && gap > self.replica.config.stall_min
        {
            lead.clocks.credit(gap);
            lead.note_outage(&self.replica, now, gap);
            self.replica.counters.stalled_ms += gap.as_millis() as u64;
            out.notes.push(Note::Stalled { ms: gap.as_millis() as u64 });
        }
    }
}
