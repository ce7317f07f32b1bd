//! Claims, grants and queues, as plainly as the rest of the model.

use super::leaps::next_epoch;
use super::*;
use crate::records::past::When;

impl Model {
    pub(super) fn claim(&self, at: When, session: SessionId, ticket: Ticket) -> Claim {
        let tags = self.live(session).map(|s| (s.owner.clone(), s.incarnation.clone()));
        let (owner, incarnation) = tags.unwrap_or_default();
        Claim {
            session,
            owner,
            incarnation,
            ticket,
            resource: None,
            mode: Mode::Exclusive,
            wait: false,
            on_death: OnDeath::Release,
            was: None,
            value: None,
            proclaimed: None,
            once: None,
            has_room: false,
            on_offer: false,
            is_reserved: false,
            pool: None,
            step: None,
            since: (at.revision, at.clock_ms),
            epoch: 0,
            barrier: 0,
            standing: Standing::Live,
            holding: None,
        }
    }

    pub(super) fn acquire(
        &mut self,
        at: When,
        key: Key,
        class: Class,
        claim: Claim,
        effects: &mut Vec<Effect>,
    ) {
        let (session, ticket) = (claim.session, claim.ticket);
        let reply = self.answer_claim(at, key.clone(), class, claim);
        let offer = self.held_by(session, ticket).filter(|(_, it)| it.is_reserved);
        let (Reply::Granted { .. }, Some((held, offer))) = (&reply, offer) else {
            return effects.push(Effect::Reply(reply));
        };
        if let Some(refusal) = self.may_not_lock(session, &key) {
            self.finish(session, ticket, Outcome::Refused);
            effects.push(Effect::Reply(Reply::Refused(refusal)));
            return self.free(at, &held, offer.epoch, TransitionKind::Released, effects);
        }
        let lock = self.locks.get_mut(&held).expect("offered");
        lock.holders.retain(|it| it.epoch != offer.epoch);
        let mut claim = Claim { is_reserved: false, since: (at.revision, at.clock_ms), ..offer };
        if claim.epoch != lock.epoch {
            lock.epoch = next_epoch(lock.epoch, self.leap_floor);
            (claim.epoch, claim.barrier) =
                (lock.epoch, lock.holders.first().map_or(lock.epoch, |it| it.epoch));
        }
        lock.holders.push(claim.clone());
        self.tell_grant(&held, &claim);
        effects.push(Effect::Reply(Reply::Granted { session, ticket, fence: fence(&held, &claim) }));
    }

    fn answer_claim(&mut self, at: When, key: Key, class: Class, claim: Claim) -> Reply {
        let (session, ticket) = (claim.session, claim.ticket);
        let Some(s) = self.live(session) else { return self.gone(session) };
        if let Some(reply) = self.old_or_bad_ticket(at, s, &key, class, &claim) {
            if let (Reply::Granted { .. }, Some(lock)) = (&reply, self.locks.get_mut(&key)) {
                lock.start_run(at, &key, self.version);
                self.accept_offer(session, ticket);
            }
            return reply;
        }
        let (s, not_allowed) = (&s.clone(), self.may_not_lock(session, &key));
        let claim = Claim { has_room: not_allowed.is_none() && self.make_room(&key, &claim), ..claim };
        let no_step =
            claim.step.as_ref().and_then(|id| self.own_reservation(self.caller_of(session), &key, id).err());
        if let Some(refusal) = not_allowed
            .or(no_step)
            .or_else(|| self.no_place(&key, &claim))
            .or_else(|| self.no_member(&key, &claim))
        {
            self.finish(session, ticket, Outcome::Refused);
            return Reply::Refused(refusal);
        }
        if let Some((outcome, reply)) = self.no_run(at, &key, &claim) {
            self.finish(session, ticket, outcome);
            return reply;
        }
        if let Some(reply) = self.no_claim(at, s, &key, class, &claim) {
            let denied = matches!(reply, Reply::Denied { .. });
            self.finish(session, ticket, if denied { Outcome::Denied } else { Outcome::Refused });
            return reply;
        }
        let (enters, is_step) = (self.may_enter(&key, &claim), claim.step.is_some());
        let rank = if self.version.0 >= 8 { 0 } else { 2 };
        let new = Lock { size: claim.pool, rank, ..Lock::new(class, self.epoch_floor) };
        let lock = self.locks.entry(key.clone()).and_modify(|lock| lock.rank = 2).or_insert(new);
        if self.version.0 >= 12 && lock.sizes.is_empty() {
            lock.sizes.extend(claim.pool.into_iter().chain(lock.size));
        }
        let place = lock.queue.iter().filter(|it| !is_step || it.step.is_some()).count();
        let is_member = lock.size.is_some() && claim.mode == Mode::Shared;
        lock.queue.insert(if is_member { 0 } else { place }, Claim { has_room: false, ..claim });
        if enters && lock.size.is_some() && !is_member {
            return Reply::Granted { session, ticket, fence: self.grant_place(at, &key) };
        }
        if enters {
            self.idle.retain(|k| *k != key);
            let fence = self.grant(at, &key);
            self.register();
            self.locks.get_mut(&key).expect("granted").start_run(at, &key, self.version);
            return Reply::Granted { session, ticket, fence };
        }
        self.register();
        self.sort_backlog();
        let holder = self.in_the_way(&key, is_step, at.clock_ms);
        Reply::Queued { session, ticket, place: place as u32, holder: Box::new(holder) }
    }

    /// Whether a claim that comes now is granted at once.
    pub(super) fn may_enter(&self, key: &Key, claim: &Claim) -> bool {
        let Some(lock) = self.locks.get(key) else { return true };
        if lock.size.is_some() {
            return claim.mode == Mode::Shared || lock.queue.is_empty() && self.has_room(key);
        }
        if lock.reservation.is_some() && claim.step.is_none() {
            return false;
        }
        let is_first = lock.queue.iter().all(|other| claim.step.is_some() && other.step.is_none());
        let joins = is_first && claim.mode == Mode::Shared;
        lock.holders.first().is_none_or(|holder| joins && holder.mode == Mode::Shared)
    }

    /// Makes the first of a key's queue a holder.
    pub(super) fn grant(&mut self, at: When, key: &Key) -> Fence {
        if self.locks[key].resource != self.locks[key].queue[0].resource && self.unregister(key) {
            self.trim_claims();
        }
        let lock = self.locks.get_mut(key).expect("a key with a queue");
        let mut claim = lock.queue.remove(0);
        lock.epoch = next_epoch(lock.epoch, self.leap_floor);
        lock.resource = claim.resource.clone();
        claim.is_reserved = claim.on_offer && claim.once.is_none() && self.version.0 >= 11;
        if !claim.is_reserved {
            claim.since = (at.revision, at.clock_ms);
        }
        claim.epoch = lock.epoch;
        claim.barrier = lock.holders.first().map_or(lock.epoch, |first| first.epoch);
        let fence = fence(key, &claim);
        lock.holders.push(claim.clone());
        if !claim.is_reserved {
            self.tell_grant(key, &claim);
        }
        fence
    }

    /// Ends the grant of a key with this epoch; who is next in line enters.
    pub(super) fn free(
        &mut self,
        at: When,
        key: &Key,
        epoch: u64,
        how: TransitionKind,
        effects: &mut Vec<Effect>,
    ) {
        let lock = self.locks.get_mut(key).expect("a held key");
        let place = lock.holders.iter().position(|c| c.epoch == epoch).expect("a grant that holds");
        let old = lock.holders.remove(place);
        if old.is_reserved {
            self.admit(at, key, effects);
            return self.pool_of(key).iter().for_each(|pool| self.admit(at, pool, effects));
        }
        let ended = (at.revision, at.clock_ms);
        let tenure = Tenure { session: old.session, epoch, granted: old.since, ended, how };
        keep(lock, tenure.clone());
        if old.ticket.0 == 1
            || how != TransitionKind::Released
            || at.clock_ms.saturating_sub(old.since.1) >= 1_000
        {
            lock.rank = lock.rank.max(1);
        }
        self.tell_release(key, &old, how);
        self.end_run(at, key, effects);
        self.admit(at, key, effects);
        if let Some(pool) = self.pool_of(key) {
            keep(self.locks.get_mut(&pool).expect("a pool"), tenure);
            self.admit(at, &pool, effects);
        }
    }

    /// Lets in whoever may enter from the head of the queue.
    pub(super) fn admit(&mut self, at: When, key: &Key, effects: &mut Vec<Effect>) {
        let mut has_granted = false;
        loop {
            let lock = &self.locks[key];
            let may_go = |next: &&Claim| lock.reservation.is_none() || next.step.is_some();
            let Some(next) = lock.queue.first().filter(may_go) else { break };
            let (is_pool, on_offer) = (lock.size.is_some(), next.on_offer);
            let excludes = |holder: &Claim| (next.mode, holder.mode) != (Mode::Shared, Mode::Shared);
            let holder = lock.holders.first().filter(|_| !is_pool);
            if holder.is_some_and(excludes) || (is_pool && !self.has_room(key)) {
                break;
            }
            let joins = holder.is_some() || has_granted;
            if joins && self.shared_grants == 950 {
                if !self.due.contains(key) {
                    self.due.push(key.clone());
                }
                return;
            }
            self.shared_grants += u32::from(joins);
            let (session, ticket) = (next.session, next.ticket);
            if self.may_not_lock(session, key).is_some() {
                self.locks.get_mut(key).expect("found").queue.remove(0);
                self.finish(session, ticket, Outcome::Refused);
                effects.push(Effect::Dismissed { session, ticket });
                continue;
            }
            let fence = if is_pool { self.grant_place(at, key) } else { self.grant(at, key) };
            has_granted = true;
            if on_offer {
                effects.push(Effect::Offered { session, ticket });
            } else {
                self.locks.get_mut(key).expect("found").start_run(at, key, self.version);
                effects.push(Effect::Granted { session, ticket, fence });
            }
        }
        self.due.retain(|k| k != key);
        self.sort_backlog();
        let lock = &self.locks[key];
        let is_kept = lock.note.is_some() || !lock.runs.is_empty() || lock.size.is_some();
        if !lock.holders.is_empty() || is_kept || lock.reservation.is_some() {
            return;
        }
        self.idle.push(key.clone());
        self.trim_idle();
    }
}
