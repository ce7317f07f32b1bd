//! Drained places and paused jobs (`docs/use/locks.md`, `docs/use/once.md`). Neither takes anything from a holder that is at work.

use alloc::format;
use alloc::vec::Vec;

use palisade_types::access::{Need, Verb};
use palisade_types::limits::DRAINED_PLACES_MAX;
use palisade_types::pool::place_key;
use palisade_types::{
    Caller, Explain, Key, LimitKind, Outcome, Refusal, Revision, ServiceOrder, TransitionKind,
};

use crate::containers::slab::{NONE, Slot};
use crate::machine::{Effect, Machine};
use crate::records::claims::{Claim, State};
use crate::records::locks::{Lock, Role};
use crate::records::past::When;
use crate::records::service::{Mark, ServiceAct, Target};

pub(crate) fn no_target(place: Option<u16>) -> Refusal {
    let reason = match place {
        Some(_) => "the key is not a pool".hint("list the pools with `palisade pool list`"),
        None => "the key is not a job".hint("list the jobs with `palisade jobs`"),
    };
    Refusal::bad_request(reason)
}

pub(crate) fn no_such_place(place: u16, size: u16) -> Refusal {
    Refusal::bad_request(format!("the pool has no place {place}: its last place is {}", size - 1))
}

impl Machine {
    /// Carries an order out. If its place or job is already as it says, nothing happens.
    pub(crate) fn set_service(
        &mut self,
        at: When,
        caller: &Caller,
        order: ServiceOrder,
        effects: &mut Vec<Effect>,
    ) -> Result<Revision, Refusal> {
        let ServiceOrder { key, place, in_service, as_of, by, reason } = order;
        self.must(caller, Need::Key(Verb::Operate, &key))?;
        let target = (key, place);
        let lock = self.record_of_target(&target).ok_or_else(|| no_target(place))?;
        let marked = self.service.marks.get(&target).map(|mark| mark.revision);
        if let (Some(place), None) = (place, marked)
            && let size = self.pools.sizes[&target.0].now.get()
            && place >= size
        {
            return Err(no_such_place(place, size));
        }
        let detail = format!("by {by}: {reason}");
        let order = Mark { revision: at.revision, clock_ms: at.clock_ms, by, reason };
        match (marked, in_service) {
            (Some(revision), false) => return Ok(revision),
            (None, true) => return Ok(at.revision),
            _ if marked.unwrap_or(self.service.returned) > as_of => return Err(ServiceOrder::overtaken()),
            (Some(_), true) => self.unmark(lock, &target),
            (None, false) if place.is_some() && self.service.places == DRAINED_PLACES_MAX => {
                return Err(LimitKind::DrainedPlaces.exceeded(DRAINED_PLACES_MAX as u64));
            }
            (None, false) => {
                self.mark(lock, place, order.clone());
            }
        }
        self.record_service_act(ServiceAct { target: target.clone(), in_service, order });
        let what = match (place, in_service) {
            (Some(_), false) => "place-drained",
            (Some(_), true) => "place-undrained",
            (None, false) => "job-paused",
            (None, true) => "job-resumed",
        };
        let row = self.audit(what, caller);
        let of_place = place.map(|place| place_key(&target.0, place).expect("a pool's key leaves room"));
        (row.key, row.detail) = (of_place.or(Some(target.0)), detail);
        match (place, in_service) {
            (Some(_), true) => self.admit_to_pool(at, lock, effects),
            (None, false) => self.dismiss_unstarted(at, lock, effects),
            (None, true) => {
                self.expectations.change(&self.locks.records[lock].key, |it| it.since_ms = at.clock_ms);
            }
            (Some(place), false) => {
                self.withdraw_places(at, Vec::from_iter(self.pools.holder(lock, place)), effects)
            }
        }
        Ok(at.revision)
    }

    /// The record of the pool or of the job, if the key is what the target takes it for.
    pub(crate) fn record_of_target(&self, (key, place): &Target) -> Option<Slot> {
        let role = if place.is_some() { Role::Pool } else { Role::Job };
        self.locks.find_slot(key.as_bytes()).filter(|lock| self.locks.records[*lock].role == role)
    }

    /// Takes something out of service that is in service. False if no log leads to such marks.
    pub(crate) fn mark(&mut self, lock: Slot, place: Option<u16>, mark: Mark) -> bool {
        let (key, service) = (&self.locks.records[lock].key, &mut self.service);
        match place {
            Some(place) => self.pools.drain(lock, place),
            None => self.jobs.set_paused(key, true),
        }
        service.places += usize::from(place.is_some());
        service.bytes += mark.bytes();
        let is_new = service.by_age.insert(mark.revision, mark.clock_ms).is_none();
        service.marks.insert((key.clone(), place), mark);
        is_new && service.places <= DRAINED_PLACES_MAX
    }

    fn unmark(&mut self, lock: Slot, target: &Target) {
        let service = &mut self.service;
        let mark = service.marks.remove(target).expect("it is out of service");
        match target.1 {
            Some(place) => self.pools.undrain(lock, place, &mut self.garbage),
            None => self.jobs.set_paused(&target.0, false),
        }
        service.places -= usize::from(target.1.is_some());
        service.bytes -= mark.bytes();
        service.by_age.remove(&mark.revision);
        service.returned = self.applied;
    }

    /// Removes the marks of a pool or a job that is being forgotten.
    pub(crate) fn unmark_all(&mut self, lock: Slot, key: &Key) {
        let targets: Vec<Target> = self.service.of_key(key).map(|(target, _)| target.clone()).collect();
        targets.iter().for_each(|target| self.unmark(lock, target));
    }

    /// Ends the claims to a job that wait, or have an offer. Their clients ask again, and are told of the pause.
    fn dismiss_unstarted(&mut self, at: When, job: Slot, effects: &mut Vec<Effect>) {
        while let next = self.locks.records[job].queue.head
            && next != NONE
        {
            self.leave_queue(next);
            let (session, ticket) = self.finish_waiter(next, Outcome::Refused);
            effects.push(Effect::Dismissed { session, ticket });
        }
        if let Some(offer) = self.open_offer(&self.locks.records[job]) {
            let Claim { session, ticket, .. } = self.claims.records[offer];
            self.sessions.records[session].tickets.finish(ticket, Outcome::Refused);
            let session = self.id(self.sessions.records[session].opened);
            effects.push(Effect::Dismissed { session, ticket });
            self.end_hold(at, offer, TransitionKind::Released, effects);
        }
    }

    /// The holder of a job, if it has not started its run and still could.
    fn open_offer(&self, job: &Lock) -> Option<Slot> {
        let is_live = |claim: &Slot| *claim != NONE && self.claims.records[*claim].state == State::Held;
        Some(job.holder).filter(is_live).filter(|claim| self.is_offered(*claim))
    }

    /// Whether no claim could start a run of this key while it is paused.
    pub(crate) fn pause_fits(&self, lock: &Lock) -> bool {
        self.service.pause_of(&lock.key).is_none() || (lock.queue.len == 0 && self.open_offer(lock).is_none())
    }
}
