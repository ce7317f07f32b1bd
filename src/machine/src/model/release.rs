//! Giving up a claim, as plainly as the rest of the model.

use super::*;
use crate::records::past::When;

impl Model {
    pub(super) fn release(
        &mut self,
        at: When,
        session: SessionId,
        ticket: Ticket,
        effects: &mut Vec<Effect>,
    ) {
        let finished = |outcome| Effect::Reply(Reply::Finished { session, ticket, outcome });
        let loser = self.sessions.iter_mut().find(|s| s.id == session && s.lost.contains(&ticket));
        if let Some(loser) = loser.filter(|_| self.version.0 >= 6) {
            loser.lost.retain(|lost| *lost != ticket);
            effects.push(finished(Outcome::Forced));
        } else if let Some((key, claim)) = self.held_by(session, ticket) {
            self.finish(session, ticket, Outcome::Released);
            effects.push(finished(Outcome::Released));
            self.free(at, &key, claim.epoch, TransitionKind::Released, effects);
        } else {
            self.withdraw(at, session, ticket, Outcome::Cancelled, effects);
        }
    }

    pub(super) fn cancel(
        &mut self,
        at: When,
        session: SessionId,
        ticket: Ticket,
        outcome: Outcome,
        effects: &mut Vec<Effect>,
    ) {
        match self.held_by(session, ticket) {
            Some((key, claim)) if self.locks[&key].is_offered() || claim.on_offer && claim.once.is_none() => {
                self.finish(session, ticket, outcome);
                effects.push(Effect::Reply(Reply::Finished { session, ticket, outcome }));
                self.free(at, &key, claim.epoch, TransitionKind::Released, effects);
            }
            Some((key, claim)) => {
                effects.push(Effect::Reply(Reply::Granted { session, ticket, fence: fence(&key, &claim) }))
            }
            None => self.withdraw(at, session, ticket, outcome, effects),
        }
    }

    /// The fence of a lock or a leadership that is offered to a claim, and not yet accepted.
    pub fn offer_of(&self, session: SessionId, ticket: Ticket) -> Option<Fence> {
        let offer = self.held_by(session, ticket).filter(|(_, it)| it.on_offer && it.once.is_none());
        offer.map(|(key, claim)| fence(&key, &claim))
    }

    pub(super) fn expect_offer(&mut self, session: SessionId, ticket: Ticket) {
        for lock in self.locks.values_mut() {
            for claim in lock.queue.iter_mut().filter(|it| (it.session, it.ticket) == (session, ticket)) {
                claim.on_offer |= lock.class == Class::Election || claim.on_death == OnDeath::Quarantine;
            }
        }
    }

    pub(super) fn accept_offer(&mut self, session: SessionId, ticket: Ticket) {
        for claim in self.locks.values_mut().flat_map(|lock| &mut lock.holders) {
            claim.on_offer &= claim.once.is_some() || (claim.session, claim.ticket) != (session, ticket);
        }
    }

    pub(super) fn withdraw_offer(
        &mut self,
        at: When,
        session: SessionId,
        ticket: Ticket,
        effects: &mut Vec<Effect>,
    ) {
        if let Some((key, claim)) =
            self.held_by(session, ticket).filter(|(_, it)| it.on_offer && it.once.is_none())
        {
            self.free(at, &key, claim.epoch, TransitionKind::Released, effects);
        }
    }

    /// Gives up a claim that does not hold its key.
    pub(super) fn withdraw(
        &mut self,
        at: When,
        session: SessionId,
        ticket: Ticket,
        outcome: Outcome,
        effects: &mut Vec<Effect>,
    ) {
        let reply = 'reply: {
            let Some(s) = self.live(session) else { break 'reply self.gone(session) };
            if ticket.0 == 0 || ticket.0 >= 1 << 60 {
                break 'reply bad_ticket();
            }
            if let Some((key, place)) = self.awaited_by(session, ticket) {
                self.locks.get_mut(&key).expect("found").queue.remove(place);
                self.sort_backlog();
                self.finish(session, ticket, outcome);
                effects.push(Effect::Reply(Reply::Finished { session, ticket, outcome }));
                return self.admit(at, &key, effects);
            }
            if let Some(outcome) = Model::outcome(s, ticket) {
                break 'reply Reply::Finished { session, ticket, outcome };
            }
            if self.ticket_weight(s, Some(ticket)) > 2 * self.most_keys as usize {
                break 'reply tickets_full(self.most_keys);
            }
            self.finish(session, ticket, Outcome::Cancelled);
            Reply::Finished { session, ticket, outcome: Outcome::Cancelled }
        };
        effects.push(Effect::Reply(reply));
    }
}
