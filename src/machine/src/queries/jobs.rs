//! Listings of jobs and their runs.

use alloc::vec::Vec;
use core::cmp::Reverse;

use palisade_types::schedules::{JobRecord, RemarkKind, RunTimes};
use palisade_types::slot_time::SlotTime;
use palisade_types::{CompactSort, Epoch, Key, SlotRun};

use crate::containers::prefix::with_prefix;
use crate::machine::Machine;
use crate::queries::page::page;

/// The runs in a job's record. The grace of a slot follows from the ten slots before it.
const RUNS_LISTED: usize = 12;
/// A record is much larger than other rows, and a scrape reads all of them.
const RECORDS_MAX: u32 = 100;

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

    /// A page of the jobs with a prefix, from behind `after`, and whether more follow. It includes the jobs that are
    /// expected but have never run. With `expected`, it has only the jobs with a schedule or a remark.
    pub fn list_job_records(
        &self,
        expected: bool,
        prefix: &str,
        after: Option<&str>,
        rows: u32,
        now: u64,
    ) -> (Vec<JobRecord>, bool) {
        let mut stored = with_prefix(&self.expectations.by_key, prefix, after).map(|(key, _)| key).peekable();
        let mut jobs = self.jobs.keys(prefix, after).take(if expected { 0 } else { usize::MAX }).peekable();
        let keys = core::iter::from_fn(|| {
            let key = *stored.peek().into_iter().chain(jobs.peek()).min()?;
            stored.next_if_eq(&key);
            jobs.next_if_eq(&key);
            Some(key)
        });
        page(keys, rows.min(RECORDS_MAX), |key| self.job_record(key, now))
    }

    /// What is known of a job's schedule and its latest runs. The record of any other key is empty.
    pub fn job_record(&self, key: &Key, now: u64) -> JobRecord {
        let date = |stamp| self.calendar.date_of(stamp, 0);
        let mut expectation = self.expectations.by_key.get(key).cloned().unwrap_or_default();
        expectation.since_ms = date(expectation.since_ms);
        expectation.remarks.retain_mut(|remark| {
            remark.at_ms = date(remark.at_ms);
            let is_awaited = |job| self.jobs.has_bidder(job, &remark.slot);
            remark.kind != RemarkKind::NotStarted
                || !self.locks.find_slot(key.as_bytes()).is_some_and(is_awaited)
        });
        let latest = self.jobs.latest(key, RUNS_LISTED + 1).into_iter().map(|(epoch, run)| {
            let (first_ms, last_ms) = (date(run.first(epoch).1), date(run.clock_ms));
            RunTimes { slot: run.slot.clone(), state: run.state, first_ms, last_ms }
        });
        // By the times of their slots, so that a backfill does not push out the recent ones.
        let mut runs: Vec<RunTimes> = latest.collect();
        let time =
            |run: &RunTimes| Reverse(SlotTime::of(&run.slot).map_or(run.last_ms, |it| it.start * 60_000));
        runs.compact_sort_by(|a, b| time(a).cmp(&time(b)));
        let has_older_runs = runs.len() > RUNS_LISTED || self.jobs.forgotten.of_job(key).next().is_some();
        runs.truncate(RUNS_LISTED);
        let (now_ms, is_paused) = (self.calendar.known_date_of(now), self.service.pause_of(key).is_some());
        JobRecord { key: key.clone(), now_ms, is_paused, expectation, runs, has_older_runs }
    }
}
