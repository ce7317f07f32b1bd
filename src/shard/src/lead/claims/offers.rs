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

impl Lead {
    /// An `Await` has named this claim. Only such a waiter is known to repeat its request as soon as it is told to.
    pub(crate) fn expect_offer(&mut self, replica: &Replica, session: SessionId, ticket: Ticket) {
        let machine = &replica.machine;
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

    /// A session that has missed an offer keeps its later ones. Otherwise slow waiters could pass a key around forever.
    pub(crate) fn time_offer(&mut self, replica: &Replica, now: Time, session: SessionId, ticket: Ticket) {
        if replica.machine.has_offer(session, ticket) && !self.slow_waiters.contains(&session) {
            self.waits.start(session, ticket, now + ACCEPT_WITHIN);
        }
    }

    pub(crate) fn withdraw_offer(&mut self, replica: &Replica, session: SessionId, ticket: Ticket) {
        self.slow_waiters.insert(session);
        self.push(replica, CommandRef::WithdrawOffer { session, ticket }, Origin::Offer);
    }
}
