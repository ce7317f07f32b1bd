//! The invariants that the state alone can show. The numbers are those of the list of invariants in
//! `tests/SIMULATION.md`.

use palisade_types::limits::{JOBS_MAX, NOTES_MAX};
use palisade_types::{Epoch, Revision};

use crate::containers::slab::{NONE, Slot};
use crate::machine::{Machine, SessionView};
use crate::records::access::Access;
use crate::records::claims::{Claim, State, flag};
use crate::records::locks::{Lock, Role};
use crate::records::notes::Notes;
use crate::records::offers::Offers;
use crate::records::roll::LEADERSHIPS_MAX;
use crate::records::service::{Mark, Service};

impl Machine {
    /// Asserts every invariant that the state alone can show. Takes time in proportion to the state.
    ///
    /// # Panics
    /// When one does not hold: a bug.
    pub fn check(&self) {
        self.sessions.check();
        self.ended.check();
        self.locks.check();
        self.claims.check_chunks();
        self.check_locks();
        self.check_claims();
        self.check_sessions();
        self.check_backlog();
        self.check_limits();
        self.values
            .check(|session| self.sessions.find(session).map(|slot| self.sessions.records[slot].values()));
        self.acts.check();
        assert!(self.lost.iter().all(|(session, tickets)| self.lost_fits(*session, tickets)));
        assert!(self.receipts.iter().all(|(session, receipts)| self.receipts_fit(*session, receipts)));
        self.check_access();
        self.check_resources();
        self.candidates.check();
        self.check_notes();
        self.check_jobs();
        self.check_offers();
        self.check_pools();
        self.check_service();
        self.check_reservations();
        let noted = self
            .sessions
            .records
            .iter()
            .filter(|(_, it)| !it.is_live() && self.deaths.contains_key(&it.opened));
        assert_eq!(noted.count(), self.deaths.len(), "a death is forgotten with its session");
        self.check_roll();
    }

    /// S1, S4: holders hold; a free key has no waiters; the queue
    /// is whole and made of waiters for this key.
    fn check_locks(&self) {
        let mut held = 0;
        let mut queued = 0;
        for (slot, lock) in self.locks.records.iter() {
            assert!(lock.epoch <= Epoch::MAX && lock.epoch > Epoch(0), "a record was granted once, at least");
            self.claims.check_list(&lock.queue, true);
            for (_, claim) in self.claims.iter(&lock.queue) {
                assert!(
                    claim.lock == slot && claim.state == State::Queued,
                    "a queue is of waiters for its key"
                );
            }
            queued += lock.queue.len as usize;
            if lock.holder == NONE {
                assert!(
                    lock.queue.len == 0 || lock.role == Role::Pool || self.is_closed(lock),
                    "S4: {} is free and awaited",
                    lock.key
                );
                continue;
            }
            held += self.check_holders(slot);
            assert!(!self.has_room_for_more(slot) || lock.is_due(), "S4: {} lets in who may enter", lock.key);
            assert_eq!(lock.is_due(), self.due.contains(&slot));
        }
        let shared = |lock: &Lock| lock.holder != NONE && self.claims.records[lock.holder].is_shared();
        let groups = self.locks.records.iter().filter(|(_, lock)| shared(lock)).count();
        assert_eq!(groups, self.holders.groups(), "keys that are shared have groups, and only those");
        assert_eq!(held + queued, self.claims.records.len(), "S1: every claim holds or waits, once");
    }

    /// S1, S2: who holds exclusively holds alone; of several, none is below another's barrier. Returns
    /// how many there are.
    fn check_holders(&self, slot: Slot) -> usize {
        let lock = &self.locks.records[slot];
        let is_shared = self.claims.records[lock.holder].is_shared();
        if is_shared {
            self.holders.check(lock.holder_group());
        }
        let (mut count, mut ending) = (0, 0);
        for claim in self.holders_of(slot) {
            let (epoch, barrier) = self.tenure_of(claim);
            assert!(barrier <= epoch && epoch <= lock.epoch, "S2: a fence is of a grant");
            let holder = &self.claims.records[claim];
            assert!(holder.lock == slot && holder.state != State::Queued, "S1: a holder holds");
            assert_eq!(holder.is_shared(), is_shared, "S1: who holds exclusively holds alone");
            count += 1;
            ending += u32::from(holder.state == State::Ending);
        }
        assert!(!is_shared || self.holders.group(lock.holder_group()).ending == ending);
        count
    }

    fn has_room_for_more(&self, slot: Slot) -> bool {
        let lock = &self.locks.records[slot];
        let both = [lock.holder, lock.queue.head];
        lock.queue.len > 0
            && !self.is_closed(lock)
            && both.into_iter().all(|claim| self.claims.records[claim].is_shared())
    }

    /// S3: claims and their sessions' lists agree, and nothing belongs to the dead but what is about
    /// to be released.
    fn check_claims(&self) {
        for (slot, claim) in self.claims.records.iter() {
            let session = &self.sessions.records[claim.session];
            assert_eq!(session.open.find(claim.ticket), Some(slot), "S3: a claim is on its session's list");
            let ending = matches!(claim.state, State::Ending | State::Quarantined);
            assert_eq!(session.is_live(), !ending, "S3: session {} and its claim", session.opened);
            let is_candidate = self.locks.records[claim.lock].has_value_for(claim);
            assert_eq!(self.candidates.said(slot).is_some(), is_candidate, "candidates have values");
        }
        let candidates = |c: &Claim| self.locks.records[c.lock].has_value_for(c);
        assert_eq!(self.claims.records.iter().filter(|(_, c)| candidates(c)).count(), self.candidates.len());
    }

    fn check_sessions(&self) {
        let mut listed = 0;
        for (slot, session) in self.sessions.records.iter() {
            let mut held = 0;
            let tickets = session.open.iter().map(|(ticket, _)| ticket);
            assert!(tickets.is_sorted_by(|a, b| a < b), "open tickets ascend");
            for (ticket, claim) in session.open.iter() {
                let claim = &self.claims.records[claim];
                assert!(claim.session == slot && claim.ticket == ticket, "S3: lists hold one's own claims");
                assert!(!session.tickets.is_finished(ticket), "S8: a ticket is open or finished");
                held += u32::from(claim.state != State::Queued);
            }
            assert_eq!(session.open.held, held);
            listed += session.open.len();
            let closed = session.open.iter().filter(|c| self.claims.records[c.1].state == State::Quarantined);
            let is_listed = self.sessions.find_quarantined(session.opened) == Some(slot);
            assert_eq!(closed.count() > 0, is_listed, "a session is listed while it has keys in quarantine");
            if !session.is_live() {
                assert!(held > 0, "a dead session's record is kept for its keys only");
                continue;
            }
            assert!(
                self.ended.find(session.opened).is_none() && self.ended.spender_of(session.token).is_none()
            );
            assert!(session.tickets.count() + session.open.len() <= self.ticket_ranges_max(), "S10");
        }
        assert_eq!(listed, self.claims.records.len());
    }

    /// The backlog holds exactly the keys of the dead, in the list where they belong.
    fn check_backlog(&self) {
        for (list, is_wanted) in [(&self.wanted, true), (&self.unwanted, false)] {
            self.claims.check_list(list, false);
            for (_, claim) in self.claims.iter(list) {
                assert!(claim.state == State::Ending);
                assert_eq!(self.is_wanted(claim), is_wanted, "wanted keys go first");
            }
        }
        let ending = self.claims.records.iter().filter(|(_, c)| c.state == State::Ending).count();
        let locks = self.backlog_len() - self.values.ending_len();
        assert_eq!(ending, locks, "every key of the dead is in the backlog");
    }

    /// S10: nothing grows past the highest limit that it has had.
    fn check_limits(&self) {
        let (counts, limits) = (self.counts(), self.limits_past.highest);
        assert!(counts.sessions <= u64::from(limits.sessions));
        assert!(counts.claims <= u64::from(limits.claims));
        assert!(counts.idle_keys <= u64::from(limits.idle_keys));
        assert!(counts.ended_sessions <= u64::from(limits.ended_sessions));
        for (_, session) in self.sessions.records.iter() {
            assert!(session.keys() <= limits.keys_per_session as usize);
        }
        for (_, lock) in self.locks.records.iter() {
            assert!(lock.queue.len <= limits.waiters_per_key);
        }
    }

    fn check_access(&self) {
        let Access { callers, owners, .. } = &self.access;
        assert_eq!(callers.len(), owners.iter().flatten().count());
        for (&slot, caller) in callers.iter() {
            assert!(self.sessions.records.get(slot).is_some() && self.access.caller_of(slot) == caller);
        }
        self.check_accounts();
    }

    fn check_resources(&self) {
        self.resources.check(self.limits_past.highest.resource_claims as usize);
        assert!(self.resources.iter().all(|(_, resource, _)| self.locks.registered_for(resource).is_none()));
    }

    fn check_notes(&self) {
        let Notes { by_key, value_bytes, key_bytes } = &self.notes;
        for (key, note) in by_key.iter() {
            let lock =
                &self.locks.records[self.locks.find_slot(key.as_bytes()).expect("a note keeps its key")];
            assert!(lock.has_note() && note.epoch <= lock.epoch && !note.value.is_empty());
        }
        assert_eq!(self.locks.records.iter().filter(|(_, lock)| lock.has_note()).count(), by_key.len());
        assert_eq!(*value_bytes, by_key.values().map(|note| note.value.len() as u64).sum::<u64>());
        assert_eq!(*key_bytes, by_key.keys().map(|key| key.len() as u64).sum::<u64>());
        assert!(by_key.len() <= NOTES_MAX);
    }

    fn check_jobs(&self) {
        self.jobs.check();
        self.expectations.check();
        assert!(self.locks.records.iter().all(|(_, lock)| self.runs_fit(lock)));
        assert!(self.claims.records.iter().all(|(slot, claim)| self.bid_fits(slot, claim)));
        assert!(self.jobs.bids.iter().all(|(claim, bid)| self.claims.records[*claim].lock == bid.lock));
        assert_eq!(self.locks.records.iter().filter(|(_, lock)| lock.is_job()).count(), self.jobs.len());
        assert!(self.jobs.len() <= JOBS_MAX);
    }

    fn check_offers(&self) {
        let mut offers = Offers::default();
        for (slot, claim) in self.claims.records.iter() {
            assert!(self.offer_fits(claim), "only a claim on offer gets an offer");
            self.offer(slot).iter().for_each(|offer| offers.insert(offer));
        }
        assert_eq!(offers, self.offers, "all offers are listed");
    }

    fn check_pools(&self) {
        assert!(self.claims.records.iter().all(|(slot, claim)| self.place_fits(slot, claim)));
        assert!(
            self.locks.records.iter().all(|(slot, lock)| self.pool_fits(slot, lock)),
            "S4: a pool lets in who may enter"
        );
        let pools = || self.locks.records.iter().filter(|(_, lock)| lock.role == Role::Pool);
        assert_eq!(pools().count(), self.pools.sizes.len());
        assert!(
            pools().filter(|(_, lock)| lock.holder != NONE).map(|(slot, _)| slot).eq(self
                .pools
                .shared
                .iter()
                .copied())
        );
        let holds_place =
            |(_, claim): &(_, &Claim)| claim.flags & flag::PLACE != 0 && claim.state != State::Queued;
        let held: usize = pools().map(|(pool, _)| usize::from(self.pools.held(pool))).sum();
        assert_eq!(
            held,
            self.claims.records.iter().filter(holds_place).count(),
            "S1: a place has one holder"
        );
    }

    fn check_service(&self) {
        let Service { marks, by_age, places, bytes, .. } = &self.service;
        for target in marks.keys() {
            let lock = self.record_of_target(target).expect("a mark is of a pool or of a job");
            assert!(self.pause_fits(&self.locks.records[lock]), "no run of a paused job can start");
            assert!(target.1.is_none_or(|place| self.pools.lowest_free(lock) != place));
        }
        assert_eq!(marks.keys().filter(|(_, place)| place.is_some()).count(), *places);
        assert_eq!((self.pools.drained(), self.jobs.paused()), (*places, marks.len() - places));
        assert_eq!((by_age.len(), *bytes), (marks.len(), marks.values().map(Mark::bytes).sum::<u64>()));
    }

    fn check_reservations(&self) {
        self.reservations.check();
        for (_, lock) in self.locks.records.iter() {
            assert_eq!(lock.has_reservation(), self.reservations.by_key.contains_key(&lock.key));
            assert!(self.steps_fit(lock), "steps wait at the front of a reserved key");
        }
        assert!(self.reservations.by_key.keys().all(|key| self.locks.find_slot(key.as_bytes()).is_some()));
    }

    fn check_roll(&self) {
        let leaderships = &self.roll.leaderships;
        assert!(leaderships.len() <= LEADERSHIPS_MAX && leaderships.is_sorted_by(|a, b| a.began < b.began));
        assert!(self.roll.present() <= self.applied && self.roll.all <= self.roll.present());
        for (session, heard) in self.roll.listed() {
            assert!(self.sessions.find(session).is_some(), "who has ended is struck off the roll");
            assert!(heard <= self.roll.present(), "nobody was heard under a leadership to come");
        }
    }

    /// The live sessions, in the order of their ids.
    pub fn sessions_iter(&self) -> impl Iterator<Item = SessionView<'_>> {
        self.sessions_after(Revision(0))
    }
}
