//! Listings of jobs and their runs.

use alloc::vec::Vec;

use palisade_types::{Epoch, Key, SlotRun};

use crate::machine::Machine;
use crate::queries::page::page;

impl Machine {
    /// A page of a job's slots, newest run first, from below an epoch, and whether more follow.
    pub fn list_runs(
        &self,
        key: &Key,
        before: Option<Epoch>,
        rows: u32,
        clock_ms: u64,
    ) -> (Vec<SlotRun>, bool) {
        let runs = self.jobs.runs_before(key, before.unwrap_or(Epoch(u64::MAX)));
        page(runs, rows, |(epoch, run)| run.row(key, epoch, self.calendar, clock_ms))
    }

    /// A page of the jobs with a prefix, from behind `after`, each with its newest run, and whether more follow.
    pub fn list_jobs(
        &self,
        prefix: &str,
        after: Option<&str>,
        rows: u32,
        clock_ms: u64,
    ) -> (Vec<SlotRun>, bool) {
        let jobs = self.jobs.keys(prefix, after).filter_map(|key| Some((key, self.jobs.newest(key)?)));
        page(jobs, rows, |(key, (epoch, run))| run.row(key, epoch, self.calendar, clock_ms))
    }
}
