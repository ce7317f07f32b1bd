//! Which slot a job forgets next, and what it keeps of that slot.

use alloc::vec::Vec;

use palisade_types::limits::SLOTS_KEPT;
use palisade_types::slot_time::SlotTime;
use palisade_types::{Epoch, Key, Name, RunState};

use super::{Job, Jobs, Run};
use crate::records::forgotten::{self, Forgotten, Trace, can_rise, shape};

/// So many names rise by chance once in half a billion times.
const RISING_MIN: usize = 12;

/// The slots among which a job chooses the one to forget.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Among {
    Done,
    Undone,
    All,
}

impl Among {
    fn has(self, run: &Run) -> bool {
        self == Among::All || (self == Among::Done) == (run.state == RunState::Done)
    }
}

impl Job {
    fn oldest(&self, among: Among) -> Option<Epoch> {
        let done = self.done.first().filter(|_| among != Among::Undone);
        done.into_iter().chain(self.undone.first().filter(|_| among != Among::Done)).min().copied()
    }
}

impl Jobs {
    /// Whether an unknown slot may have run.
    pub(crate) fn has_forgotten(&self, key: &Key, slot: &Name) -> bool {
        self.forgotten.has(key, slot)
    }

    /// The kind of slot of which a job has too many.
    pub(crate) fn excess(&self, key: &Key) -> Option<Among> {
        let job = self.by_key.get(key)?;
        let kinds = [(Among::Done, job.done.len()), (Among::Undone, job.undone.len())];
        kinds.into_iter().find(|(_, count)| *count > SLOTS_KEPT).map(|(among, _)| among)
    }

    /// Whether one more success of a job only replaces its oldest.
    pub(crate) fn is_at_limit(&self, key: &Key) -> bool {
        self.by_key.get(key).is_some_and(|job| job.done.len() == SLOTS_KEPT)
    }

    /// The jobs that have a slot beside their newest, those with the most slots first.
    pub(crate) fn largest(&self) -> impl Iterator<Item = &Key> {
        self.by_size.iter().rev().map(|(_, key)| key)
    }

    /// The slot to forget, and whether the names of its shape rise. It is the slot that ran first. If that is named by a
    /// time, it is the earliest time, so that a backfill does not push out the recent slots.
    fn next_to_forget(&self, key: &Key, among: Among) -> (Epoch, bool) {
        let (job, run) = (&self.by_key[key], |epoch| &self.runs[&(key.clone(), epoch)]);
        let oldest = job.oldest(among).expect("the job has such a slot");
        let name = &run(oldest).slot;
        let is_alike = |run: &Run| among.has(run) && shape(&run.slot).eq(shape(name));
        if SlotTime::of(name).is_some_and(|time| time.is_whole_name) {
            let newest = job.done.last().max(job.undone.last());
            let mut by_time = job.by_time.iter().map(|(_, epoch)| *epoch);
            let earliest = by_time.find(|it| Some(it) != newest && is_alike(run(*it))).unwrap_or(oldest);
            // A span up to the job's latest time could cover slots that are yet to come, as after a mistyped year.
            return (earliest, job.by_time.last().is_some_and(|(_, latest)| *latest != earliest));
        }
        let runs = self.runs_before(key, Epoch(u64::MAX)).filter(|(_, run)| is_alike(run));
        let newest_first: Vec<&Name> = runs.map(|(_, run)| &run.slot).collect();
        (
            oldest,
            can_rise(name) && newest_first.len() >= RISING_MIN && newest_first.is_sorted_by(|a, b| a > b),
        )
    }

    /// Forgets one slot that is not the job's newest.
    pub(crate) fn forget_slot(&mut self, key: &Key, among: Among) {
        let (epoch, rises) = self.next_to_forget(key, among);
        let slot = self.forget_run(key, epoch).slot;
        self.add_trace(self.forgotten.trace(key, &slot, rises));
        // It must follow from the remaining runs, as it does after a snapshot.
        if self.by_key[key].done.is_empty() {
            let first = self.runs_before(key, Epoch(u64::MAX)).map(|(epoch, run)| run.first(epoch)).min();
            self.by_key.get_mut(key).expect("the key is a job").first = first;
        }
    }

    /// Forgets a slot as the logs of cluster versions below 12 expect.
    pub(crate) fn forget_without_trace(&mut self, key: &Key, among: Among) {
        self.forget_run(key, self.by_key[key].oldest(among).expect("the job has such a slot"));
    }

    /// Stands in for the slots that a job at its limit may have forgotten without a trace.
    pub(crate) fn add_floor(&mut self, key: &Key) {
        if let (epoch, true) = self.next_to_forget(key, Among::Done) {
            self.add_trace(Forgotten::floor(key, &self.runs[&(key.clone(), epoch)].slot));
        }
    }

    /// False if the key is not a job.
    pub(crate) fn add_trace(&mut self, (id, span): Trace) -> bool {
        let Some(job) = self.by_key.get_mut(&id.0) else { return false };
        let more = forgotten::bytes(span.as_ref());
        let less = self.forgotten.0.insert(id, span).map_or(0, |before| forgotten::bytes(before.as_ref()));
        job.slot_bytes = job.slot_bytes + more - less;
        self.slot_bytes = self.slot_bytes + more - less;
        true
    }

    pub(super) fn remove_traces(&mut self, key: &Key) {
        let ids: Vec<_> = self.forgotten.of_job(key).map(|(id, _)| id.clone()).collect();
        for id in ids {
            self.slot_bytes -= forgotten::bytes(self.forgotten.0.remove(&id).flatten().as_ref());
        }
    }
}
