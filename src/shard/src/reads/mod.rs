//! Reads: how each is admitted by the consistency it asks for. See `docs/internals/reads.md`.

pub(crate) mod follower;
pub(crate) mod queue;
#[cfg(test)]
mod samples;
mod usage;

use alloc::vec::Vec;
use core::time::Duration;

use palisade_raft::{AskId, NotLeader, ReadAnswer, RoundId};
use palisade_types::access::{Need, Verb};
use palisade_types::reply::{Consistency, ReadMark};
use palisade_types::{Mutant, NodeId, Refusal, Reply, Revision, Time};
use palisade_wire::Query;

use self::queue::Via;
use crate::action::Actions;
use crate::lead::WriteHolds;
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
            return Err(bad("the page size must be at least 1"));
        }
        let need = read.query.need();
        let is_about_data = need.is_some_and(|need| need != Need::Status);
        // Without a leader no other node is known to be better.
        let is_behind = self.replica.is_left_behind() && self.leader().is_some();
        let is_too_old = match consistency {
            Consistency::Stale => is_about_data && (is_behind || self.replica.has_old_rights()),
            Consistency::Linearizable | Consistency::Lease => is_behind,
        };
        if self.replica.shows_nothing() || is_too_old {
            return Err(Refusal::NotLeader { leader: self.leader() });
        }
        need.map_or(Ok(()), |need| self.replica.count_read(read.conn, need))?;
        if consistency == Consistency::Stale {
            self.replica.counters.stale_reads += 1;
            self.answer_read(now, consistency, &read, out);
            return Ok(());
        }
        let without_index = match &self.lead {
            Some(lead) => lead.rounds.len() + lead.lease_reads.len(),
            None if self.leader().is_some() => self.follower_reads.len(),
            None => return Err(Refusal::NotLeader { leader: None }),
        };
        let config = &self.replica.config;
        if without_index + self.reads.len() >= config.in_hand_max {
            return Err(BUSY);
        }
        match &mut self.lead {
            Some(lead) if consistency == Consistency::Lease && config.lease_reads => {
                lead.lease_reads.push(read)
            }
            Some(lead) => lead.rounds.join_reads([read]),
            None if config.mutants.has(Mutant::FollowerReadsOwnCommit) => {
                self.reads.push(self.replica.raft.commit(), Via::Leader, alloc::vec![read]);
            }
            None => self.follower_reads.join(read),
        }
        Ok(())
    }

    /// Judges a read and answers it, both by the applied state. That this is as new as the answer says is the caller's
    /// business.
    fn answer_read(&mut self, now: Time, consistency: Consistency, read: &Read, out: &mut Actions) {
        self.replica.counters.reads += 1;
        let revision = match self.replica.config.mutants.has(Mutant::ReadShowsIndex) {
            true => Revision(self.replica.applied.0),
            false => self.replica.machine.revision(),
        };
        let mark = ReadMark { consistency, revision };
        let allowed = match read.query.need() {
            _ if read.query == Query::Limits && self.replica.may_set_limits(read.conn) => Ok(()),
            // Who asks for a place may learn that the pool has another size.
            _ if matches!(&read.query, Query::Pool { key } if self.replica.may(read.conn, Need::Key(Verb::Lock, key))) => {
                Ok(())
            }
            // Who has lost a lock may learn to whom.
            _ if matches!(&read.query, Query::TakenBy { key, .. } if self.replica.may(read.conn, Need::Key(Verb::Lock, key))) => {
                Ok(())
            }
            Some(Need::Status) => self.replica.shows_status(read.conn),
            need => need.map_or(Ok(()), |need| self.replica.must(read.conn, need)),
        };
        let reply = match (allowed, &read.query) {
            (Err(refusal), _) => return self.replica.refuse(read.conn, read.id, refusal, out),
            (_, Query::Usage { own, after, rows }) => {
                let (page, peers) = self.usage_page(now, read.conn, (*own, after.as_ref(), *rows));
                Reply::Usage { read: mark, page, peers: (!own).then_some(peers) }
            }
            (_, &Query::Audit { after, skip, rows }) => {
                self.watches.audit(&self.replica.machine, mark, after, skip, rows)
            }
            (_, Query::History(query)) => return self.read_history(read, mark, query, out),
            (_, Query::RecentHolders { key }) => return self.read_recent_holders(read, mark, key, out),
            (_, Query::TakenBy { key, session, epoch }) => {
                let rows = self.taken_by(key, *session, *epoch).into_iter().collect();
                Reply::OperatorActs { read: mark, rows, more: false }
            }
            (_, &Query::DescribeSession { session }) => {
                let machine = &self.replica.machine;
                let mut keys =
                    machine.describe_session(session, machine.stamp(self.replica.clock.now_ms(now)));
                keys.owner = keys.owner.or_else(|| self.watches.owner_of(session));
                Reply::SessionKeys { read: mark, keys: keys.into() }
            }
            (_, &Query::HoldWrites { hold, ms }) => self
                .write_holds()
                .and_then(|holds| holds.begin(now, read.conn, hold, ms))
                .map_or_else(Reply::Refused, |()| Reply::Blocks { read: mark, blocks: Vec::new() }),
            (_, &Query::PlanHeldBackup { hold }) => self
                .write_holds()
                .and_then(|holds| holds.end(now, hold))
                .map_or_else(Reply::Refused, |()| self.replica.plan_backup(now, mark, out)),
            _ => return self.replica.answer_read(now, mark, read, out),
        };
        out.replies.push((read.conn, read.id, reply));
    }

    fn write_holds(&mut self) -> Result<&mut WriteHolds, Refusal> {
        let leader = self.leader();
        self.lead.as_mut().map(|lead| &mut lead.write_holds).ok_or(Refusal::NotLeader { leader })
    }

    /// Raft has news of rounds: one is confirmed, or followers ask for a read index.
    pub(crate) fn on_rounds(&mut self, confirmed: Option<RoundId>, questions: Vec<(NodeId, AskId)>) {
        let Some(lead) = &mut self.lead else { return };
        if let Some(round) = confirmed.and_then(|id| lead.rounds.confirmed(id)) {
            self.reads.push(round.read_index, Via::Round, round.reads);
            for (node, ask) in round.asks {
                self.replica.raft.answer_read_index(node, ask, round.read_index);
            }
        }
        questions.into_iter().for_each(|(node, ask)| lead.rounds.ask(node, ask));
    }

    /// The node that was asked for a read index has answered. It names none if it does not lead.
    pub(crate) fn on_read_answer(&mut self, answer: ReadAnswer, out: &mut Actions) {
        let reads = self.follower_reads.answered(answer.ask);
        match answer.index {
            Some(index) => {
                self.replica.hear_read_index(index);
                self.reads.push(index, Via::Leader, reads);
            }
            None => reads.iter().for_each(|read| read.redirect(None, out)),
        }
    }

    /// Answers the reads whose index is applied, as many as a turn may.
    pub(crate) fn serve_reads(&mut self, now: Time, out: &mut Actions) {
        while let Some((via, read)) = self.reads.pop(self.replica.applied) {
            self.replica.counters.lease_reads += u64::from(via == Via::Lease);
            self.replica.counters.follower_reads += u64::from(via == Via::Leader);
            let consistency = if via == Via::Lease { Consistency::Lease } else { Consistency::Linearizable };
            self.answer_read(now, consistency, &read, out);
        }
    }

    /// Sends the reads to the leader that have waited here for too long.
    pub(crate) fn give_up_reads(&mut self, now: Time, out: &mut Actions) {
        let (leader, patience) = (self.leader(), self.read_patience());
        let overdue =
            [self.reads.take_overdue(now, patience), self.follower_reads.take_overdue(now, patience)];
        overdue.iter().flatten().for_each(|read| read.redirect(leader, out));
    }

    /// When reads need a turn if nothing happens before.
    pub(crate) fn next_read_deadline(&self) -> Time {
        if self.reads.is_ready(self.replica.applied) {
            return self.replica.seen;
        }
        self.reads.next(self.read_patience()).min(self.follower_reads.next(self.read_patience()))
    }

    /// How long a read waits here for the leader and for this node to catch up, before it is sent to
    /// the leader: a leader that is silent for so long is taken for dead anyway.
    fn read_patience(&self) -> Duration {
        self.replica.config.raft.election_min
    }

    /// Asks the leader how new the answers must be for which reads wait here, or how far a node with old rights
    /// has to catch up.
    pub(crate) fn ask_leader(&mut self, now: Time, out: &mut Actions) {
        let is_idle = self.follower_reads.len() == 0;
        let for_rights = is_idle && self.replica.wants_read_index(now);
        if self.lead.is_some() || !(for_rights || self.follower_reads.wants_ask(now)) {
            return;
        }
        match self.replica.raft.ask_read_index(now) {
            Ok(ask) if is_idle => self.follower_reads.asked(ask, self.replica.note_question(now)),
            // Questions and answers get lost, and nobody says so.
            Ok(ask) => self.follower_reads.asked(ask, now + self.replica.config.raft.heartbeat * 2),
            // Elected a moment ago: they join its rounds when this shard has read that.
            Err(NotLeader { leader }) if leader == Some(self.replica.config.node) => {}
            Err(NotLeader { leader }) => {
                self.follower_reads.take_all().iter().for_each(|read| read.redirect(leader, out));
            }
        }
    }

    /// This node follows another leader, or none: with none there is nobody to ask.
    pub(crate) fn follow_reads(&mut self, leader: Option<NodeId>, out: &mut Actions) {
        match leader {
            Some(_) => self.follower_reads.ask_again(),
            None => self.follower_reads.take_all().iter().for_each(|read| read.redirect(None, out)),
        }
    }

    /// What the clock of leases shows ([`palisade_types::LeaseClock`]), read before anything is sent that follows.
    pub fn lease_time(&mut self, at: Time) {
        self.replica.raft.lease_time(at);
    }

    /// Whether reads by lease have arrived in this turn.
    pub fn has_lease_reads(&self) -> bool {
        self.lead.as_ref().is_some_and(|lead| !lead.lease_reads.is_empty())
    }

    /// Answers the reads by lease that have arrived, if the lease holds at `at`, which was read from the
    /// clock of leases after the last of them arrived. If it does not, they wait for a round like others.
    ///
    /// With a time read before a read arrived, a pause between the two would let an old leader answer a new question.
    pub fn serve_leases(&mut self, now: Time, at: Time, out: &mut Actions) {
        let Some(lead) = self.lead.as_mut().filter(|lead| !lead.lease_reads.is_empty()) else { return };
        let reads = core::mem::take(&mut lead.lease_reads);
        self.replica.raft.want_lease();
        if lead.is_serving() && self.replica.raft.holds_lease(at) {
            self.reads.push(self.replica.raft.commit(), Via::Lease, reads);
            self.serve_reads(now, out);
        } else {
            lead.rounds.join_reads(reads);
        }
    }
}
