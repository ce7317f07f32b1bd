//! Acquire: granted, queued, denied or refused, in one step.

use alloc::boxed::Box;
use alloc::vec::Vec;

use palisade_types::{Class, HolderInfo, LimitKind, Mutant, Outcome, Refusal, Reply, SessionId, Ticket};

use crate::account::{cost_of_new, unreserved};
use crate::containers::slab::{NONE, Slot};
use crate::handlers::once::key_is_a_job;
use crate::handlers::pools::nobody;
use crate::handlers::wish::{Wanted, Wish};
use crate::machine::{Effect, Machine};
use crate::records::claims::{Claim, State, flag};
use crate::records::idle::Rank;
use crate::records::locks::{Lock, Role};
use crate::records::past::When;
use crate::records::tally::Use;
use crate::records::tickets::TICKET_MAX;

impl Machine {
    /// Answers an acquire. The order of the questions is part of the replicated behaviour.
    pub(crate) fn acquire(
        &mut self,
        at: When,
        session: SessionId,
        ticket: Ticket,
        mut wish: Wish<'_>,
        effects: &mut Vec<Effect>,
    ) {
        let Some(owner) = self.find_session(session) else {
            return effects.push(Effect::Reply(self.not_live(session)));
        };
        if ticket.0 == 0 || ticket > TICKET_MAX {
            return effects.push(Effect::Reply(bad_ticket()));
        }
        let record = &self.sessions.records[owner];
        if let Some(claim) = record.open.find(ticket) {
            let reply = self.repeat_acquire(at, session, ticket, claim, &wish);
            if matches!(reply, Reply::Granted { .. }) {
                return self.accept(at, claim, &wish, effects);
            }
            return effects.push(Effect::Reply(reply));
        }
        if record.tickets.is_finished(ticket) {
            return effects.push(Effect::Reply(self.answer_finished(owner, ticket, wish.purpose())));
        }
        // An acquire's ticket may stay open, and then takes an entry of its own whatever its number. So one
        // entry must be free. `new_ticket` asks for less, because a put's ticket finishes at once.
        if record.tickets.count() + record.open.len() >= self.ticket_ranges_max() {
            return effects.push(Effect::Reply(tickets_full(self.ticket_ranges_max())));
        }
        if !self.access.may_claim(owner, wish.spelled) && !self.mutants.has(Mutant::AdmittedIsAllowed) {
            return effects.push(Effect::Reply(self.no_claim(owner, ticket, &wish.key)));
        }
        if let Some(once) = &mut wish.once {
            once.has_room = self.make_room(&wish.key.name(&self.locks).clone(), &once.slot);
            if let Wanted::Known(job) = wish.key {
                self.note_request(at, job, &once.slot);
            }
        }
        if let Some((outcome, reply)) = self.refusal(at, owner, ticket, &wish) {
            self.finish_ticket(owner, ticket, outcome, wish.purpose());
            return effects.push(Effect::Reply(reply));
        }
        if self.access.has_bounds()
            && let Some(refusal) = self.over_bounds(owner, &wish)
        {
            return effects.push(Effect::Reply(self.refuse_ticket(owner, ticket, refusal)));
        }
        effects.push(Effect::Reply(self.claim_key(at, session, owner, ticket, wish)));
    }

    /// An acquire whose ticket is open gets its answer again, if it is the same acquire.
    fn repeat_acquire(
        &self,
        at: When,
        session: SessionId,
        ticket: Ticket,
        claim: Slot,
        wish: &Wish<'_>,
    ) -> Reply {
        let record = &self.claims.records[claim];
        let key = &self.locks.records[record.lock].key;
        let pool = || self.pool_of(key).filter(|_| wish.pool.is_some()).map(|(pool, _)| pool);
        let same = matches!(wish.key, Wanted::Known(lock) if lock == pool().unwrap_or(record.lock))
            && self.locks.records[record.lock].class == wish.class
            && record.flags | flag::ON_OFFER == wish.flags | flag::ON_OFFER
            && record.resource == wish.resource
            && self.campaigns_alike(claim, wish)
            && self.bids_alike(claim, wish.once.as_deref());
        if !same {
            return Reply::Refused(Refusal::TicketMismatch { ticket });
        }
        if record.state != State::Queued {
            return Reply::Granted { session, ticket, fence: self.fence(claim) };
        }
        let place = self.claims.place(claim);
        Reply::Queued {
            session,
            ticket,
            place,
            holder: self.holder_box(record.lock, record.flags, at.clock_ms),
        }
    }

    /// Why a new claim gets neither its key nor a place in the queue, and how that finishes its ticket.
    fn refusal(&self, at: When, owner: Slot, ticket: Ticket, wish: &Wish<'_>) -> Option<(Outcome, Reply)> {
        let refuse = |refusal| Some((Outcome::Refused, Reply::Refused(refusal)));
        if let Some(id) = wish.step
            && let Err(refusal) =
                self.own_reservation(self.access.caller_of(owner), wish.key.name(&self.locks), id)
        {
            return refuse(refusal);
        }
        if (wish.pool.is_some() || !self.pools.sizes.is_empty())
            && let Some(refusal) = self.no_place(wish).or_else(|| self.no_member(owner, wish))
        {
            return refuse(refusal);
        }
        if let Some(once) = &wish.once {
            if let Some(answer) = self.no_run(at, owner, ticket, &wish.key, once) {
                return Some(answer);
            }
        } else if wish.class == Class::Fenced && wish.resource.is_none() {
            return refuse(Refusal::bad_request("a fenced lock must name its resource"));
        }
        let slot = match &wish.key {
            Wanted::Known(slot) => *slot,
            &Wanted::Packed(_, has) if has != wish.class => return refuse(Refusal::ClassMismatch { has }),
            Wanted::Packed(..) => {
                return self.over_limit(owner, None).or_else(|| self.over_value(wish)).and_then(refuse);
            }
            Wanted::New(key) => {
                let cost = cost_of_new(key, wish.resource.as_ref()) + wish.value_bytes();
                return self.over_limit(owner, None).or_else(|| self.over_quota(cost)).and_then(refuse);
            }
        };
        let lock = &self.locks.records[slot];
        if lock.is_job() && wish.once.is_none() {
            return refuse(key_is_a_job());
        }
        if lock.class != wish.class {
            return refuse(Refusal::ClassMismatch { has: lock.class });
        }
        if self.may_enter(slot, wish.flags) {
            return self.over_limit(owner, None).or_else(|| self.over_value(wish)).and_then(refuse);
        }
        if wish.flags & flag::WAIT != 0 {
            let over_limit = self.over_limit(owner, Some(lock.queue.len));
            return over_limit.or_else(|| self.over_value(wish)).and_then(refuse);
        }
        let session = self.id(self.sessions.records[owner].opened);
        let holder = self.holder_box(slot, wish.flags, at.clock_ms);
        Some((Outcome::Denied, Reply::Denied { session, ticket, waiting: lock.queue.len, holder }))
    }

    /// Which limit of the access document forbids a claim that would be granted or queued.
    #[inline(never)]
    fn over_bounds(&mut self, owner: Slot, wish: &Wish<'_>) -> Option<Refusal> {
        let key = wish.key.name(&self.locks);
        let further = match wish.key {
            Wanted::Known(lock) if !self.may_enter(lock, wish.flags) => Some(Use::Waiter),
            Wanted::New(_) if wish.once.is_some() || wish.pool.is_some() => Some(Use::Kept),
            _ => None,
        };
        let once = wish.once.as_ref().filter(|once| !once.has_room);
        let of_slot = once.map_or(0, |once| self.cost_of_slot(key, &once.slot));
        let (access, of_value) = (&mut self.access, unreserved(wish.value_bytes(), wish.value_bytes()));
        access
            .over_bounds(owner, key, Use::Key, 1)
            .or_else(|| match further? {
                Use::Kept => access.over_prefix(key, Use::Kept, 1),
                what => access.over_bounds(owner, key, what, 1),
            })
            .or_else(|| access.over_prefix(key, Use::Bytes, of_slot))
            .or_else(|| access.over_bounds(owner, key, Use::Bytes, of_value))
    }

    /// Whether the value of a campaign exceeds the quota. Other claims of keys with records are never
    /// refused for its sake.
    fn over_value(&self, wish: &Wish<'_>) -> Option<Refusal> {
        let more = wish.value_bytes();
        if more == 0 { None } else { self.over_quota_as_candidate(more, more) }
    }

    /// A new claim that nothing speaks against: it is granted or queued.
    fn claim_key(
        &mut self,
        at: When,
        session: SessionId,
        owner: Slot,
        ticket: Ticket,
        wish: Wish<'_>,
    ) -> Reply {
        let Wish { key, class, resource, flags, value, once, pool, registers, .. } = wish;
        let (lock, is_known) = match key {
            Wanted::Known(lock) => {
                if self.locks.records[lock].holder == NONE {
                    self.locks.wake(lock);
                }
                self.locks.records[lock].rank = Rank::Reused;
                (lock, true)
            }
            Wanted::Packed(key, _) => {
                let lock = self.locks.unpack(self.locks.find(key.as_bytes()).expect("it was just found"));
                self.locks.records[lock].rank = Rank::Reused;
                (lock, true)
            }
            Wanted::New(key) => {
                let rank = if self.has_budgets() { Rank::Brief } else { Rank::Reused };
                (self.locks.create(key, class, rank), false)
            }
        };
        if let Some(size) = pool {
            if !is_known {
                self.found_pool(lock, size);
            }
            self.bound_pool(lock, size);
            self.pools.shared.extend((flags & flag::SHARED != 0).then_some(lock));
        }
        let claim = Claim::new(owner, lock, ticket, flags, resource, at);
        let claim = self.claims.insert(claim);
        self.sessions.records[owner].open.add(ticket, claim);
        self.count_claim(owner, lock, Use::Key, 1);
        if let Some(value) = value {
            self.count_claim(owner, lock, Use::Bytes, value.len() as i64);
            self.candidates.insert(claim, value);
        }
        let is_run = once.is_some();
        if let Some(once) = once {
            self.place_bid(at, lock, claim, *once);
        }
        if !self.may_enter(lock, flags) {
            let place = self.join_queue(lock, claim);
            self.count_claim(owner, lock, Use::Waiter, 1);
            if registers {
                self.register(lock, claim);
            }
            return Reply::Queued {
                session,
                ticket,
                place,
                holder: self.holder_box(lock, flags, at.clock_ms),
            };
        }
        if flags & flag::PLACE != 0 {
            return Reply::Granted { session, ticket, fence: self.grant_place(at, lock, claim) };
        }
        let fence = self.grant(at, lock, claim);
        if registers {
            self.register(lock, claim);
        }
        if is_run {
            self.start_run(at, claim);
        }
        Reply::Granted { session, ticket, fence }
    }

    /// Whether a claim that arrives now would be granted at once: nobody holds the key, or those who do
    /// share it, as it would, and nobody waits ahead of it. A pool's queue is not ahead of a member.
    /// A reservation admits only its steps.
    #[inline(always)]
    fn may_enter(&self, slot: Slot, flags: u8) -> bool {
        let lock = &self.locks.records[slot];
        if flags & flag::PLACE != 0 {
            return lock.queue.len == 0 && self.has_room(slot);
        }
        let joins = || {
            let alike = flags & flag::SHARED != 0 && self.claims.records[lock.holder].is_shared();
            let is_first = lock.queue.len == 0 || lock.role == Role::Pool || self.is_closed(lock);
            alike && (is_first || self.mutants.has(Mutant::SharedOvertakesExclusive))
        };
        (!lock.has_reservation() || flags & flag::STEP != 0) && (lock.holder == NONE || joins())
    }

    /// Which limit forbids one more claim, if any does; of one that would join a queue, how many wait.
    fn over_limit(&self, owner: Slot, queue: Option<u32>) -> Option<Refusal> {
        let keys_max = self.limits.keys_per_session;
        if self.sessions.records[owner].keys() >= keys_max as usize {
            return Some(LimitKind::KeysPerSession.exceeded(keys_max));
        }
        if self.claims.records.len() >= self.limits.claims as usize {
            return Some(LimitKind::Claims.exceeded(self.limits.claims));
        }
        if queue.is_some_and(|waiting| waiting >= self.limits.waiters_per_key) {
            return Some(LimitKind::WaitersPerKey.exceeded(self.limits.waiters_per_key));
        }
        None
    }

    /// Puts a claim at the end of its key's queue, or a step behind the other steps, and returns its place. A key in
    /// the backlog that somebody waits for goes before those that nobody waits for.
    fn join_queue(&mut self, lock: Slot, claim: Slot) -> u32 {
        if self.is_step(claim)
            && let Some((place, outsider)) = self.first_outsider(lock)
        {
            self.claims.enqueue_before(&mut self.locks.records[lock].queue, outsider, claim);
            return place as u32;
        }
        let Lock { queue, class, .. } = &mut self.locks.records[lock];
        self.claims.enqueue(queue, *class, claim);
        let place = queue.len - 1;
        if place == 0 {
            self.sort_backlog(lock);
        }
        place
    }

    /// What keeps a claim out. For all but its steps that is a reservation, even while a step holds the key.
    fn holder_box(&self, lock: Slot, flags: u8, clock_ms: u64) -> Box<HolderInfo> {
        let record = &self.locks.records[lock];
        if record.has_reservation() && flags & flag::STEP == 0 {
            return Box::new(self.reservation(&record.key, clock_ms).expect("the key is marked").holder());
        }
        Box::new(self.holder_info(lock, clock_ms).unwrap_or_else(|| nobody(self.locks.records[lock].epoch)))
    }
}

pub(crate) fn bad_ticket() -> Reply {
    Reply::Refused(Refusal::bad_request("a ticket must be at least 1 and below 2^60"))
}

pub(crate) fn tickets_full(limit: usize) -> Reply {
    Reply::Refused(LimitKind::TicketsPerSession.exceeded(limit as u64))
}
