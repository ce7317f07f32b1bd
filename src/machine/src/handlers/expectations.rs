//! Stores the schedules of jobs, and the remarks on their slots (`docs/use/once.md`).

use alloc::format;

use palisade_types::limits::EXPECTATION_BYTES_MAX;
use palisade_types::schedules::{Expectation, JobChange, JobSchedule, JobUpdate, Remark, RemarkKind};
use palisade_types::{Caller, ClusterVersion, Epoch, Key, LimitKind, Name, Refusal, Revision, RunState};

use crate::containers::slab::{NONE, Slot};
use crate::machine::Machine;
use crate::records::past::When;
use crate::records::tally::Use;

pub(crate) fn too_early() -> Refusal {
    Refusal::bad_request("the cluster's version does not store schedules yet")
}

pub(crate) fn is_a_lock() -> Refusal {
    Refusal::bad_request("the key is a lock, so no job can run under it")
}

/// Slots from before a change of the schedule are never missed.
fn store(record: &mut Expectation, schedule: Option<JobSchedule>, is_declared: bool, now: u64) {
    let times = |it: &Option<JobSchedule>| it.as_ref().map(|it| (it.expression.clone(), it.zone.clone()));
    if times(&record.schedule) != times(&schedule) {
        record.since_ms = now;
    }
    (record.schedule, record.is_declared) = (schedule, is_declared);
}

/// A host knows neither the grace, nor in some containers the name of its zone, so the stored ones stay.
fn announce(record: &mut Expectation, schedule: JobSchedule, replaces: bool, now: u64) {
    if replaces || (record.schedule.is_none() && !record.is_declared) {
        let (zone, grace_ms) =
            record.schedule.as_ref().map_or((None, None), |it| (it.zone.clone(), it.grace_ms));
        store(
            record,
            Some(JobSchedule::new(schedule.expression, schedule.zone.or(zone), grace_ms)),
            false,
            now,
        );
    }
}

/// What an announcement does in the logs of cluster version 11.
fn announce_at_11(record: &mut Expectation, schedule: JobSchedule, replaces: bool, now: u64) {
    let is_better = |stored: &JobSchedule| match (&stored.zone, &schedule.zone) {
        (Some(_), None) => false,
        (None, Some(_)) => true,
        _ => replaces,
    };
    if !record.is_declared && record.schedule.as_ref().is_none_or(is_better) {
        store(record, Some(schedule), false, now);
    }
}

impl Machine {
    pub(crate) fn update_job(
        &mut self,
        at: When,
        caller: &Caller,
        update: JobUpdate,
    ) -> Result<Revision, Refusal> {
        if self.version < ClusterVersion::SCHEDULES {
            return Err(too_early());
        }
        self.must(caller, update.need())?;
        let JobUpdate { key, change } = update;
        let is_schedule =
            matches!(change, JobChange::Announce { .. } | JobChange::Declare { schedule: Some(_) });
        let is_new =
            is_schedule && !self.expectations.by_key.contains_key(&key) && self.jobs.newest(&key).is_none();
        // The quota already bounds the number of jobs that have run.
        self.access.over_prefix(&key, Use::Schedule, is_new.into()).map_or(Ok(()), Err)?;
        let kept = self.kept();
        let fits = match change {
            JobChange::Announce { schedule, replaces } => {
                let announce = if self.version >= ClusterVersion::TRACES { announce } else { announce_at_11 };
                self.expectations.change(&key, |record| announce(record, schedule, replaces, at.clock_ms))
            }
            JobChange::Declare { schedule: Some(_) }
                if self.jobs.newest(&key).is_none() && self.describe(&key, at.clock_ms).class.is_some() =>
            {
                return Err(is_a_lock());
            }
            JobChange::Declare { schedule } => self.declare(at, caller, &key, schedule, true),
            JobChange::Undeclare => {
                let mut schedule = self.expectations.by_key.get(&key).and_then(|it| it.schedule.clone());
                schedule.iter_mut().for_each(|it| it.grace_ms = None);
                self.declare(at, caller, &key, schedule, false)
            }
            JobChange::Processes { epoch, are_alive, names } => {
                self.note_processes(at, &key, epoch, are_alive, names)
            }
        };
        self.count_kept(&key, kept);
        if fits { Ok(at.revision) } else { Err(LimitKind::JobBytes.exceeded(EXPECTATION_BYTES_MAX)) }
    }

    fn declare(
        &mut self,
        at: When,
        caller: &Caller,
        key: &Key,
        schedule: Option<JobSchedule>,
        is_declared: bool,
    ) -> bool {
        let detail = match &schedule {
            _ if !is_declared => "the schedule of its hosts".into(),
            Some(it) => format!("schedule {} in {}", it.expression, it.zone.as_deref().unwrap_or("no zone")),
            None => "no runs".into(),
        };
        // Nothing but a job can be retired, so a key that has never run must not keep a record.
        let is_declared = is_declared && (schedule.is_some() || self.jobs.newest(key).is_some());
        let fits = self.expectations.change(key, |record| store(record, schedule, is_declared, at.clock_ms));
        if fits {
            let row = self.audit("job-expected", caller);
            (row.key, row.detail) = (Some(key.clone()), detail);
        }
        fits
    }

    /// A report that arrives after the slot has run again is dropped.
    fn note_processes(&mut self, at: When, key: &Key, epoch: Epoch, are_alive: bool, names: Name) -> bool {
        let Some(run) = self.jobs.runs.get(&(key.clone(), epoch)) else { return true };
        let kind = if are_alive { RemarkKind::Unkillable } else { RemarkKind::Killed };
        let remark = Remark { kind, slot: run.slot.clone(), at_ms: at.clock_ms, processes: Some(names) };
        let fits = self.expectations.remark(key, remark);
        self.fail_if_unkillable(key);
        fits
    }

    /// A run whose processes cannot be killed keeps its key, and counts as a failure meanwhile.
    pub(crate) fn fail_if_unkillable(&mut self, key: &Key) {
        let Some((epoch, run)) = self.jobs.newest(key) else { return };
        let mut remarks = self.expectations.by_key.get(key).into_iter().flat_map(|record| &record.remarks);
        if run.state == RunState::Running
            && remarks.any(|it| it.kind == RemarkKind::Unkillable && it.slot == run.slot)
        {
            self.jobs.count_as_failure(key, epoch);
        }
    }

    /// A host asks for a slot. If it has to wait for another slot, it may give up, and the slot would leave no trace.
    #[cold]
    pub(crate) fn note_request(&mut self, at: When, job: Slot, slot: &Name) {
        let lock = &self.locks.records[job];
        if self.version >= ClusterVersion::SCHEDULES
            && lock.is_job()
            && lock.holder != NONE
            && self.jobs.run_of(&lock.key, slot).is_none()
            && !self.jobs.has_forgotten(&lock.key, slot)
            && self.service.pause_of(&lock.key).is_none()
        {
            let remark = Remark {
                kind: RemarkKind::NotStarted,
                slot: slot.clone(),
                at_ms: at.clock_ms,
                processes: None,
            };
            let (key, kept) = (lock.key.clone(), self.kept());
            self.expectations.remark(&key, remark);
            self.count_kept(&key, kept);
        }
    }
}
