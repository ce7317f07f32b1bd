//! Jobs that run once for each slot (`docs/use/once.md`).
//!
//! A request to run a slot is an exclusive claim of the job's key, so it waits, is granted and dies like any other.
//! Three things are added:
//!
//! ```text
//! request     the slot is done, or has had its tries    -> answered at once, no claim
//!             otherwise, the job is paused               -> refused
//! grant       counts a try. One from the queue may only be an offer: then the repeated request counts it
//! end of run  waiters for the slot that it exhausts     -> answered in the same step, before anyone is granted
//! ```

use alloc::boxed::Box;
use alloc::vec::Vec;

use palisade_types::limits::{JOB_COST, JOBS_MAX, KEY_COST, SLOT_COST, STOPS_MAX};
use palisade_types::{
    BadRequestKind, ClusterVersion, Epoch, Explain, Key, LimitKind, Mutant, Name, Outcome, Refusal, Reply,
    RunState, Ticket,
};

use crate::containers::slab::{NONE, Slot};
use crate::handlers::forgetting::slot_is_forgotten;
use crate::handlers::notes::ByHolder;
use crate::handlers::repeats::Purpose;
use crate::handlers::wish::Wanted;
use crate::machine::{Effect, Machine};
use crate::records::claims::{Claim, State, flag};
use crate::records::jobs::{Bid, Run};
use crate::records::locks::{Lock, Role};
use crate::records::past::When;
use crate::records::tally::Use;

/// The slot that a request wants to run.
pub(crate) struct SlotWish {
    pub(crate) slot: Name,
    /// At least 1.
    pub(crate) tries: u16,
    /// Whether it adds no bytes, because other slots were forgotten for it or will be.
    pub(crate) has_room: bool,
}

/// What a lock or a campaign gets for the key of a job.
pub(crate) fn key_is_a_job() -> Refusal {
    BadRequestKind::IsJob.refusal("".hint("run it with `once`, use another key, or retire the key"))
}

/// How the ticket of a claim ends that does not get to run.
fn outcome_after(run: &Run) -> Outcome {
    if run.state == RunState::Done { Outcome::Done } else { Outcome::Refused }
}

impl Machine {
    /// What a request for a slot asks of this key.
    pub(crate) fn slot_wish(&self, key: &Wanted, slot: Name, tries: u16) -> SlotWish {
        let slot = match *key {
            Wanted::Known(lock) if self.version >= ClusterVersion::TRACES => {
                self.jobs.known_name(&self.locks.records[lock].key, lock, slot)
            }
            _ => slot,
        };
        SlotWish { slot, tries, has_room: false }
    }

    /// Why a request for a slot makes no claim, and how that finishes its ticket. The limits of all claims come later.
    pub(crate) fn no_run(
        &self,
        at: When,
        owner: Slot,
        ticket: Ticket,
        key: &Wanted,
        wish: &SlotWish,
    ) -> Option<(Outcome, Reply)> {
        let refuse = |refusal| Some((Outcome::Refused, Reply::Refused(refusal)));
        let of_slot = SLOT_COST + wish.slot.len() as u64;
        let over = |more| {
            self.over_share(LimitKind::JobBytes, self.jobs.share_bytes() + of_slot + more)
                .filter(|_| !wish.has_room)
        };
        let lock = match key {
            Wanted::Known(lock) => &self.locks.records[*lock],
            &Wanted::Packed(_, has) => return refuse(Refusal::ClassMismatch { has }),
            Wanted::New(_) if self.jobs.len() >= JOBS_MAX => {
                return refuse(LimitKind::Jobs.exceeded(JOBS_MAX as u64));
            }
            Wanted::New(key) => return over(JOB_COST + KEY_COST + key.len() as u64).and_then(refuse),
        };
        if !lock.is_job() {
            return refuse(Refusal::ClassMismatch { has: lock.class });
        }
        let paused = self.service.pause_of(&lock.key).map(|mark| Refusal::paused(&mark.by, &mark.reason));
        let Some((epoch, run)) = self.jobs.run_of(&lock.key, &wish.slot) else {
            let forgotten =
                self.jobs.has_forgotten(&lock.key, &wish.slot).then(|| slot_is_forgotten(&wish.slot));
            return forgotten.or(paused).or_else(|| over(0)).and_then(refuse);
        };
        if wish.tries > run.exhausts()
            || (run.state == RunState::Done && self.mutants.has(Mutant::LateHostRunsAgain))
        {
            return paused.and_then(refuse);
        }
        let session = self.id(self.sessions.records[owner].opened);
        let row = Box::new(run.row(&lock.key, epoch, self.calendar, at.clock_ms));
        Some((outcome_after(run), Reply::SlotOver { session, ticket, run: row }))
    }

    /// The bytes that a run of a slot adds, without its owner tag.
    pub(crate) fn cost_of_slot(&self, key: &Key, slot: &Name) -> u64 {
        if self.jobs.run_of(key, slot).is_some() || self.jobs.has_forgotten(key, slot) {
            return 0;
        }
        let of_job = if self.jobs.share_of(key) == 0 { JOB_COST + KEY_COST + key.len() as u64 } else { 0 };
        of_job + SLOT_COST + slot.len() as u64
    }

    /// Whether an open claim asked for the same slot as this request, or both for none.
    pub(crate) fn bids_alike(&self, claim: Slot, wish: Option<&SlotWish>) -> bool {
        self.jobs.bids.get(&claim).map(|bid| (&bid.slot, bid.tries))
            == wish.map(|wish| (&wish.slot, wish.tries))
    }

    /// A new claim asks for a slot. A new key becomes a job by it.
    #[cold]
    pub(crate) fn place_bid(
        &mut self,
        at: When,
        lock: Slot,
        claim: Slot,
        SlotWish { slot, tries, .. }: SlotWish,
    ) {
        let record = &mut self.locks.records[lock];
        self.access.count(None, &record.key, Use::Kept, i64::from(!record.is_job()));
        record.role = Role::Job;
        let is_new = self.jobs.add_bid(claim, Bid { lock, slot, tries, asked: at.revision });
        assert!(is_new, "a command makes one claim");
    }

    /// Whether a claim that holds its key is that of a job whose run has not started.
    #[inline]
    pub(crate) fn is_offered(&self, claim: Slot) -> bool {
        let lock = &self.locks.records[self.claims.records[claim].lock];
        lock.is_job() && self.jobs.newest(&lock.key).is_none_or(|(_, run)| run.state != RunState::Running)
    }

    /// A holder is told of its grant. If that is news of a run, the try counts from here: a host that dies reports nothing.
    #[inline]
    pub(crate) fn start_run(&mut self, at: When, claim: Slot) {
        if self.is_offered(claim) {
            self.count_try(at, claim);
        }
    }

    #[cold]
    fn count_try(&mut self, at: When, claim: Slot) {
        let Bid { lock, slot, .. } = self.jobs.bids[&claim].clone();
        let Lock { key, epoch, .. } = &self.locks.records[lock];
        let before = self.jobs.run_of(key, &slot);
        let (tries, stops) = before.map_or((0, 0), |(_, run)| (run.tries, run.stops));
        let first = before.map_or((*epoch, at.clock_ms), |(epoch, run)| run.first(epoch));
        let first = (self.version >= ClusterVersion::SERVICE).then_some(first);
        let owner = self.sessions.records[self.claims.records[claim].session].owner.clone();
        let (key, epoch, kept) = (&key.clone(), *epoch, self.kept());
        self.expectations.change(key, |record| record.remarks.retain(|remark| remark.slot != slot));
        let (state, tries) = (RunState::Running, tries.saturating_add(1));
        self.record_run(key, epoch, Run { slot, state, tries, stops, owner, clock_ms: at.clock_ms, first });
        self.count_kept(key, kept);
    }

    /// Records the result of a run and releases its key, in one step.
    pub(crate) fn finish_run(
        &mut self,
        at: When,
        by: ByHolder,
        (status, stopped): (u8, bool),
        effects: &mut Vec<Effect>,
    ) {
        let is_no_run = |m: &Machine, claim: Slot| {
            let lock = &m.locks.records[m.claims.records[claim].lock];
            (!lock.is_job()).then_some(Refusal::ClassMismatch { has: lock.class })
        };
        let purpose = Purpose::FinishRun { holds: by.holds, status, stopped };
        let Some(claim) = self.accept_from_holder(by, purpose, is_no_run, effects) else { return };
        self.start_run(at, claim);
        self.settle_run(
            at,
            self.claims.records[claim].lock,
            RunState::of_status(status),
            stopped && status != 0,
        );
        self.release_held(at, claim, effects);
    }

    /// Gives a job's newest run its result, unless it has one. One that was `stopped` is no try, so many times.
    fn settle_run(&mut self, at: When, lock: Slot, state: RunState, stopped: bool) -> (Epoch, Run) {
        let key = &self.locks.records[lock].key;
        let (epoch, run) = self.jobs.newest(key).expect("a job was granted once, at least");
        if run.state != RunState::Running {
            return (epoch, run.clone());
        }
        let is_excused = stopped && run.stops < STOPS_MAX;
        let is_no_try = is_excused || (state == RunState::Lost && self.mutants.has(Mutant::LostRunIsNoTry));
        let (tries, stops) = (run.tries.saturating_sub(is_no_try.into()), run.stops + u8::from(is_excused));
        let run = Run { state, tries, stops, clock_ms: at.clock_ms, ..run.clone() };
        let (key, kept) = (&key.clone(), self.kept());
        self.record_run(key, epoch, run.clone());
        self.count_kept(key, kept);
        (epoch, run)
    }

    /// The holder has left a job's key. Answers all that waited for its slot and are not to run it.
    #[cold]
    pub(crate) fn end_run(&mut self, at: When, lock: Slot, effects: &mut Vec<Effect>) {
        let unreported =
            if self.mutants.has(Mutant::LostRunIsDone) { RunState::Done } else { RunState::Lost };
        let (epoch, run) = self.settle_run(at, lock, unreported, false);
        if run.state == RunState::Done && self.mutants.has(Mutant::WaitersRunAgain) {
            return;
        }
        let row = Box::new(run.row(&self.locks.records[lock].key, epoch, self.calendar, at.clock_ms));
        let purpose = Purpose::Run { job: row.key.as_bytes(), slot: &row.slot };
        for claim in self.jobs.bidders(lock, &run.slot, run.exhausts()) {
            self.claims.dequeue(&mut self.locks.records[lock].queue, claim);
            let (session, ticket) = self.finish_waiter_of(claim, outcome_after(&run), purpose);
            effects.push(Effect::SlotOver { session, ticket, run: row.clone() });
        }
    }

    /// Whether a job has a run, and is held while that is under way.
    pub(crate) fn runs_fit(&self, lock: &Lock) -> bool {
        let fits = |(_, run): (_, &Run)| run.state != RunState::Running || lock.holder != NONE;
        !lock.is_job() || self.jobs.newest(&lock.key).is_some_and(fits)
    }

    /// Whether a claim has a bid exactly if its key is a job, and a holder runs its slot or may still take its offer.
    pub(crate) fn bid_fits(&self, slot: Slot, claim: &Claim) -> bool {
        let (lock, on_offer) = (&self.locks.records[claim.lock], claim.flags & flag::ON_OFFER != 0);
        let Some(bid) = self.jobs.bids.get(&slot) else {
            return !lock.is_job() && (!on_offer || self.is_worth_an_offer(claim));
        };
        let fits = |(_, run): (_, &Run)| {
            if run.state == RunState::Running { run.slot == bid.slot } else { on_offer }
        };
        lock.is_job()
            && !claim.is_shared()
            && (claim.state == State::Queued || self.jobs.newest(&lock.key).is_some_and(fits))
    }
}
