//! Offers. The cluster cannot know whether a waiter is still alive when its turn comes. For a claim that is *on offer*,
//! the key is therefore only reserved. The waiter accepts by repeating its request, and that is the grant.
//!
//! ```text
//! Queued ── its turn ──► Offered ── accepted ──► Held
//!                           └── withdrawn, declined, or its session ends: no event, no history and no quarantine
//! ```
//!
//! Two kinds of offer are `Held` from the start, and only keep the fence back: the offer of a job, which `once.rs`
//! describes, and an offer that was made before [`ClusterVersion::OFFER_STATE`].

use alloc::vec::Vec;

use palisade_types::{ClusterVersion, Fence, Mutant, Reply, SessionId, Ticket, TransitionKind};

use crate::containers::slab::Slot;
use crate::handlers::wish::Wish;
use crate::machine::{Effect, Machine};
use crate::records::claims::{Claim, State, flag};
use crate::records::offers::Offer;
use crate::records::past::When;
use crate::timings::Phase;

impl Machine {
    fn find_claim(&self, session: SessionId, ticket: Ticket) -> Option<Slot> {
        self.sessions.records[self.find_session(session)?].open.find(ticket)
    }

    fn find_offer(&self, session: SessionId, ticket: Ticket) -> Option<Slot> {
        self.find_claim(session, ticket).filter(|claim| self.offer(*claim).is_some())
    }

    pub(crate) fn is_worth_an_offer(&self, claim: &Claim) -> bool {
        self.locks.records[claim.lock].class.gets_offer(claim.on_death())
    }

    #[inline]
    fn must_accept(&self, claim: &Claim) -> bool {
        claim.flags & flag::ON_OFFER != 0 && self.is_worth_an_offer(claim)
    }

    /// Whether the turn of a claim leads to [`State::Offered`].
    #[inline]
    pub(crate) fn defers_grant(&self, claim: &Claim) -> bool {
        self.must_accept(claim) && self.version >= ClusterVersion::OFFER_STATE
    }

    /// The offer of a lock or a leadership that a claim has not accepted.
    #[inline]
    pub(crate) fn offer(&self, claim: Slot) -> Option<Offer> {
        let record = &self.claims.records[claim];
        (self.must_accept(record) && record.state != State::Queued).then(|| Offer {
            claim,
            session: self.sessions.records[record.session].opened,
            epoch: self.tenure_of(claim).0,
            lock: record.lock,
            pool: self.pool_of(&self.locks.records[record.lock].key).map(|(pool, _)| pool),
        })
    }

    /// Whether [`crate::Command::ExpectOffer`] would change a claim.
    pub fn should_expect_offer(&self, session: SessionId, ticket: Ticket) -> bool {
        self.find_claim(session, ticket).map(|claim| &self.claims.records[claim]).is_some_and(|claim| {
            claim.state == State::Queued && claim.flags & flag::ON_OFFER == 0 && self.is_worth_an_offer(claim)
        })
    }

    /// Whether a claim has an offer of a lock or a leadership that it has not accepted.
    pub fn has_offer(&self, session: SessionId, ticket: Ticket) -> bool {
        self.find_offer(session, ticket).is_some()
    }

    /// The fence that is reserved for such a claim.
    pub fn offer_of(&self, session: SessionId, ticket: Ticket) -> Option<Fence> {
        self.find_offer(session, ticket).map(|claim| self.fence(claim))
    }

    /// All claims that [have an offer](Machine::has_offer).
    pub fn open_offers(&self) -> impl Iterator<Item = (SessionId, Ticket)> {
        let claims = self.offers.all().map(|claim| &self.claims.records[claim]);
        claims
            .filter(|claim| claim.state != State::Ending)
            .map(|claim| (self.id(self.sessions.records[claim.session].opened), claim.ticket))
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
        at: When,
        session: SessionId,
        ticket: Ticket,
        effects: &mut Vec<Effect>,
    ) {
        if let Some(claim) = self.find_offer(session, ticket) {
            self.end_hold(at, claim, TransitionKind::Released, effects);
        }
    }

    /// Withdraws the offers among these holders of places. Whoever drains a place or shrinks a pool sees no holder there,
    /// and relies on that.
    pub(crate) fn withdraw_places(&mut self, at: When, mut holders: Vec<Slot>, effects: &mut Vec<Effect>) {
        holders.retain(|claim| self.claims.records[*claim].state == State::Offered);
        holders.into_iter().for_each(|claim| self.end_hold(at, claim, TransitionKind::Released, effects));
    }

    /// What a waiter is told when its turn has come.
    pub(crate) fn announce_turn(&mut self, at: When, claim: Slot, fence: Fence) -> Effect {
        let Claim { session, ticket, flags, state, .. } = self.claims.records[claim];
        let session = self.id(self.sessions.records[session].opened);
        if flags & flag::ON_OFFER == 0 {
            self.start_run(at, claim);
            return Effect::Granted { session, ticket, fence };
        }
        if let Some(offer) = self.offer(claim) {
            self.offers.insert(&offer);
        }
        if state == State::Offered && self.mutants.has(Mutant::OfferIsAnnounced) {
            self.tell_granted(at, claim, (fence.epoch(), fence.barrier()));
        }
        Effect::Offered { session, ticket }
    }

    /// Answers the repeated request of a claim that has left its queue.
    pub(crate) fn accept(&mut self, at: When, claim: Slot, wish: &Wish<'_>, effects: &mut Vec<Effect>) {
        let Claim { session: owner, ticket, state, .. } = self.claims.records[claim];
        if state == State::Offered && !self.access.may_claim(owner, wish.spelled) {
            effects.push(Effect::Reply(self.no_claim(owner, ticket, &wish.key)));
            return self.end_hold(at, claim, TransitionKind::Released, effects);
        }
        if self.unlist_offer(claim) {
            self.claims.records[claim].flags &= !flag::ON_OFFER;
        }
        if state == State::Offered {
            self.renew_epoch(claim);
            self.begin_hold(at, claim, self.tenure_of(claim));
        }
        self.start_run(at, claim);
        let session = self.id(self.sessions.records[owner].opened);
        effects.push(Effect::Reply(Reply::Granted { session, ticket, fence: self.fence(claim) }));
    }

    /// Shared offers are accepted in any order, but the epochs of a key's grants must rise.
    fn renew_epoch(&mut self, claim: Slot) {
        let record = &self.claims.records[claim];
        let (slot, epoch) = (record.lock, self.tenure_of(claim).0);
        let lock = &mut self.locks.records[slot];
        if epoch < lock.epoch {
            lock.holder = self.holders.leave(lock.holder_group(), record.shared_hold());
            self.reserve(slot, claim);
        }
    }

    /// Takes a claim out of the index of offers. Returns whether it had an offer.
    #[inline]
    pub(crate) fn unlist_offer(&mut self, claim: Slot) -> bool {
        self.offer(claim).inspect(|offer| self.offers.remove(offer)).is_some()
    }

    /// Removes a claim whose key was only reserved, and lets in whoever is next.
    #[cold]
    pub(crate) fn drop_offer(&mut self, at: When, claim: Slot, effects: &mut Vec<Effect>) {
        let ended = self.remove_claim(claim);
        self.stopwatch.stop(Phase::UngrantedWait, &ended, &self.locks.records[ended.lock], &self.calendar);
        self.leave_session(&ended);
        self.leave_holders(&ended);
        if ended.flags & flag::PLACE != 0 {
            return self.leave_place(at, ended.lock, None, effects);
        }
        self.admit(at, ended.lock, effects);
    }

    /// Whether a claim has left its queue without a grant only if its turn was an offer.
    pub(crate) fn offer_fits(&self, claim: &Claim) -> bool {
        let can_be_offered = || self.defers_grant(claim) && !self.locks.records[claim.lock].is_job();
        match claim.flags & flag::LAPSED {
            0 => claim.state != State::Offered || can_be_offered(),
            _ => claim.state == State::Ending && can_be_offered(),
        }
    }
}
