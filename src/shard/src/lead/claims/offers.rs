//! The leader's part of offers of locks and leaderships: which waiters get one, and for how long.

use alloc::collections::{BTreeMap, VecDeque};
use core::time::Duration;

use palisade_machine::{CommandRef, Garbage};
use palisade_types::{Key, Mutant, SessionId, Ticket, Time};

use crate::action::{Actions, Note};
use crate::lead::Lead;
use crate::lead::claims::wait_timers::Waits;
use crate::lead::intake::priority::Priority;
use crate::lead::proposals::pending::Origin;
use crate::replica::Replica;

/// A live waiter accepts within a round trip.
const ACCEPT_WITHIN: Duration = Duration::from_secs(1);
/// After a change of leader, the waiter must first reconnect.
const RECONNECT_WITHIN: Duration = Duration::from_secs(1);
/// After this many misses, a claim has more time than the longest TTL.
const DOUBLINGS_MAX: u32 = 12;
/// The claims of one session whose misses are remembered.
const MISSED_MAX: usize = 1_000;
/// How often the leader retries to put a waiter on offer, and for how many waiters in one turn.
const RETRY_EVERY: Duration = Duration::from_secs(1);
const RETRIES_PER_TURN: usize = 256;

#[derive(Debug, Default)]
pub(crate) struct Offers {
    /// When each open offer is withdrawn. The deadline of an accepted offer passes without effect.
    deadlines: Waits,
    /// Waiters that can accept an offer, but the log had no room to record that, or the cluster version was too low.
    unrecorded: Waits,
    /// How many offers the claims of live sessions have missed.
    misses: BTreeMap<SessionId, BTreeMap<Ticket, u32>>,
    /// The withdrawals that are not applied yet, in the order of the log.
    withdrawing: VecDeque<(SessionId, Ticket, Key)>,
}

impl Offers {
    /// Each miss doubles a claim's time. Otherwise slow waiters could pass a key around forever.
    pub(crate) fn start(&mut self, now: Time, session: SessionId, ticket: Ticket) {
        let misses = self.misses.get(&session).and_then(|tickets| tickets.get(&ticket));
        let doublings = misses.map_or(0, |misses| DOUBLINGS_MAX.min(*misses));
        self.deadlines.stop(session, ticket);
        self.deadlines.start(session, ticket, now + ACCEPT_WITHIN * (1 << doublings));
    }

    /// Times the offers that earlier leaders have left open.
    pub(crate) fn inherit(&mut self, replica: &Replica, now: Time) {
        if replica.config.mutants.has(Mutant::InheritedOfferNotTimed) {
            return;
        }
        for (session, ticket) in replica.machine.open_offers() {
            self.start(now + RECONNECT_WITHIN, session, ticket);
        }
    }

    /// The oldest withdrawal is applied. It has changed nothing if the waiter's answer was ahead of it in the log.
    pub(crate) fn withdrawn(&mut self, replica: &mut Replica, out: &mut Actions) {
        let Some((session, ticket, key)) = self.withdrawing.pop_front() else { return };
        if replica.machine.has_seen(session, ticket) {
            return;
        }
        let tickets = self.misses.entry(session).or_default();
        if tickets.len() == MISSED_MAX && !tickets.contains_key(&ticket) {
            tickets.pop_first();
        }
        *tickets.entry(ticket).or_default() += 1;
        replica.counters.waiters_skipped += 1;
        let owner = replica.machine.session(session).and_then(|view| view.owner.cloned());
        out.notes.push(Note::WaiterSkipped { key, session, owner });
    }

    pub(crate) fn end_session(&mut self, session: SessionId) {
        self.deadlines.stop_session(session);
        self.misses.remove(&session);
    }

    /// When [`Lead::tend_offers`] has work.
    pub(crate) fn next(&self) -> Time {
        self.deadlines.next().min(self.unrecorded.next())
    }

    pub(crate) fn discard(self, garbage: &mut Garbage) {
        self.deadlines.discard(garbage);
        self.unrecorded.discard(garbage);
        garbage.add(self.misses);
    }

    #[cfg(any(test, feature = "sim"))]
    pub(crate) fn check(&self, machine: &palisade_machine::Machine) {
        for (session, ticket) in machine.open_offers() {
            let is_withdrawing = self.withdrawing.iter().any(|it| (it.0, it.1) == (session, ticket));
            assert!(is_withdrawing || self.deadlines.runs(session, ticket), "every open offer is timed");
        }
    }
}

impl Lead {
    /// An `Await` has named this claim. Only such a waiter is known to repeat its request as soon as it is told to.
    pub(crate) fn expect_offer(&mut self, replica: &Replica, now: Time, session: SessionId, ticket: Ticket) {
        if !replica.machine.should_expect_offer(session, ticket) {
            return;
        }
        let command = CommandRef::ExpectOffer { session, ticket };
        if self.submit(replica, command, Origin::Offer, Priority::Growth).is_err() {
            self.offers.unrecorded.start(session, ticket, now + RETRY_EVERY);
        }
    }

    /// Withdraws the offers whose time is over, and retries to put waiters on offer.
    pub(crate) fn tend_offers(&mut self, replica: &Replica, now: Time) {
        while self.has_share(replica, self.own.waits)
            && let Some(&(session, ticket)) = self.offers.deadlines.take_due(now, 1).first()
        {
            let Some(fence) = replica.machine.offer_of(session, ticket) else { continue };
            self.offers.withdrawing.push_back((session, ticket, fence.key().clone()));
            self.push(replica, CommandRef::WithdrawOffer { session, ticket }, Origin::Withdrawal);
            self.own.waits += 1;
        }
        for (session, ticket) in self.offers.unrecorded.take_due(now, RETRIES_PER_TURN) {
            self.expect_offer(replica, now, session, ticket);
        }
    }
}
