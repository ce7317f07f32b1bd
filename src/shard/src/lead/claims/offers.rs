//! The leader's part of offers of locks and leaderships: which waiters get one, and for how long.

use core::time::Duration;

use palisade_machine::CommandRef;
use palisade_types::{ClusterVersion, SessionId, Ticket, Time};

use crate::lead::Lead;
use crate::lead::intake::priority::Priority;
use crate::lead::proposals::pending::Origin;
use crate::replica::Replica;

/// A live waiter accepts within a round trip.
const ACCEPT_WITHIN: Duration = Duration::from_secs(1);
/// The missed offers that are remembered for one session.
const MISSED_MAX: usize = 1_000;

impl Lead {
    /// An `Await` has named this claim. Only such a waiter is known to repeat its request as soon as it is told to.
    pub(crate) fn expect_offer(&mut self, replica: &Replica, now: Time, session: SessionId, ticket: Ticket) {
        let machine = &replica.machine;
        // An earlier leader may have made the offer behind which this claim waits.
        if let Some((holder, holds)) = machine.holder_ahead_of(session, ticket) {
            self.time_offer(replica, now, holder, holds);
        }
        if machine.version() >= ClusterVersion::OFFERS && machine.should_expect_offer(session, ticket) {
            // Without room in the log, the claim is granted directly.
            let _ = self.submit(
                replica,
                CommandRef::ExpectOffer { session, ticket },
                Origin::Offer,
                Priority::Growth,
            );
        }
    }

    /// A claim that has missed an offer keeps its next one. Otherwise slow waiters could pass a key around forever.
    pub(crate) fn time_offer(&mut self, replica: &Replica, now: Time, session: SessionId, ticket: Ticket) {
        let is_slow = self.slow_waiters.get(&session).is_some_and(|tickets| tickets.contains(&ticket));
        if replica.machine.has_offer(session, ticket) && !is_slow {
            self.waits.start(session, ticket, now + ACCEPT_WITHIN);
        }
    }

    pub(crate) fn withdraw_offer(&mut self, replica: &Replica, session: SessionId, ticket: Ticket) {
        let tickets = self.slow_waiters.entry(session).or_default();
        tickets.insert(ticket);
        if tickets.len() > MISSED_MAX {
            tickets.pop_first();
        }
        self.push(replica, CommandRef::WithdrawOffer { session, ticket }, Origin::Offer);
    }
}
