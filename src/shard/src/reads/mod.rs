//! Reads: how each is admitted by the consistency it asks for. See `docs/internals/reads.md`.

pub(crate) mod follower;

use core::time::Duration;

use palisade_raft::{NotLeader, ReadAnswer};
use palisade_types::reply::Consistency;
use palisade_types::{Mutant, NodeId, Refusal, Time};

use crate::action::Actions;
use crate::lead::Lead;
use crate::lead::confirmation::Item;
use crate::refusals::{BUSY, bad};
use crate::replica::queries::Read;
use crate::shard::Shard;

impl Shard {
    /// Takes a read, of any consistency, at any node. What is stale is answered here and now, with or
    /// without a leader; all else joins the next round, or at a node that does not lead the next
    /// question to the leader. Who asks for the lease waits for the end of the turn.
    pub(crate) fn take_read(
        &mut self,
        now: Time,
        consistency: Consistency,
        read: Read,
        out: &mut Actions,
    ) -> Result<(), Refusal> {
        if read.query.rows() == Some(0) {
            return Err(bad("a page has at least one row"));
        }
        if self.replica.shows_nothing() {
            return Err(Refusal::NotLeader { leader: self.leader() });
        }
        match (consistency, &mut self.lead) {
            (Consistency::Stale, _) => {
                self.replica.counters.stale_reads += 1;
                self.replica.answer_read(now, Consistency::Stale, &read, out);
                Ok(())
            }
            (Consistency::Lease, Some(lead)) if self.replica.config.lease_reads => {
                lead.join_leases(&self.replica, read)
            }
            (_, Some(lead)) => lead.join(&self.replica, Item::Read(read)),
            (_, None) => self.join_remote(now, read),
        }
    }

    /// A read for which the leader is to be asked.
    fn join_remote(&mut self, now: Time, read: Read) -> Result<(), Refusal> {
        if self.leader().is_none() {
            return Err(Refusal::NotLeader { leader: None });
        }
        if self.follower_reads.len() >= self.replica.config.in_hand_max {
            return Err(BUSY);
        }
        match self.replica.config.mutants.has(Mutant::FollowerReadsOwnCommit) {
            true => self.follower_reads.join_unasked(read, now, self.replica.raft.commit()),
            false => self.follower_reads.join(read, now),
        }
        Ok(())
    }

    /// How long a read waits here for the leader and for this node to catch up, before it is sent to
    /// the leader: a leader that is silent for so long is taken for dead anyway.
    pub(crate) fn read_patience(&self) -> Duration {
        self.replica.config.raft.election_min
    }

    /// Asks the leader how new the answers must be for which reads wait here.
    pub(crate) fn ask_leader(&mut self, now: Time, out: &mut Actions) {
        if self.lead.is_some() || !self.follower_reads.wants_ask(now) {
            return;
        }
        match self.replica.raft.ask_read_index(now) {
            // Questions and answers get lost, and nobody says so.
            Ok(ask) => self.follower_reads.asked(ask, now + self.replica.config.raft.heartbeat * 2),
            // Elected a moment ago: they join its rounds when this shard has read that.
            Err(NotLeader { leader }) if leader == Some(self.replica.config.node) => {}
            Err(NotLeader { leader }) => {
                self.follower_reads.take_unanswered().iter().for_each(|read| read.redirect(leader, out));
            }
        }
    }

    pub(crate) fn on_read_answer(&mut self, answer: ReadAnswer, out: &mut Actions) {
        self.follower_reads.answered(answer).iter().for_each(|read| read.redirect(None, out));
    }

    /// This node follows another leader, or none: with none there is nobody to ask.
    pub(crate) fn follow_reads(&mut self, leader: Option<NodeId>, out: &mut Actions) {
        match leader {
            Some(_) => self.follower_reads.ask_again(),
            None => self.follower_reads.take_unanswered().iter().for_each(|read| read.redirect(None, out)),
        }
    }

    /// Answers the reads whose index is applied.
    pub(crate) fn serve_remote(&mut self, now: Time, out: &mut Actions) {
        for read in self.follower_reads.take_applied(self.replica.applied) {
            self.replica.counters.follower_reads += 1;
            self.replica.answer_read(now, Consistency::Linearizable, &read, out);
        }
    }

    /// Sends those on that have waited for too long.
    pub(crate) fn give_up_reads(&mut self, now: Time, out: &mut Actions) {
        let leader = self.leader();
        for read in self.follower_reads.take_overdue(now, self.read_patience()) {
            read.redirect(leader, out);
        }
    }

    /// What the clock of leases shows ([`palisade_types::LeaseClock`]), read before anything is sent that follows.
    pub fn lease_time(&mut self, at: Time) {
        self.replica.raft.lease_time(at);
    }

    /// Whether reads by lease have arrived in this turn.
    pub fn has_lease_reads(&self) -> bool {
        self.lead.as_ref().is_some_and(Lead::has_lease_reads)
    }

    /// Answers the reads by lease that have arrived, if the lease holds at `at`, which was read from the
    /// clock of leases after the last of them arrived. If it does not, they wait for a round like others.
    pub fn serve_leases(&mut self, now: Time, at: Time, out: &mut Actions) {
        if let Some(lead) = &mut self.lead {
            lead.serve_leases(&mut self.replica, now, at, out);
        }
    }
}
