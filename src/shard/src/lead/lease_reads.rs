//! Reads by lease. Whether the lease holds is looked up once a turn, with a time
//! that was read after all of them had arrived: a pause between a look at the clock and the arrival of
//! a read would otherwise make an old leader answer a new question.

use alloc::vec::Vec;
use core::mem::take;

use palisade_types::reply::Consistency;
use palisade_types::{LogIndex, Refusal, Time};

use crate::action::Actions;
use crate::lead::Lead;
use crate::lead::confirmation::Item;
use crate::refusals::BUSY;
use crate::replica::Replica;
use crate::replica::queries::Read;

/// Reads that asked for the lease, at a node that leads.
#[derive(Debug, Default)]
pub(crate) struct Leases {
    /// They arrived in this turn.
    arrived: Vec<Read>,
    /// The lease held after they arrived; what was committed then is not applied yet.
    applying: Vec<(LogIndex, Vec<Read>)>,
}

impl Leases {
    /// Joins those of this turn.
    pub(crate) fn join(&mut self, read: Read) {
        self.arrived.push(read);
    }

    /// How many wait.
    pub(crate) fn len(&self) -> usize {
        self.arrived.len() + self.applying.iter().map(|(_, reads)| reads.len()).sum::<usize>()
    }

    /// Leadership was lost: everything in hand.
    pub(crate) fn take_all(&mut self) -> Vec<Read> {
        let applying = take(&mut self.applying).into_iter().flat_map(|(_, reads)| reads);
        take(&mut self.arrived).into_iter().chain(applying).collect()
    }
}

/// Indexes rise: what can be answered comes first.
fn take_applied(applying: &mut Vec<(LogIndex, Vec<Read>)>, applied: LogIndex) -> Vec<(LogIndex, Vec<Read>)> {
    let ready = applying.partition_point(|(index, _)| *index <= applied);
    applying.drain(..ready).collect()
}

impl Lead {
    /// Whether reads by lease have arrived in this turn.
    pub(crate) fn has_lease_reads(&self) -> bool {
        !self.leases.arrived.is_empty()
    }

    /// See [`crate::Shard::serve_leases`].
    pub(crate) fn serve_leases(&mut self, replica: &mut Replica, now: Time, at: Time, out: &mut Actions) {
        let reads = take(&mut self.leases.arrived);
        if reads.is_empty() {
            return;
        }
        if self.serving && replica.raft.holds_lease(at) {
            self.leases.applying.push((replica.raft.commit(), reads));
            self.serve_leased(replica, now, out);
        } else {
            reads.into_iter().for_each(|read| self.rounds.join(Item::Read(read)));
        }
    }

    /// Answers those that waited only for apply.
    pub(crate) fn serve_leased(&mut self, replica: &mut Replica, now: Time, out: &mut Actions) {
        let applied = replica.applied;
        for (_, reads) in take_applied(&mut self.leases.applying, applied) {
            replica.counters.lease_reads += reads.len() as u64;
            reads.iter().for_each(|read| replica.answer_read(now, Consistency::Lease, read, out));
        }
    }

    pub(crate) fn join_leases(&mut self, replica: &Replica, read: Read) -> Result<(), Refusal> {
        if self.leases.len() >= replica.config.in_hand_max {
            return Err(BUSY);
        }
        self.leases.join(read);
        Ok(())
    }
}
