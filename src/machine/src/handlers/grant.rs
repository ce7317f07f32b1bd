//! Granting a key, ending a hold, and admitting the next waiters (`docs/start/concepts.md`, "Locks").

use alloc::vec::Vec;

use palisade_types::limits::SHARED_GRANTS_PER_ENTRY;
use palisade_types::{
    Class, ClusterVersion, Epoch, Fence, Happened, Mutant, SessionId, Ticket, TransitionKind,
};

use crate::containers::slab::{NONE, Slot};
use crate::machine::{Effect, Machine};
use crate::queries::news::of_grant;
use crate::records::claims::{Claim, State, flag};
use crate::records::history::Release;
use crate::records::idle::{NOTABLE_MS, Rank};
use crate::records::locks::{Role, mark};
use crate::records::past::{Tenure, When};
use crate::records::tally::Use;
use crate::timings::Phase;

impl Machine {
    /// Makes a claim a holder of a key that nobody holds, or of one that is shared and that it shares:
    /// with a higher epoch than the grant before. Returns its fence. For a claim on offer, the key is only reserved.
    pub(crate) fn grant(&mut self, at: When, lock: Slot, claim: Slot) -> Fence {
        let owner = &mut self.sessions.records[self.claims.records[claim].session];
        assert!(
            owner.is_live() || self.mutants.has(Mutant::GrantToEndedSession),
            "a grant only ever goes to a live session"
        );
        owner.open.held += 1;
        self.claims.records[claim].state = State::Offered;
        let (epoch, barrier) = self.reserve(lock, claim);
        if self.locks.records[lock].resource != self.claims.records[claim].resource {
            self.change_resource(lock, claim);
        }
        if !self.defers_grant(&self.claims.records[claim]) {
            self.begin_hold(at, claim, (epoch, barrier));
        }
        Fence::new(self.locks.records[lock].key.clone(), epoch, barrier).expect("a grant's epoch is in range")
    }

    /// Puts a claim on a key under the next epoch. Returns that epoch and the barrier.
    #[inline(always)]
    pub(crate) fn reserve(&mut self, lock: Slot, claim: Slot) -> (Epoch, Epoch) {
        let epoch = self.next_epoch(self.locks.records[lock].epoch);
        let held = &mut self.locks.records[lock];
        held.epoch = epoch;
        if self.claims.records[claim].is_shared() {
            return (epoch, self.join_holders(lock, claim));
        }
        assert!(held.holder == NONE, "who holds exclusively holds alone");
        held.holder = claim;
        (epoch, epoch)
    }

    /// Ends the wait of a claim whose key is reserved for it.
    #[inline(always)]
    pub(crate) fn begin_hold(&mut self, at: When, claim: Slot, tenure: (Epoch, Epoch)) {
        let record = &mut self.claims.records[claim];
        self.stopwatch.stop(Phase::GrantedWait, record, &self.locks.records[record.lock], &self.calendar);
        (record.state, record.since) = (State::Held, at);
        self.tell_granted(at, claim, tenure);
    }

    #[inline(always)]
    pub(crate) fn tell_granted(&mut self, at: When, claim: Slot, (epoch, barrier): (Epoch, Epoch)) {
        let Claim { session: by, lock, .. } = self.claims.records[claim];
        let (held, owner) = (&self.locks.records[lock], &self.sessions.records[by]);
        let session = SessionId { shard: self.shard, opened: owner.opened };
        let what = match held.class {
            Class::Election => Happened::Elected { epoch, value: self.candidates.value(claim) },
            _ => Happened::Granted { epoch, barrier },
        };
        self.access.sign(self.news.len(), by);
        self.news.push(of_grant(at.revision, held, session, owner.owner.as_ref(), what));
    }

    /// Adds a claim to those that share its key; returns its barrier.
    fn join_holders(&mut self, lock: Slot, claim: Slot) -> Epoch {
        let held = &mut self.locks.records[lock];
        if held.holder == NONE {
            held.holder = claim;
            held.chunk_or_group = self.holders.create();
        } else {
            assert!(self.claims.records[held.holder].is_shared(), "nobody joins who holds exclusively");
        }
        let (hold, barrier) = self.holders.join(held.holder_group(), claim, held.epoch);
        self.claims.records[claim].chunk_or_hold = hold;
        if self.mutants.has(Mutant::SharedGrantRaisesBarrier) { held.epoch } else { barrier }
    }

    /// The epoch and the barrier of a claim that holds its key.
    pub(crate) fn tenure_of(&self, claim: Slot) -> (Epoch, Epoch) {
        let record = &self.claims.records[claim];
        if record.is_shared() {
            let hold = self.holders.hold(record.shared_hold());
            assert!(hold.claim == claim && record.state != State::Queued, "only a holder has a fence");
            return (hold.epoch, hold.barrier);
        }
        let lock = &self.locks.records[record.lock];
        assert_eq!(lock.holder, claim, "only a holder has a fence");
        (lock.epoch, lock.epoch)
    }

    /// What a claim that holds its key shows the resource. An exclusive holder's epoch is the lowest
    /// among the holders, so it is the barrier too.
    pub(crate) fn fence(&self, claim: Slot) -> Fence {
        let (epoch, barrier) = self.tenure_of(claim);
        let key = self.locks.records[self.claims.records[claim].lock].key.clone();
        Fence::new(key, epoch, barrier).expect("a grant's epoch is in range")
    }

    /// Ends the claim that holds a key, and lets in whoever is next in the same step. The claim is on no
    /// list; its ticket has been dealt with.
    pub(crate) fn end_hold(&mut self, at: When, claim: Slot, how: TransitionKind, effects: &mut Vec<Effect>) {
        self.unlist_offer(claim);
        if !self.claims.records[claim].is_granted() {
            return self.drop_offer(at, claim, effects);
        }
        let (epoch, barrier) = self.tenure_of(claim);
        let ended = self.remove_claim(claim);
        let lock = &self.locks.records[ended.lock];
        self.stopwatch.stop(Phase::Hold, &ended, lock, &self.calendar);
        let is_kept = lock.is_kept();
        let is_ordinary = how == TransitionKind::Released && !is_kept && lock.class != Class::Election;
        let details = if is_ordinary { None } else { self.final_details(&ended) };
        let owner = &self.sessions.records[ended.session];
        let session = owner.opened;
        let id = SessionId { shard: self.shard, opened: session };
        let what = Happened::Released { epoch, barrier, how };
        let is_notable =
            ended.ticket == Ticket(1) || self.calendar.ago(at.clock_ms, ended.since.clock_ms) >= NOTABLE_MS;
        self.access.sign(self.news.len(), ended.session);
        let (stamps, is_place) = ([ended.since.clock_ms, at.clock_ms], ended.flags & flag::PLACE != 0);
        self.releases.push(Release { event: self.news.len(), stamps, mode: ended.mode(), is_place, details });
        self.news.push(of_grant(at.revision, lock, id, owner.owner.as_ref(), what));
        self.leave_session(&ended);
        self.leave_holders(&ended);
        let tenure = Tenure { session, epoch, granted: ended.since, ended: at, how };
        self.record_tenure(ended.lock, tenure, is_notable);
        if is_kept {
            self.leave_note_or_job(at, ended.lock, how, effects);
        }
        if is_place {
            return self.leave_place(at, ended.lock, Some(tenure), effects);
        }
        self.admit(at, ended.lock, effects);
    }

    /// Remembers a tenure that has ended. A brief record is packed, and then does not answer the retry of a forced
    /// release. So the record becomes notable after any end but a release, and also if the caller says so.
    #[inline]
    pub(crate) fn record_tenure(&mut self, lock: Slot, tenure: Tenure, is_notable: bool) {
        self.locks.history_mut(lock).record(tenure);
        if (is_notable || tenure.how != TransitionKind::Released)
            && let rank @ Rank::Brief = &mut self.locks.records[lock].rank
        {
            *rank = Rank::Notable;
        }
    }

    /// A holder has left a key that has a note or is a job.
    #[cold]
    fn leave_note_or_job(&mut self, at: When, lock: Slot, how: TransitionKind, effects: &mut Vec<Effect>) {
        if self.locks.records[lock].is_job() {
            self.end_run(at, lock, effects);
        }
        if matches!(how, TransitionKind::SessionEnded(_)) && self.mutants.has(Mutant::NoteDiesWithSession) {
            self.write_note(lock, None, &[]);
        }
    }

    /// Takes a claim that had its key off its session. An ended session is forgotten with its last key.
    #[inline(always)]
    pub(crate) fn leave_session(&mut self, claim: &Claim) {
        let owner = &mut self.sessions.records[claim.session];
        owner.open.remove(claim.ticket);
        owner.open.held -= 1;
        if !owner.is_live() && owner.open.is_empty() {
            self.deaths.remove(&owner.opened);
            self.sessions.records.remove(claim.session);
            self.access.forget(claim.session);
        }
    }

    /// Takes a claim off its key, of which it was a holder.
    pub(crate) fn leave_holders(&mut self, claim: &Claim) {
        let lock = &mut self.locks.records[claim.lock];
        if !claim.is_shared() {
            lock.holder = NONE;
            return;
        }
        if claim.state == State::Ending {
            self.holders.group_mut(lock.holder_group()).ending -= 1;
        }
        lock.holder = self.holders.leave(lock.holder_group(), claim.shared_hold());
        if lock.holder == NONE {
            lock.chunk_or_group = NONE;
            self.pools.shared.remove(&claim.lock);
        }
    }

    /// Lets in whoever may enter from the head of a key's queue: the first, if nobody holds the key, and
    /// those that can share it. As many of these as the entry has room for; the rest is for a sweep. A
    /// key that nobody holds or awaits becomes idle.
    pub(crate) fn admit(&mut self, at: When, lock: Slot, effects: &mut Vec<Effect>) {
        if self.locks.records[lock].role == Role::Pool {
            return self.admit_to_pool(at, lock, effects);
        }
        let was_awaited = self.locks.records[lock].queue.len > 0;
        loop {
            let record = &self.locks.records[lock];
            let (next, is_held) = (record.queue.head, record.holder != NONE);
            if next == NONE || (is_held && !self.can_share(lock, next)) || self.is_closed(record) {
                self.set_due(lock, false);
                break;
            }
            if is_held {
                if self.shared_grants == SHARED_GRANTS_PER_ENTRY {
                    self.set_due(lock, true);
                    break;
                }
                self.shared_grants += 1;
            }
            self.claims.dequeue(&mut self.locks.records[lock].queue, next);
            if self.dismiss_waiter(next, effects) {
                continue;
            }
            self.count_claim(self.claims.records[next].session, lock, Use::Waiter, -1);
            let fence = self.grant(at, lock, next);
            effects.push(self.announce_turn(at, next, fence));
        }
        let record = &self.locks.records[lock];
        if record.holder == NONE && !record.has_reservation() {
            self.locks.make_idle(lock, self.limits.idle_keys, self.version >= ClusterVersion::PACKING);
        } else if was_awaited && record.queue.len == 0 {
            self.sort_backlog(lock);
        }
    }

    /// Whether the first waiter of a key that is held may join its holders.
    fn can_share(&self, lock: Slot, waiter: Slot) -> bool {
        let holder = self.locks.records[lock].holder;
        self.claims.records[waiter].is_shared() && self.claims.records[holder].is_shared()
    }

    /// Puts a key at the end of those whose waiters wait for room in an entry, or takes it off.
    #[inline(always)]
    pub(crate) fn set_due(&mut self, lock: Slot, is_due: bool) {
        if self.locks.records[lock].is_due() != is_due {
            self.change_due(lock, is_due);
        }
    }

    #[cold]
    fn change_due(&mut self, lock: Slot, is_due: bool) {
        self.locks.records[lock].set(mark::DUE, is_due);
        if is_due {
            self.due.push_back(lock);
        } else {
            self.due.retain(|&slot| slot != lock);
        }
    }

    /// Whether somebody may wait for what a claim holds. Of a place or a member that is assumed, so that no change of
    /// the pool's queue has to move them all.
    pub(crate) fn is_wanted(&self, claim: &Claim) -> bool {
        let lock = &self.locks.records[claim.lock];
        lock.queue.len > 0 || claim.flags & flag::PLACE != 0 || lock.role == Role::Pool
    }

    /// Keys of ended sessions are on one of two lists: `wanted` if somebody queues for the key, else
    /// `unwanted`. Call this when a key's queue becomes empty or non-empty: it moves the key's claims over.
    pub(crate) fn sort_backlog(&mut self, lock: Slot) {
        let record = &self.locks.records[lock];
        // A pool's members always count as wanted, and a reserved key can have waiters and no holder.
        if record.role == Role::Pool || record.holder == NONE {
            return;
        }
        let state = |claim: Slot| self.claims.records[claim].state;
        let ending: Vec<Slot> = if !self.claims.records[record.holder].is_shared() {
            [record.holder].into_iter().filter(|&claim| state(claim) == State::Ending).collect()
        } else if self.holders.group(record.holder_group()).ending > 0 {
            let claims = self.holders.iter(record.holder_group()).map(|hold| hold.claim);
            claims.filter(|&claim| state(claim) == State::Ending).collect()
        } else {
            return;
        };
        let Machine { claims, wanted, unwanted, .. } = self;
        let (from, to) = if record.queue.len > 0 { (unwanted, wanted) } else { (wanted, unwanted) };
        for claim in ending {
            claims.unlink(from, claim);
            claims.link(to, claim);
        }
    }

    /// Puts a key of an ended session in the backlog, for a later sweep to release.
    pub(crate) fn defer_release(&mut self, claim: Slot) {
        let record = &mut self.claims.records[claim];
        if record.state == State::Offered {
            record.flags |= flag::LAPSED;
        }
        record.state = State::Ending;
        let is_shared = record.is_shared();
        let lock = &self.locks.records[record.lock];
        if is_shared {
            self.holders.group_mut(lock.holder_group()).ending += 1;
        }
        let list =
            if self.is_wanted(&self.claims.records[claim]) { &mut self.wanted } else { &mut self.unwanted };
        self.claims.link(list, claim);
    }

    /// Removes a claim's record, and the value or bid that came with it.
    pub(crate) fn remove_claim(&mut self, claim: Slot) -> Claim {
        let record = self.claims.remove(claim);
        self.count_claim(record.session, record.lock, Use::Key, -1);
        if record.state == State::Queued {
            self.count_claim(record.session, record.lock, Use::Waiter, -1);
            self.stopwatch.stop(
                Phase::UngrantedWait,
                &record,
                &self.locks.records[record.lock],
                &self.calendar,
            );
        }
        let lock = &self.locks.records[record.lock];
        if lock.has_value_for(&record) {
            self.count_claim(record.session, record.lock, Use::Bytes, -self.candidates.bytes_of(claim));
            self.candidates.remove(claim);
        } else if lock.is_job() {
            self.jobs.remove_bid(claim);
        }
        record
    }
}
