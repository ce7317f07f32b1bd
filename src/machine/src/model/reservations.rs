//! Reservations, as plainly as the rest of the model.

use alloc::format;

use palisade_types::access::Verb;
use palisade_types::reservation::{
    NewReservation, Reservation, ReservationChange, ReservationOrder, check_term, not_reserved,
};

use super::notes_and_jobs::quota;
use super::*;
use crate::handlers::changes::shortened;
use crate::handlers::reservations::{not_reservable, not_yours};
use crate::records::past::When;

fn cost(it: &Reservation) -> u64 {
    384 + (it.id.len() + it.by.len() + it.name.len() + it.reason.len()) as u64
}

impl Lock {
    pub(super) fn reservation_cost(&self) -> u64 {
        self.reservation.as_ref().map_or(0, |(_, it)| cost(it))
    }
}

impl Model {
    /// See `Machine::reservation`.
    pub fn reservation(&self, key: &Key, clock_ms: u64) -> Option<Reservation> {
        let (_, it) = self.locks.get(key)?.reservation.clone()?;
        let ends_in_ms = it.ends_in_ms.map(|ends| ends.saturating_sub(clock_ms));
        Some(Reservation { ago_ms: clock_ms.saturating_sub(it.ago_ms), ends_in_ms, ..it })
    }

    /// All reservations, in the order of their keys.
    pub fn reservations(&self, clock_ms: u64) -> Vec<Reservation> {
        self.locks.keys().filter_map(|key| self.reservation(key, clock_ms)).collect()
    }

    pub(super) fn own_reservation(&self, caller: &Caller, key: &Key, id: &Name) -> Result<Revision, Refusal> {
        let it = self.reservation(key, 0).filter(|it| it.id == *id).ok_or_else(|| not_reserved(id))?;
        let is_agent = !caller.is_anonymous()
            && caller.names().iter().any(|name| it.name.starts_with(&format!("{name}/")));
        let is_own = it.name.as_str() == "anonymous" || caller.names().contains(&it.name) || is_agent;
        if is_own { Ok(it.revision) } else { Err(not_yours(id, caller)) }
    }

    pub(super) fn make_reservation(
        &mut self,
        at: When,
        (session, holds): (SessionId, Ticket),
        NewReservation { key, id, by, reason, for_ms }: NewReservation,
        effects: &mut Vec<Effect>,
    ) -> Reply {
        if self.live(session).is_none() {
            return self.gone(session);
        }
        let caller = self.caller_of(session).clone();
        if let Some(refusal) = self.may_not_lock(session, &key).or(check_term(for_ms).err()) {
            return Reply::Refused(refusal);
        }
        if self.reservation(&key, 0).is_some_and(|it| it.id == id) {
            return done(self.own_reservation(&caller, &key, &id));
        }
        let (held, claim) = match self.held_claim(session, holds) {
            Ok(found) => found,
            Err(refusal) => return Reply::Refused(refusal),
        };
        let lock = &self.locks[&held];
        let is_plain = lock.class != Class::Election && lock.runs.is_empty() && claim.pool.is_none();
        if self.version.0 < 12
            || held != key
            || claim.mode == Mode::Shared
            || !is_plain
            || lock.reservation.is_some()
        {
            return Reply::Refused(not_reservable());
        }
        let (name, epoch, ends_in_ms) =
            (caller.name().clone(), Epoch(claim.epoch), for_ms.map(|ms| at.clock_ms + ms));
        let it = Reservation {
            key,
            id,
            by,
            name,
            reason,
            epoch,
            revision: at.revision,
            ago_ms: at.clock_ms,
            ends_in_ms,
        };
        let too_many =
            (self.reservations(0).len() == 100_000).then(|| quota("the number of reservations", 100_000));
        if let Some(refusal) = too_many.or(self.over_quota(cost(&it))).or(self.too_many_kept(&held, &[])) {
            return Reply::Refused(refusal);
        }
        self.locks.get_mut(&held).expect("held").reservation = Some((session, it));
        self.finish(session, holds, Outcome::Released);
        self.free(at, &held, claim.epoch, TransitionKind::Released, effects);
        done(Ok(at.revision))
    }

    pub(super) fn change_reservation(
        &mut self,
        at: When,
        caller: &Caller,
        ReservationOrder { key, id, change }: ReservationOrder,
        effects: &mut Vec<Effect>,
    ) -> Reply {
        let [no_lock, no_operate] =
            [Verb::Lock, Verb::Operate].map(|verb| self.lacks(caller, Need::Key(verb, &key)));
        let own = no_lock.clone().map_or_else(|| self.own_reservation(caller, &key, &id), Err);
        let found = self.reservation(&key, 0).filter(|it| it.id == id);
        match (change, own, found) {
            (ReservationChange::Confirm, own, _) | (ReservationChange::Extend { .. }, own @ Err(_), _) => {
                return done(own);
            }
            (ReservationChange::Extend { for_ms }, ..) => {
                if let Err(refusal) = check_term(Some(for_ms)) {
                    return Reply::Refused(refusal);
                }
                let lock = self.locks.get_mut(&key).expect("reserved");
                lock.reservation.as_mut().expect("reserved").1.ends_in_ms = Some(at.clock_ms + for_ms);
            }
            (_, Ok(_), _) => self.end_reservation(at, &key, TransitionKind::Released, effects),
            (_, _, None) if no_lock.is_none() => {}
            (_, Err(refusal), _) if no_operate.is_some() => return Reply::Refused(refusal),
            (_, _, None) => {}
            (ReservationChange::End { by }, _, Some(it)) => {
                self.end_reservation(at, &key, TransitionKind::Forced, effects);
                let (act, reason) = (
                    OperatorAct::ForceRelease { key, epoch: it.epoch },
                    shortened(&format!("unreserve {id}")),
                );
                self.operators.push(OperatorRow {
                    revision: at.revision,
                    act,
                    by,
                    reason,
                    ago_ms: at.clock_ms,
                });
            }
        }
        done(Ok(at.revision))
    }

    /// Ends the reservation that is due first.
    pub(super) fn expire_reservation(&mut self, at: When, effects: &mut Vec<Effect>) {
        let due = self
            .reservations(0)
            .into_iter()
            .filter(|it| it.ends_in_ms.is_some_and(|ends| ends <= at.clock_ms));
        if let Some(it) = due.min_by_key(|it| (it.ends_in_ms, it.revision)) {
            self.end_reservation(at, &it.key, TransitionKind::Released, effects);
        }
    }

    pub(super) fn end_reservation(
        &mut self,
        at: When,
        key: &Key,
        how: TransitionKind,
        effects: &mut Vec<Effect>,
    ) {
        let lock = self.locks.get_mut(key).expect("reserved");
        let (session, it) = lock.reservation.take().expect("reserved");
        let (granted, ended) = ((it.revision, it.ago_ms), (at.revision, at.clock_ms));
        keep(lock, Tenure { session, epoch: it.epoch.0, granted, ended, how });
        lock.rank = lock.rank.max(1);
        for Claim { session, ticket, .. } in
            lock.queue.extract_if(.., |it| it.step.is_some()).collect::<Vec<_>>()
        {
            self.finish(session, ticket, Outcome::Refused);
            effects.push(Effect::Dismissed { session, ticket });
        }
        self.sort_backlog();
        self.admit(at, key, effects);
    }
}

fn done(result: Result<Revision, Refusal>) -> Reply {
    result.map_or_else(Reply::Refused, |action| Reply::OperatorDone { action })
}
