//! Offers. The cluster cannot know whether a waiter is still alive when its turn comes. A claim that is *on offer*
//! therefore gets the key, but not the fence. The waiter accepts by repeating its request.
//!
//! Until then no work has begun: a job has used no attempt, the session's death causes no quarantine, and the offer of a
//! lock or a leadership can be withdrawn, so that the next waiter need not wait for a TTL.

use alloc::vec::Vec;

use palisade_types::{Class, Fence, SessionId, Ticket, TransitionKind};

use crate::containers::slab::{NONE, Slot};
use crate::machine::{Applied, Effect, Machine};
use crate::records::claims::{Claim, State, flag};

impl Machine {
    fn find_claim(&self, session: SessionId, ticket: Ticket) -> Option<Slot> {
        self.sessions.records[self.find_session(session)?].open.find(ticket)
    }

    /// Other locks are granted directly, because an offer costs one more commit.
    pub(crate) fn is_worth_an_offer(&self, claim: &Claim) -> bool {
        claim.flags & flag::QUARANTINE != 0 || self.locks.records[claim.lock].class == Class::Election
    }

    /// Whether [`crate::Command::ExpectOffer`] would change a claim.
    pub fn should_expect_offer(&self, session: SessionId, ticket: Ticket) -> bool {
        self.find_claim(session, ticket).map(|claim| &self.claims.records[claim]).is_some_and(|claim| {
            claim.state == State::Queued && claim.flags & flag::ON_OFFER == 0 && self.is_worth_an_offer(claim)
        })
    }

    /// Whether a claim has an offer of a lock or a leadership that it has not accepted.
    pub fn has_offer(&self, session: SessionId, ticket: Ticket) -> bool {
        self.find_claim(session, ticket).map(|claim| &self.claims.records[claim]).is_some_and(|claim| {
            claim.state == State::Held && claim.flags & flag::ON_OFFER != 0 && self.is_worth_an_offer(claim)
        })
    }

    /// The fence that a claim would get by accepting its offer.
    pub fn offer_of(&self, session: SessionId, ticket: Ticket) -> Option<Fence> {
        self.find_claim(session, ticket)
            .filter(|_| self.has_offer(session, ticket))
            .map(|claim| self.fence(claim))
    }

    /// The oldest holder of the key for which a claim waits.
    pub fn holder_ahead_of(&self, session: SessionId, ticket: Ticket) -> Option<(SessionId, Ticket)> {
        let lock = &self.locks.records[self.claims.records[self.find_claim(session, ticket)?].lock];
        let holder = &self.claims.records[Some(lock.holder).filter(|holder| *holder != NONE)?];
        Some((self.id(self.sessions.records[holder.session].opened), holder.ticket))
    }

    pub(crate) fn expect_offer(&mut self, session: SessionId, ticket: Ticket) {
        if let Some(claim) =
            self.find_claim(session, ticket).filter(|_| self.should_expect_offer(session, ticket))
        {
            self.claims.records[claim].flags |= flag::ON_OFFER;
        }
    }

    /// The ticket is not finished, so the request of a waiter that was only slow joins the queue again.
    pub(crate) fn pass_over(
        &mut self,
        at: Applied,
        session: SessionId,
        ticket: Ticket,
        effects: &mut Vec<Effect>,
    ) {
        if let Some(claim) = self.find_claim(session, ticket).filter(|_| self.has_offer(session, ticket)) {
            self.end_hold(at, claim, TransitionKind::Released, effects);
        }
    }

    /// What a waiter is told when it has got its key.
    pub(crate) fn announce_turn(&mut self, at: Applied, claim: Slot, fence: Fence) -> Effect {
        let Claim { session, ticket, flags, .. } = self.claims.records[claim];
        let session = self.id(self.sessions.records[session].opened);
        if flags & flag::ON_OFFER != 0 {
            return Effect::Offered { session, ticket };
        }
        self.start_run(at, claim);
        Effect::Granted { session, ticket, fence }
    }

    /// A claim that has its key is told the fence.
    pub(crate) fn accept(&mut self, at: Applied, claim: Slot) {
        if self.is_worth_an_offer(&self.claims.records[claim]) {
            self.claims.records[claim].flags &= !flag::ON_OFFER;
        }
        self.start_run(at, claim);
    }
}
