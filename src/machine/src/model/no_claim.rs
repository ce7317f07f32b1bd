//! Acquires that change nothing but their ticket, as plainly as the rest of the model.

use super::*;
use crate::records::past::When;

impl Model {
    /// The answer to an acquire whose ticket alone decides it.
    pub(super) fn old_or_bad_ticket(
        &self,
        at: When,
        s: &Session,
        key: &Key,
        class: Class,
        claim: &Claim,
    ) -> Option<Reply> {
        let (session, ticket) = (claim.session, claim.ticket);
        if ticket.0 == 0 || ticket.0 >= 1 << 60 {
            return Some(bad_ticket());
        }
        let same = |known: &Key, c: &Claim| {
            self.pool_of(known).as_ref().unwrap_or(known) == key
                && (c.pool.is_some(), c.step.is_some()) == (claim.pool.is_some(), claim.step.is_some())
                && self.locks[known].class == class
                && (c.mode, c.wait, c.on_death, c.was) == (claim.mode, claim.wait, claim.on_death, None)
                && (&c.resource, &c.value, &c.once) == (&claim.resource, &claim.value, &claim.once)
        };
        let mismatch = Some(Reply::Refused(Refusal::TicketMismatch { ticket }));
        if let Some((known, held)) = self.held_by(session, ticket) {
            return if same(&known, &held) {
                Some(Reply::Granted { session, ticket, fence: fence(&known, &held) })
            } else {
                mismatch
            };
        }
        if let Some((known, place)) = self.awaited_by(session, ticket) {
            let lock = &self.locks[&known];
            if !same(&known, &lock.queue[place]) {
                return mismatch;
            }
            let holder = Box::new(self.in_the_way(&known, claim.step.is_some(), at.clock_ms));
            return Some(Reply::Queued { session, ticket, place: place as u32, holder });
        }
        if let Some(reply) = self.repeated(s, ticket) {
            return Some(reply);
        }
        if self.ticket_weight(s, None) + 1 > 2 * self.most_keys as usize {
            return Some(tickets_full(self.most_keys));
        }
        None
    }

    /// The answer to an acquire that gets neither the key nor a place in its queue.
    pub(super) fn no_claim(
        &self,
        at: When,
        s: &Session,
        key: &Key,
        class: Class,
        claim: &Claim,
    ) -> Option<Reply> {
        let (session, ticket) = (claim.session, claim.ticket);
        if class == Class::Fenced && claim.resource.is_none() && claim.once.is_none() {
            let reason = "a fenced lock must name its resource";
            return Some(Reply::Refused(Refusal::bad_request(reason)));
        }
        let lock = self.locks.get(key);
        if let Some(lock) = lock {
            if !lock.runs.is_empty() && claim.once.is_none() {
                return Some(Reply::Refused(crate::handlers::once::key_is_a_job()));
            }
            if lock.class != class {
                return Some(Reply::Refused(Refusal::ClassMismatch { has: lock.class }));
            }
            if !claim.wait && !self.may_enter(key, claim) {
                let holder = Box::new(self.in_the_way(key, claim.step.is_some(), at.clock_ms));
                let waiting = lock.queue.len() as u32;
                return Some(Reply::Denied { session, ticket, waiting, holder });
            }
        }
        if let Some(refusal) = self.full(s.id) {
            return Some(Reply::Refused(refusal));
        }
        let all: usize = self.locks.values().map(|l| l.queue.len() + l.holders.len()).sum();
        if all >= self.limits.claims as usize {
            let what = "the number of keys held or awaited".to_string();
            return Some(Reply::Refused(Refusal::QuotaExceeded { what, limit: self.limits.claims.into() }));
        }
        let queue_max = self.limits.waiters_per_key;
        if lock.is_some_and(|l| !self.may_enter(key, claim) && l.queue.len() >= queue_max as usize) {
            let what = "the queue of this key".to_string();
            return Some(Reply::Refused(Refusal::QuotaExceeded { what, limit: queue_max.into() }));
        }
        let said = claim.value.as_ref().map_or(0, |value| value.len() as u64);
        let more = match lock {
            None => 448 + key.len() as u64 + 96 + 2 * len(&claim.resource) + said,
            Some(_) if self.is_reserved(said, said) => 0,
            Some(_) => said,
        };
        let over = if more > 0 { self.over_quota(more) } else { None };
        over.or_else(|| self.too_many_for(key, claim)).map(Reply::Refused)
    }
}
