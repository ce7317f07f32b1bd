//! The records of jobs that run once: the last run of each slot, and the slot that each claim asks for.
//!
//! A job's runs hold its key one after the other, so their epochs are the order in which they ended.

mod forgetting;

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use palisade_types::limits::{JOB_COST, KEY_COST, SLOT_COST};
use palisade_types::slot_time::SlotTime;
use palisade_types::{Epoch, Key, Name, Revision, RunState, SlotRun};

use crate::containers::frozen::FreezableMap;
use crate::containers::garbage::Garbage;
use crate::containers::prefix::with_prefix;
use crate::containers::slab::Slot;
use crate::records::calendar::Calendar;
use crate::records::forgotten::Forgotten;
use crate::records::locks::bytes_of;
pub(crate) use forgetting::Among;

/// The last run of a slot.
#[derive(Clone)]
pub(crate) struct Run {
    pub(crate) slot: Name,
    pub(crate) state: RunState,
    pub(crate) tries: u16,
    /// Starts that are no tries, because they were stopped from outside.
    pub(crate) stops: u8,
    pub(crate) owner: Option<Name>,
    /// When it came into this state.
    pub(crate) clock_ms: u64,
    /// The epoch and the clock at which the slot first ran. Older snapshots lack them, so they are kept only from
    /// [`palisade_types::ClusterVersion::SERVICE`] on.
    pub(crate) first: Option<(Epoch, u64)>,
}

impl Run {
    pub(crate) fn bytes(&self) -> u64 {
        SLOT_COST + self.slot.len() as u64 + bytes_of(self.owner.as_ref())
    }

    /// What is known of the first run of the slot, if this run has this epoch.
    pub(crate) fn first(&self, epoch: Epoch) -> (Epoch, u64) {
        self.first.unwrap_or((epoch, self.clock_ms))
    }

    /// A second attempt is the usual takeover, and nobody is called while it runs. A later one stands for the failures
    /// before it, whose record it has replaced.
    fn is_failure(&self) -> bool {
        match self.state {
            RunState::Running => self.tries > 2,
            RunState::Done => false,
            RunState::Failed(_) | RunState::Lost => true,
        }
    }

    /// Claims that allow at most this many tries have nothing left to wait for.
    pub(crate) fn exhausts(&self) -> u16 {
        match self.state {
            RunState::Running => 0,
            RunState::Done => u16::MAX,
            RunState::Failed(_) | RunState::Lost => self.tries,
        }
    }

    pub(crate) fn row(&self, key: &Key, epoch: Epoch, calendar: Calendar, now: u64) -> SlotRun {
        let Run { slot, state, tries, owner, clock_ms, .. } = self.clone();
        SlotRun { key: key.clone(), slot, state, tries, epoch, owner, ago_ms: calendar.ago(now, clock_ms) }
    }
}

/// Whether a slot is older than another. Each comes with the epoch of its first run, which decides unless both are named
/// by dates: a missed day may first run after a later one.
fn is_older((slot, first): (&str, Epoch), (other, other_first): (&str, Epoch)) -> bool {
    let is_date = |name: &str| {
        matches!(name.as_bytes(), [b'0'..=b'9', b'0'..=b'9', b'0'..=b'9', b'0'..=b'9', b'-', ..])
    };
    if is_date(slot) && is_date(other) && slot.len() == other.len() {
        slot < other
    } else {
        first < other_first
    }
}

/// The indexes of one job's runs.
#[derive(Default)]
struct Job {
    by_slot: BTreeMap<Name, Epoch>,
    /// The slots whose names have a [`SlotTime`], by its start.
    by_time: BTreeSet<(u64, Epoch)>,
    /// Successes are counted apart, so that no number of failures makes a job forget one.
    done: BTreeSet<Epoch>,
    undone: BTreeSet<Epoch>,
    /// The failures that no success of a newer slot has followed, each with its slot and that slot's first epoch.
    failures: BTreeMap<Epoch, (Name, Epoch)>,
    /// The [`Run::first`] with the lowest epoch. Clocks do not say which is the earliest, because the date may jump.
    first: Option<(Epoch, u64)>,
    is_paused: bool,
    /// Of its runs and its traces.
    slot_bytes: u64,
}

impl Job {
    fn has_failed(&self) -> bool {
        !self.failures.is_empty() && !self.is_paused
    }

    /// Notes what the newest run means for the job's health.
    fn weigh(&mut self, epoch: Epoch, run: &Run) {
        let first = run.first(epoch);
        self.first = self.first.filter(|known| known.0 <= first.0).or(Some(first));
        if run.is_failure() {
            self.failures.insert(epoch, (run.slot.clone(), first.0));
        } else if run.state == RunState::Done {
            self.failures.retain(|_, (slot, since)| is_older((&run.slot, first.0), (slot, *since)));
        }
    }

    fn like(&mut self, run: &Run) -> &mut BTreeSet<Epoch> {
        if run.state == RunState::Done { &mut self.done } else { &mut self.undone }
    }
}

/// What the claim of a job asks for. The order of the fields is that of the index.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Bid {
    pub(crate) lock: Slot,
    pub(crate) slot: Name,
    /// The claim runs the slot only if that has had fewer tries than this.
    pub(crate) tries: u16,
    pub(crate) asked: Revision,
}

impl Bid {
    pub(crate) fn bytes(&self) -> u64 {
        SLOT_COST + self.slot.len() as u64
    }
}

/// All jobs.
#[derive(Default)]
pub(crate) struct Jobs {
    pub(crate) runs: FreezableMap<(Key, Epoch), Run>,
    pub(crate) forgotten: Forgotten,
    by_key: BTreeMap<Key, Job>,
    /// The jobs with more than one slot, by the number of their slots.
    by_size: BTreeSet<(usize, Key)>,
    /// The jobs that have a failure, and are not paused.
    failed: BTreeMap<Key, ()>,
    /// By their claims.
    pub(crate) bids: FreezableMap<Slot, Bid>,
    /// The reverse: the end of a run finds the waiters of its slot without walking the queue.
    bidders: BTreeMap<Bid, Slot>,
    slot_bytes: u64,
    bid_bytes: u64,
    key_bytes: u64,
}

impl Jobs {
    pub(crate) fn len(&self) -> usize {
        self.by_key.len()
    }

    /// What jobs add to the account of the state.
    pub(crate) fn bytes(&self) -> u64 {
        self.len() as u64 * JOB_COST + self.slot_bytes + self.bid_bytes
    }

    /// What stays when nobody holds or waits: runs, and the records of the keys.
    pub(crate) fn share_bytes(&self) -> u64 {
        self.len() as u64 * (JOB_COST + KEY_COST) + self.key_bytes + self.slot_bytes
    }

    /// The part of [`Jobs::share_bytes`] that one key has.
    pub(crate) fn share_of(&self, key: &Key) -> u64 {
        self.by_key.get(key).map_or(0, |job| JOB_COST + KEY_COST + key.len() as u64 + job.slot_bytes)
    }

    /// The last run of a slot.
    pub(crate) fn run_of(&self, key: &Key, slot: &Name) -> Option<(Epoch, &Run)> {
        let epoch = *self.by_key.get(key)?.by_slot.get(slot)?;
        Some((epoch, &self.runs[&(key.clone(), epoch)]))
    }

    /// The name under which a job knows a slot. Hosts in different zones have different names for one hour.
    pub(crate) fn known_name(&self, key: &Key, lock: Slot, slot: Name) -> Name {
        let hour_of = |slot: &Name| SlotTime::of(slot)?.hour();
        let Some((hour, job)) = hour_of(&slot).zip(self.by_key.get(key)) else { return slot };
        if job.by_slot.contains_key(&slot) || self.has_bidder(lock, &slot) {
            return slot;
        }
        let runs = job.by_time.range((60 * hour, Epoch(0))..(60 * (hour + 1), Epoch(0)));
        let ran = runs.map(|(_, epoch)| &self.runs[&(key.clone(), *epoch)].slot);
        ran.chain(self.awaited(lock)).find(|name| hour_of(name) == Some(hour)).cloned().unwrap_or(slot)
    }

    /// The slots that the claims of a job ask for, each once.
    fn awaited(&self, lock: Slot) -> impl Iterator<Item = &Name> {
        let after = move |slot: &Name| {
            let last = Bid { lock, slot: slot.clone(), tries: u16::MAX, asked: Revision(u64::MAX) };
            self.bidders.range(last..).next().filter(|(bid, _)| bid.lock == lock).map(|(bid, _)| &bid.slot)
        };
        // Every name with a time sorts after this one.
        let first = after(&Name::new("0").expect("a name"));
        core::iter::successors(first, move |slot| after(slot))
    }

    /// The runs of a job's `count` latest slots that are named by a time, and its `count` newest other runs.
    pub(crate) fn latest(&self, key: &Key, count: usize) -> Vec<(Epoch, &Run)> {
        let Some(job) = self.by_key.get(key) else { return Vec::new() };
        let timed = job.by_time.iter().rev().map(|(_, epoch)| (*epoch, &self.runs[&(key.clone(), *epoch)]));
        let others = self.runs_before(key, Epoch(u64::MAX)).filter(|it| SlotTime::of(&it.1.slot).is_none());
        timed.take(count).chain(others.take(count.min(job.by_slot.len() - job.by_time.len()))).collect()
    }

    /// A job's runs below an epoch, newest first.
    pub(crate) fn runs_before(
        &self,
        key: &Key,
        before: Epoch,
    ) -> impl Iterator<Item = (Epoch, &Run)> + use<'_> {
        let runs = self.runs.range((key.clone(), Epoch(0))..(key.clone(), before));
        runs.rev().map(|((_, epoch), run)| (*epoch, run))
    }

    pub(crate) fn newest(&self, key: &Key) -> Option<(Epoch, &Run)> {
        self.runs_before(key, Epoch(u64::MAX)).next()
    }

    pub(crate) fn newest_success(&self, key: &Key) -> Option<(Epoch, &Run)> {
        let epoch = *self.by_key.get(key)?.done.last()?;
        Some((epoch, &self.runs[&(key.clone(), epoch)]))
    }

    /// The last failure that no success of a newer slot has followed.
    pub(crate) fn failure(&self, key: &Key) -> Option<(Epoch, &Run)> {
        let epoch = *self.by_key.get(key)?.failures.last_key_value()?.0;
        Some((epoch, &self.runs[&(key.clone(), epoch)]))
    }

    /// The clock at which a job first ran, if it has never succeeded.
    pub(crate) fn unsuccessful_since(&self, key: &Key) -> Option<u64> {
        Some(self.by_key.get(key).filter(|job| job.done.is_empty())?.first?.1)
    }

    #[cfg(any(test, feature = "sim"))]
    pub(crate) fn paused(&self) -> usize {
        self.by_key.values().filter(|job| job.is_paused).count()
    }

    pub(crate) fn set_paused(&mut self, key: &Key, is_paused: bool) {
        self.by_key.get_mut(key).expect("the key is a job").is_paused = is_paused;
        self.list_if_failed(key);
    }

    /// Counts a run that is still under way as a failure, until its result is recorded.
    pub(crate) fn count_as_failure(&mut self, key: &Key, epoch: Epoch) {
        let run = &self.runs[&(key.clone(), epoch)];
        let failure = (run.slot.clone(), run.first(epoch).0);
        self.by_key.get_mut(key).expect("the key is a job").failures.insert(epoch, failure);
        self.list_if_failed(key);
    }

    fn list_if_failed(&mut self, key: &Key) {
        if self.by_key[key].has_failed() {
            self.failed.insert(key.clone(), ());
        } else {
            self.failed.remove(key);
        }
    }

    pub(crate) fn failed(&self) -> &BTreeMap<Key, ()> {
        &self.failed
    }

    pub(crate) fn keys<'a>(
        &'a self,
        prefix: &'a str,
        after: Option<&str>,
    ) -> impl Iterator<Item = &'a Key> + use<'a> {
        with_prefix(&self.by_key, prefix, after).map(|(key, _)| key)
    }

    /// Makes a run the last of its slot.
    pub(crate) fn record(&mut self, key: &Key, epoch: Epoch, run: Run) {
        if let Some((before, _)) = self.run_of(key, &run.slot) {
            self.forget_run(key, before);
        }
        let job = self.by_key.entry(key.clone()).or_insert_with(|| {
            self.key_bytes += key.len() as u64;
            Job::default()
        });
        job.by_slot.insert(run.slot.clone(), epoch);
        job.by_time.extend(SlotTime::of(&run.slot).map(|time| (time.start, epoch)));
        job.weigh(epoch, &run);
        job.slot_bytes += run.bytes();
        job.like(&run).insert(epoch);
        let slots = job.by_slot.len();
        self.resize(key, slots - 1, slots);
        self.slot_bytes += run.bytes();
        self.runs.insert((key.clone(), epoch), run);
        self.list_if_failed(key);
    }

    fn resize(&mut self, key: &Key, from: usize, to: usize) {
        self.by_size.remove(&(from, key.clone()));
        self.by_size.extend((to > 1).then(|| (to, key.clone())));
    }

    fn forget_run(&mut self, key: &Key, epoch: Epoch) -> Run {
        let run = self.runs.remove(&(key.clone(), epoch)).expect("indexes name runs");
        self.slot_bytes -= run.bytes();
        if let Some(job) = self.by_key.get_mut(key) {
            job.slot_bytes -= run.bytes();
            job.by_slot.remove(&run.slot);
            if let Some(time) = SlotTime::of(&run.slot) {
                job.by_time.remove(&(time.start, epoch));
            }
            job.like(&run).remove(&epoch);
            job.failures.remove(&epoch);
            let slots = job.by_slot.len();
            self.resize(key, slots + 1, slots);
            self.list_if_failed(key);
        }
        run
    }

    /// Forgets a job with all its runs and traces, if the key is one.
    pub(crate) fn forget(&mut self, key: &Key) {
        let Some(job) = self.by_key.remove(key) else { return };
        self.key_bytes -= key.len() as u64;
        self.failed.remove(key);
        self.resize(key, job.by_slot.len(), 0);
        self.remove_traces(key);
        job.by_slot.into_values().for_each(|epoch| drop(self.forget_run(key, epoch)));
    }

    /// False if the claim has a bid already, or another claim has this one.
    pub(crate) fn add_bid(&mut self, claim: Slot, bid: Bid) -> bool {
        self.bid_bytes += bid.bytes();
        self.bidders.insert(bid.clone(), claim).is_none() && self.bids.insert(claim, bid).is_none()
    }

    pub(crate) fn remove_bid(&mut self, claim: Slot) {
        let bid = self.bids.remove(&claim).expect("every claim of a job has a bid");
        self.bid_bytes -= bid.bytes();
        self.bidders.remove(&bid);
    }

    /// The claims for a slot that allow at most so many tries: by that number, then in the order of arrival.
    pub(crate) fn bidders(&self, lock: Slot, slot: &Name, tries: u16) -> Vec<Slot> {
        let bound = |tries, asked| Bid { lock, slot: slot.clone(), tries, asked: Revision(asked) };
        self.bidders.range(bound(0, 0)..=bound(tries, u64::MAX)).map(|(_, claim)| *claim).collect()
    }

    pub(crate) fn has_bidder(&self, lock: Slot, slot: &Name) -> bool {
        let first = Bid { lock, slot: slot.clone(), tries: 0, asked: Revision(0) };
        self.bidders.range(first..).next().is_some_and(|(bid, _)| bid.lock == lock && bid.slot == *slot)
    }

    pub(crate) fn freeze(&mut self) {
        self.runs.freeze();
        self.forgotten.0.freeze();
        self.bids.freeze();
    }

    pub(crate) fn thaw(&mut self, garbage: &mut Garbage) {
        self.runs.thaw(garbage);
        self.forgotten.0.thaw(garbage);
        self.bids.thaw(garbage);
    }

    pub(crate) fn discard(self, garbage: &mut Garbage) {
        self.runs.discard(garbage);
        self.forgotten.0.discard(garbage);
        garbage.add(self.by_size);
        self.bids.discard(garbage);
        garbage.add(self.by_key.into_values().flat_map(|job| job.by_slot));
        garbage.add(self.bidders);
        garbage.add(self.failed);
    }

    #[cfg(any(test, feature = "sim"))]
    pub(crate) fn check(&self) {
        use palisade_types::limits::SLOTS_KEPT;

        for ((key, epoch), run) in self.runs.iter() {
            let job = &self.by_key[key];
            assert_eq!(job.by_slot[&run.slot], *epoch, "a slot has one run on record");
            assert!(if run.state == RunState::Done { &job.done } else { &job.undone }.contains(epoch));
        }
        for job in self.by_key.values() {
            assert!(job.done.len().max(job.undone.len()) <= SLOTS_KEPT && !job.by_slot.is_empty());
            assert_eq!(job.done.len() + job.undone.len(), job.by_slot.len());
            assert_eq!(job.by_time.len(), job.by_slot.keys().filter_map(|slot| SlotTime::of(slot)).count());
            assert!(job.failures.keys().all(|epoch| job.undone.contains(epoch)));
        }
        assert_eq!(self.by_key.values().map(|job| job.by_slot.len()).sum::<usize>(), self.runs.len());
        let has_failed = |key: &&Key| self.by_key[*key].has_failed();
        assert!(self.failed.keys().eq(self.by_key.keys().filter(has_failed)));
        assert_eq!(self.bids.len(), self.bidders.len());
        assert!(self.bids.iter().all(|(claim, bid)| self.bidders[bid] == *claim));
        let traces = self.forgotten.0.values().map(|span| super::forgotten::bytes(span.as_ref()));
        assert_eq!(self.slot_bytes, self.runs.values().map(Run::bytes).chain(traces).sum::<u64>());
        assert_eq!(self.slot_bytes, self.by_key.values().map(|job| job.slot_bytes).sum::<u64>());
        let sizes = self.by_key.iter().map(|(key, job)| (job.by_slot.len(), key.clone()));
        assert!(self.by_size == sizes.filter(|(slots, _)| *slots > 1).collect());
        assert_eq!(self.bid_bytes, self.bids.values().map(Bid::bytes).sum::<u64>());
        assert_eq!(self.key_bytes, self.by_key.keys().map(|key| key.len() as u64).sum::<u64>());
    }
}
