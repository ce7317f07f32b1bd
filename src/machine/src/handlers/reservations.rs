//! Reservations (`docs/use/reservations.md`). A reservation is a mark on a plain lock, and needs no session. While the
//! mark exists, only *steps* are granted: claims that name its ID. They wait ahead of all other claims.
//!
//! A step is an ordinary grant, so the end of a reservation takes nothing from a holder.

use alloc::boxed::Box;
use alloc::format;
use alloc::vec::Vec;

use palisade_types::access::{Need, Verb};
use palisade_types::caller::ANONYMOUS;
use palisade_types::reservation::{
    NewReservation, RESERVATIONS_MAX, ReservationChange, ReservationOrder, check_term, not_reserved,
};
use palisade_types::{
    AuditRow, Caller, Class, ClusterVersion, Epoch, Explain, Key, LimitKind, OperatorAct, Outcome, Refusal,
    Revision, SessionId, Ticket, TransitionKind,
};

use crate::containers::slab::{NONE, Slot};
use crate::handlers::changes::shortened;
use crate::machine::{Effect, Machine};
use crate::records::acts::Record;
use crate::records::claims::flag;
use crate::records::locks::{Lock, Role, mark};
use crate::records::past::{Tenure, When};
use crate::records::reservations::{EndedReservation, Reserved};
use crate::records::tally::Use;

/// What a grant gets that cannot become a reservation.
pub(crate) fn not_reservable() -> Refusal {
    Refusal::bad_request(
        "only an exclusive grant of a plain lock that is not reserved can become a reservation",
    )
}

/// What a caller gets for the reservation of another name.
pub(crate) fn not_yours(id: &str, caller: &Caller) -> Refusal {
    Refusal::not_allowed(
        format!("reservation {id} does not belong to {caller}")
            .hint("connect with the credentials that made the reservation"),
    )
}

impl Reserved {
    /// As with sessions, what was made anonymously belongs to everybody, and an agent can act for its delegates.
    fn belongs_to(&self, caller: &Caller) -> bool {
        self.name.as_str() == ANONYMOUS || caller.holds(&self.name) || caller.delegate(&self.name).is_some()
    }
}

impl Machine {
    fn named_reservation(&self, key: &str, id: &str) -> Option<&Reserved> {
        self.reservations.by_key.get(key).filter(|record| record.id.as_str() == id)
    }

    /// The reservation that a caller may use.
    pub(crate) fn own_reservation(&self, caller: &Caller, key: &str, id: &str) -> Result<&Reserved, Refusal> {
        let record = self.named_reservation(key, id).ok_or_else(|| not_reserved(id))?;
        if record.belongs_to(caller) { Ok(record) } else { Err(not_yours(id, caller)) }
    }

    /// Turns a grant into a reservation. A repetition is told by its ID, because the first has finished the ticket.
    pub(crate) fn make_reservation(
        &mut self,
        at: When,
        (session, holds): (SessionId, Ticket),
        NewReservation { key, id, by, reason, for_ms }: NewReservation,
        effects: &mut Vec<Effect>,
    ) -> Result<Revision, Refusal> {
        let owner = self.find_session(session).ok_or_else(|| self.gone(session))?;
        let caller = self.access.caller_of(owner).clone();
        self.must(&caller, Need::Key(Verb::Lock, &key))?;
        check_term(for_ms)?;
        if self.named_reservation(&key, &id).is_some() {
            return self.own_reservation(&caller, &key, &id).map(|record| record.revision);
        }
        let claim = self.held_claim(owner, holds)?;
        let (slot, flags) = (self.claims.records[claim].lock, self.claims.records[claim].flags);
        let lock = &self.locks.records[slot];
        if lock.key != key || flags & flag::SHARED != 0 || !self.can_be_reserved(lock) {
            return Err(not_reservable());
        }
        let (When { revision, clock_ms }, name, epoch) = (at, caller.name().clone(), lock.epoch);
        let ends = for_ms.map(|ms| clock_ms.saturating_add(ms));
        let record =
            Reserved { id, by, name, reason, session: session.opened, epoch, revision, clock_ms, ends };
        let too_many = self.reservations.by_key.len() >= RESERVATIONS_MAX;
        (too_many.then(|| LimitKind::Reservations.exceeded(RESERVATIONS_MAX as u64)))
            .or_else(|| self.over_quota(record.bytes()))
            .or_else(|| self.access.over_prefix(&key, Use::Kept, 1))
            .map_or(Ok(()), Err)?;
        self.mark_reserved(slot, record);
        self.audit_reservation("reserved", &caller, &key);
        self.release_held(at, claim, effects);
        // In the history, the grant lasts until the reservation ends.
        self.releases.clear();
        Ok(at.revision)
    }

    pub(crate) fn can_be_reserved(&self, lock: &Lock) -> bool {
        self.version >= ClusterVersion::FLEETS
            && (lock.role == Role::Lock && lock.class != Class::Election)
            && (!lock.has_reservation() && self.pool_of(&lock.key).is_none())
    }

    pub(crate) fn change_reservation(
        &mut self,
        at: When,
        caller: &Caller,
        ReservationOrder { key, id, change }: ReservationOrder,
        effects: &mut Vec<Effect>,
    ) -> Result<Revision, Refusal> {
        let may_lock = self.must(caller, Need::Key(Verb::Lock, &key));
        let own =
            may_lock.clone().and_then(|_| self.own_reservation(caller, &key, &id)).map(|it| it.revision);
        match change {
            ReservationChange::Confirm => return own,
            ReservationChange::Extend { for_ms } => {
                own.and(check_term(Some(for_ms)))?;
                let ends = Some(at.clock_ms.saturating_add(for_ms));
                let record = Reserved { ends, ..self.reservations.remove(&key) };
                self.reservations.insert(&key, record);
                self.audit_reservation("reservation-extended", caller, &key);
            }
            ReservationChange::End { .. } if own.is_ok() => {
                self.audit_reservation("unreserved", caller, &key);
                self.end_reservation(at, &key, TransitionKind::Released, effects);
            }
            ReservationChange::End { by } => {
                let may_operate = self.must(caller, Need::Key(Verb::Operate, &key));
                let Some(&Reserved { epoch, .. }) = self.named_reservation(&key, &id) else {
                    return may_operate.or(may_lock).map(|_| at.revision);
                };
                may_operate.map(drop).or(own.map(drop))?;
                self.audit_reservation("unreserved", caller, &key);
                self.end_reservation(at, &key, TransitionKind::Forced, effects);
                let (act, reason) =
                    (OperatorAct::ForceRelease { key, epoch }, shortened(&format!("unreserve {id}")));
                self.acts.push(Record { revision: at.revision, clock_ms: at.clock_ms, act, by, reason });
            }
        }
        Ok(at.revision)
    }

    fn audit_reservation(&mut self, what: &str, caller: &Caller, key: &Key) -> &mut AuditRow {
        let shown = self.reservation(key, self.stopwatch.now).expect("the key is reserved");
        let row = self.audit(what, caller);
        (row.key, row.epoch, row.detail) =
            (Some(key.clone()), Some(shown.epoch), shown.summary().as_str().into());
        row
    }

    /// Whether a key has a reservation that began as the grant with this epoch. A forced release of that grant ends it.
    pub(crate) fn is_reserved_at(&self, key: &Key, epoch: Epoch) -> bool {
        self.reservations.by_key.get(key).is_some_and(|record| record.epoch == epoch)
    }

    /// Ends one reservation whose time is over. The leader proposes sweeps for as long as there is one.
    pub(crate) fn expire_reservation(&mut self, at: When, effects: &mut Vec<Effect>) {
        if let Some(key) = self.expired_reservation(at.clock_ms).cloned() {
            self.audit_reservation("reservation-expired", &self.access.nobody(), &key).by = None;
            self.end_reservation(at, &key, TransitionKind::Released, effects);
            self.reservations.ended.as_mut().expect("it has just ended").details.is_overheld = true;
        }
    }

    /// Dismisses the steps that wait, whose clients ask again and are refused, and lets the other waiters in.
    pub(crate) fn end_reservation(
        &mut self,
        at: When,
        key: &Key,
        how: TransitionKind,
        effects: &mut Vec<Effect>,
    ) {
        let slot = self.locks.find_slot(key.as_bytes()).expect("a reservation keeps its key");
        let record @ Reserved { session, epoch, revision, clock_ms, .. } = self.unmark_reserved(slot);
        let (owner, details) = (self.reservation_owner(key, &record), Default::default());
        self.reservations.ended =
            Some(Box::new(EndedReservation { key: key.clone(), record, owner, at, how, details }));
        let tenure = Tenure { session, epoch, granted: When { revision, clock_ms }, ended: at, how };
        self.record_tenure(slot, tenure, true);
        while let next = self.locks.records[slot].queue.head
            && self.is_step(next)
        {
            self.leave_queue(next);
            let (session, ticket) = self.finish_waiter(next, Outcome::Refused);
            effects.push(Effect::Dismissed { session, ticket });
        }
        self.admit(at, slot, effects);
    }

    /// False if no log leads to such a record.
    pub(crate) fn mark_reserved(&mut self, slot: Slot, record: Reserved) -> bool {
        let lock = &mut self.locks.records[slot];
        lock.set(mark::RESERVATION, true);
        self.access.count(None, &lock.key, Use::Kept, 1);
        self.reservations.insert(&lock.key, record) && self.reservations.by_key.len() <= RESERVATIONS_MAX
    }

    pub(crate) fn unmark_reserved(&mut self, slot: Slot) -> Reserved {
        let lock = &mut self.locks.records[slot];
        lock.set(mark::RESERVATION, false);
        self.access.count(None, &lock.key, Use::Kept, -1);
        self.reservations.remove(&lock.key)
    }

    /// Whether there is such a claim, and it is a step.
    pub(crate) fn is_step(&self, claim: Slot) -> bool {
        claim != NONE && self.claims.records[claim].flags & flag::STEP != 0
    }

    /// Whether a reservation keeps the first waiter of a key, and so all of them, from their turn.
    #[inline]
    pub(crate) fn is_closed(&self, lock: &Lock) -> bool {
        lock.has_reservation() && !self.is_step(lock.queue.head)
    }

    /// The first waiter of a key that is not a step, and how many wait ahead of it.
    pub(crate) fn first_outsider(&self, lock: Slot) -> Option<(usize, Slot)> {
        let waiters = self.claims.iter(&self.locks.records[lock].queue).map(|(claim, _)| claim);
        waiters.enumerate().find(|(_, claim)| !self.is_step(*claim))
    }

    /// Whether steps wait only for a reservation, and ahead of all others.
    pub(crate) fn steps_fit(&self, lock: &Lock) -> bool {
        let steps = self.claims.iter(&lock.queue).map(|(claim, _)| self.is_step(claim));
        steps.is_sorted_by(|ahead, behind| ahead >= behind)
            && (lock.has_reservation() || !self.is_step(lock.queue.head))
    }
}
