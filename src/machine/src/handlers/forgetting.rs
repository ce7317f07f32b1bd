//! Makes room for the slots of jobs. A slot that is forgotten for that never runs again (`docs/use/once.md`).

use alloc::format;
use alloc::vec::Vec;

use palisade_types::{BadRequestKind, ClusterVersion, Epoch, Explain, Key, LimitKind, Name, Refusal};

use crate::machine::Machine;
use crate::records::jobs::{Among, Run};

pub(crate) fn slot_is_forgotten(slot: &Name) -> Refusal {
    BadRequestKind::SlotForgotten
        .refusal(format!("{slot} may have run already").hint("to run such an old slot, use another key"))
}

impl Machine {
    /// Makes a run the last of its slot, and forgets another slot if the job then has too many.
    pub(crate) fn record_run(&mut self, key: &Key, epoch: Epoch, run: Run) {
        self.jobs.record(key, epoch, run);
        match self.jobs.excess(key) {
            Some(among) if self.version >= ClusterVersion::TRACES => self.jobs.forget_slot(key, among),
            Some(among) => self.jobs.forget_without_trace(key, among),
            None => {}
        }
    }

    /// Forgets slots of the largest jobs while a quota has no room for this slot. True if that has freed as much as the
    /// slot takes, so that the slot may run even under a quota that was lowered.
    #[cold]
    pub(crate) fn make_room(&mut self, key: &Key, slot: &Name) -> bool {
        if self.version < ClusterVersion::TRACES {
            return self.jobs.is_at_limit(key);
        }
        let (cost, before) = (self.cost_of_slot(key, slot), self.jobs.share_bytes());
        while self.jobs.share_bytes() + cost > before {
            let Some(job) = self.job_in_the_way(key, cost) else { return false };
            let kept = self.kept();
            self.jobs.forget_slot(&job, Among::All);
            self.count_kept(&job, kept);
        }
        true
    }

    /// The largest job that counts toward all the quotas that lack these bytes.
    fn job_in_the_way(&self, key: &Key, cost: u64) -> Option<Key> {
        let full = self.access.prefixes_without_room(key, cost);
        if full.is_empty() {
            self.over_share(LimitKind::JobBytes, self.jobs.share_bytes() + cost)?;
        }
        self.jobs.largest().find(|job| full.iter().all(|prefix| self.access.charges(prefix, job))).cloned()
    }

    /// Jobs begin to keep traces of the slots that they forget.
    pub(crate) fn begin_traces(&mut self) {
        let full: Vec<Key> = self.jobs.largest().filter(|key| self.jobs.is_at_limit(key)).cloned().collect();
        for key in full {
            let kept = self.kept();
            self.jobs.add_floor(&key);
            self.count_kept(&key, kept);
        }
    }
}
