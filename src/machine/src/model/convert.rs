//! Downgrades and proclamations, as plainly as the rest of the model.

use super::*;
use crate::records::past::When;

impl Model {
    pub(super) fn downgrade(
        &mut self,
        at: When,
        session: SessionId,
        ticket: Ticket,
        holds: Ticket,
        effects: &mut Vec<Effect>,
    ) {
        if let Some((key, claim)) = self.held_by(session, ticket)
            && claim.was == Some(holds)
        {
            let fence = fence(&key, &claim);
            return effects.push(Effect::Reply(Reply::Granted { session, ticket, fence }));
        }
        if let Some(reply) = self.not_new(session, ticket) {
            return effects.push(Effect::Reply(reply));
        }
        let bad = Refusal::bad_request;
        let held = self.held_claim(session, holds).and_then(|(key, claim)| {
            if claim.mode == Mode::Shared {
                return Err(bad("cannot downgrade the lock, because it is already shared"));
            }
            if self.locks[&key].class == Class::Election {
                return Err(bad("cannot downgrade an election, because it can have only one leader"));
            }
            if claim.once.is_some() {
                return Err(bad("cannot downgrade a job, because it can have only one run at a time"));
            }
            if claim.pool.is_some() {
                return Err(bad("cannot downgrade a place in a pool, because it can have only one holder"));
            }
            Ok((key, claim))
        });
        let (key, claim) = match held {
            Ok(held) => held,
            Err(refusal) => {
                self.finish(session, ticket, Outcome::Refused);
                return effects.push(Effect::Reply(Reply::Refused(refusal)));
            }
        };
        if self
            .live(session)
            .is_some_and(|s| self.ticket_weight(s, Some(holds)) > 2 * self.most_keys as usize)
        {
            return effects.push(Effect::Reply(tickets_full(self.most_keys)));
        }
        self.finish(session, holds, Outcome::Downgraded);
        let lock = self.locks.get_mut(&key).expect("held");
        lock.holders.clear();
        let (granted, ended, how) = (claim.since, (at.revision, at.clock_ms), TransitionKind::Downgraded);
        keep(lock, Tenure { session, epoch: claim.epoch, granted, ended, how });
        self.tell_release(&key, &claim, how);
        let lock = self.locks.get_mut(&key).expect("held");
        lock.queue
            .insert(0, Claim { ticket, mode: Mode::Shared, was: Some(holds), on_offer: false, ..claim });
        let fence = self.grant(at, &key);
        effects.push(Effect::Reply(Reply::Granted { session, ticket, fence }));
        self.admit(at, &key, effects);
    }

    pub(super) fn proclaim(
        &mut self,
        session: SessionId,
        ticket: Ticket,
        leads: Ticket,
        value: Value,
    ) -> Reply {
        if let Some(reply) = self.not_new(session, ticket) {
            return reply;
        }
        let refusal = match self.held_claim(session, leads) {
            Err(refusal) => refusal,
            Ok((key, claim)) => {
                let more = value.len().saturating_sub(claim.proclaimed.map_or(0, |said| said.len())) as u64;
                let over =
                    self.over_quota(more).filter(|_| more > 0 && !self.is_reserved(value.len() as u64, more));
                let charge = (key.clone(), if value.len() > 512 { more } else { 0 }, Some(session));
                let over = over.or_else(|| self.too_many_bytes(&charge, &[]));
                let lock = self.locks.get_mut(&key).expect("held");
                if let Some(refusal) = over.filter(|_| lock.class == Class::Election) {
                    self.finish(session, ticket, Outcome::Refused);
                    return Reply::Refused(refusal);
                }
                if lock.class == Class::Election {
                    let leader = &mut lock.holders[0];
                    leader.proclaimed = Some(value.clone());
                    let (owner, epoch) = (leader.owner.clone(), Epoch(leader.epoch));
                    let what = Happened::Proclaimed { epoch, value };
                    self.tell(Some(&key), session, owner.as_ref(), what);
                    self.finish(session, ticket, Outcome::Done);
                    return Reply::Finished { session, ticket, outcome: Outcome::Done };
                }
                Refusal::ClassMismatch { has: lock.class }
            }
        };
        self.finish(session, ticket, Outcome::Refused);
        Reply::Refused(refusal)
    }

    pub(super) fn held_claim(&self, session: SessionId, ticket: Ticket) -> Result<(Key, Claim), Refusal> {
        if let Some(held) = self.held_by(session, ticket).filter(|(_, it)| !it.is_reserved) {
            return Ok(held);
        }
        if self.awaited_by(session, ticket).is_some() || self.held_by(session, ticket).is_some() {
            return Err(Refusal::bad_request("the request with this ticket is still waiting for the lock"));
        }
        match self.live(session).and_then(|s| Model::outcome(s, ticket)) {
            Some(outcome) => Err(Refusal::TicketFinished { ticket, outcome }),
            None => Err(Refusal::bad_request("the session holds no lock with this ticket")),
        }
    }
}
