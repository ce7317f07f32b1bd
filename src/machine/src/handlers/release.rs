//! Release and cancel: giving a claim up, and handing the key to the next in line.

use alloc::vec::Vec;

use palisade_types::{Outcome, Reply, SessionId, Ticket, TransitionKind};

use crate::containers::slab::Slot;
use crate::handlers::acquire::{bad_ticket, tickets_full};
use crate::handlers::repeats::Purpose;
use crate::machine::{Effect, Machine};
use crate::records::claims::{Claim, State};
use crate::records::past::When;

impl Machine {
    /// Gives a claim up, whether it holds or waits. Repeating it repeats how the ticket was finished.
    #[inline]
    pub(crate) fn release(
        &mut self,
        at: When,
        session: SessionId,
        ticket: Ticket,
        effects: &mut Vec<Effect>,
    ) {
        let open = match self.open_claim(session, ticket) {
            Ok(open) => open,
            Err(Reply::Finished { .. }) if self.release_lost(session.opened, ticket) => {
                return effects.push(Effect::Reply(Reply::Finished {
                    session,
                    ticket,
                    outcome: Outcome::Forced,
                }));
            }
            Err(reply) => return effects.push(Effect::Reply(reply)),
        };
        let (owner, claim) = open;
        if self.claims.records[claim].state == State::Queued {
            return self.withdraw(at, claim, Outcome::Cancelled, effects);
        }
        self.sessions.records[owner].tickets.finish(ticket, Outcome::Released);
        let outcome = Outcome::Released;
        effects.push(Effect::Reply(Reply::Finished { session, ticket, outcome }));
        self.end_hold(at, claim, TransitionKind::Released, effects);
    }

    /// The same after the maximum hold time.
    #[cold]
    pub(crate) fn release_overheld(
        &mut self,
        at: When,
        session: SessionId,
        ticket: Ticket,
        effects: &mut Vec<Effect>,
    ) {
        self.release(at, session, ticket, effects);
        if let Some(release) = self.releases.first_mut() {
            release.details.get_or_insert_default().is_overheld = true;
        }
    }

    /// Releases a claim that holds its key, as part of a command that has its answer already.
    pub(crate) fn release_held(&mut self, at: When, claim: Slot, effects: &mut Vec<Effect>) {
        let Claim { session, ticket, .. } = self.claims.records[claim];
        self.sessions.records[session].tickets.finish(ticket, Outcome::Released);
        self.end_hold(at, claim, TransitionKind::Released, effects);
    }

    /// Gives a claim up unless it holds: if the grant came first, the answer is the grant. An offer is turned down.
    pub(crate) fn cancel(
        &mut self,
        at: When,
        session: SessionId,
        ticket: Ticket,
        timeout: bool,
        effects: &mut Vec<Effect>,
    ) {
        let (owner, claim) = match self.open_claim(session, ticket) {
            Ok(open) => open,
            Err(reply) => return effects.push(Effect::Reply(reply)),
        };
        let outcome = if timeout { Outcome::TimedOut } else { Outcome::Cancelled };
        if self.claims.records[claim].state == State::Queued {
            self.withdraw(at, claim, outcome, effects);
        } else if self.is_offered(claim) || self.has_offer(session, ticket) {
            self.sessions.records[owner].tickets.finish(ticket, outcome);
            effects.push(Effect::Reply(Reply::Finished { session, ticket, outcome }));
            self.end_hold(at, claim, TransitionKind::Released, effects);
        } else {
            effects.push(Effect::Reply(Reply::Granted { session, ticket, fence: self.fence(claim) }));
        }
    }

    /// The open claim of a ticket, or the answer to whoever gives up a ticket that is not open. One
    /// that was never seen is finished now, so that an acquire still under way is refused when it
    /// arrives, rather than granted to nobody.
    fn open_claim(&mut self, session: SessionId, ticket: Ticket) -> Result<(Slot, Slot), Reply> {
        let Some(owner) = self.find_session(session) else { return Err(self.not_live(session)) };
        if ticket.0 == 0 || ticket > crate::TICKET_MAX {
            return Err(bad_ticket());
        }
        let tickets_max = self.ticket_ranges_max();
        let record = &mut self.sessions.records[owner];
        if let Some(claim) = record.open.find(ticket) {
            return Ok((owner, claim));
        }
        if record.tickets.is_finished(ticket) {
            let outcome = record.tickets.outcome(ticket);
            return Err(Reply::Finished { session, ticket, outcome });
        }
        if record.tickets.count_with(ticket) + record.open.len() > tickets_max {
            return Err(tickets_full(tickets_max));
        }
        record.tickets.finish(ticket, Outcome::Cancelled);
        Err(Reply::Finished { session, ticket, outcome: Outcome::Cancelled })
    }

    /// Takes a waiting claim of a live session out of its queue. Those behind it may have waited for it
    /// only.
    fn withdraw(&mut self, at: When, claim: Slot, outcome: Outcome, effects: &mut Vec<Effect>) {
        let lock = self.claims.records[claim].lock;
        self.leave_queue(claim);
        let (session, ticket) = self.finish_waiter(claim, outcome);
        effects.push(Effect::Reply(Reply::Finished { session, ticket, outcome }));
        self.admit(at, lock, effects);
    }

    /// Ends a claim that has left its queue. Returns whose it was.
    pub(crate) fn finish_waiter(&mut self, claim: Slot, outcome: Outcome) -> (SessionId, Ticket) {
        self.finish_waiter_of(claim, outcome, Purpose::Claim)
    }

    /// The same for an outcome that may be done.
    pub(crate) fn finish_waiter_of(
        &mut self,
        claim: Slot,
        outcome: Outcome,
        purpose: Purpose<'_>,
    ) -> (SessionId, Ticket) {
        let Claim { session, ticket, .. } = self.remove_claim(claim);
        self.finish_ticket(session, ticket, outcome, purpose);
        let record = &mut self.sessions.records[session];
        record.open.remove(ticket);
        (SessionId { shard: self.shard, opened: record.opened }, ticket)
    }

    /// Takes a claim out of its key's queue. What the dead hold of a key that nobody waits for any more
    /// goes behind what somebody waits for.
    pub(crate) fn leave_queue(&mut self, claim: Slot) {
        let lock = self.claims.records[claim].lock;
        let queue = &mut self.locks.records[lock].queue;
        self.claims.dequeue(queue, claim);
        if queue.len == 0 {
            self.sort_backlog(lock);
        }
    }
}
