//! Works out which runs of a job were missed, from the record that the cluster keeps (`docs/use/once.md`).

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::time::SystemTime;

use jiff::Timestamp;
use palisade_types::schedules::{JobRecord, JobSchedule, RemarkKind, RunTimes};
use palisade_types::slot_time::SlotTime;
use palisade_types::{CompactSort, Diagnostic, Key, Name, RunState};

use super::schedule::{slot_name, slot_time};
use super::timetable;

const MINUTE_MS: u64 = 60_000;
/// A run whose name is not a time counts for a slot that is due at most this much later, because clocks differ.
const EARLY_MS: u64 = 5 * MINUTE_MS;
/// The grace of a job that has always started on time.
const GRACE_MS: u64 = 60 * MINUTE_MS;
/// The grace follows from so many slots, once at least `STARTS_MIN` of them have run.
const STARTS: usize = 10;
const STARTS_MIN: usize = 3;
const SLOTS_SHOWN: usize = 10;

/// A job's schedule and its recent slots. Use it to find out whether a run did not happen.
///
/// Times are milliseconds since 1970, by the cluster's clock.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct JobReport {
    /// The job's key.
    pub key: Key,
    /// The time of the report.
    pub now_ms: u64,
    /// The schedule that the cluster has stored.
    pub schedule: Option<JobSchedule>,
    /// Whether an operator has set or removed the schedule, and no host has stored one since.
    pub is_declared: bool,
    /// Why the schedule cannot be monitored, such as a time zone that this host lacks.
    pub not_monitored: Option<Diagnostic>,
    /// When the next run is due. `None` if the job is paused or is not monitored.
    pub next_due_ms: Option<u64>,
    /// The latest slot that did not run, until that slot or a newer slot starts. `None` while the job is paused.
    pub missed: Option<SlotReport>,
    /// The last ten slots, newest first, including those that did not run.
    pub slots: Vec<SlotReport>,
}

/// One slot in a [`JobReport`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct SlotReport {
    /// The slot's name. A missed slot has the name that a [`crate::Schedule`] would give it.
    pub slot: String,
    /// What became of the slot.
    pub state: SlotState,
    /// When the slot was due. For a slot with another kind of name, when a host first started it or asked for it.
    pub time_ms: u64,
    /// The processes that outlived the slot's command, and were killed. Only the latest such run has them.
    pub killed: Option<Name>,
    /// The processes that kept the run from ending, because its host could not kill them.
    pub unkillable: Option<Name>,
}

/// What became of a slot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum SlotState {
    /// The slot has started, and its last run has this state.
    Started(RunState),
    /// No host started the slot within its grace.
    Missed,
    /// Hosts asked for the slot while another slot was running, and then stopped waiting.
    GivenUp,
}

impl SlotState {
    /// The name of the state in JSON.
    pub fn word(self) -> &'static str {
        match self {
            SlotState::Started(state) => state.word(),
            SlotState::Missed => "missed",
            SlotState::GivenUp => "given_up",
        }
    }
}

fn due_of(slot: &str) -> Option<u64> {
    Some(slot_time(slot)?.duration_since(SystemTime::UNIX_EPOCH).ok()?.as_millis() as u64)
}

fn slot_report(slot: String, state: SlotState, time_ms: u64) -> SlotReport {
    SlotReport { slot, state, time_ms, killed: None, unkillable: None }
}

#[doc(hidden)]
impl From<JobRecord> for JobReport {
    /// May read the file of a time zone.
    fn from(record: JobRecord) -> JobReport {
        let (mut slots, expectation) = (slots_on_record(&record), &record.expectation);
        let verdict = expectation.schedule.as_ref().map(|schedule| check(&record, schedule));
        let missed = match &verdict {
            _ if record.is_paused => None,
            Some(Ok(verdict)) => {
                verdict.missed.last().filter(|due| verdict.last_start < **due).map(|due| missed(*due))
            }
            None if expectation.is_declared => None,
            _ => last_given_up(&record),
        };
        if let Some(Ok(verdict)) = &verdict {
            let unnamed: Vec<SlotReport> = (verdict.missed.iter().map(|due| self::missed(*due)))
                .filter(|missed| slots.iter().all(|it| it.slot != missed.slot))
                .collect();
            slots.extend(unnamed);
        }
        // A slot that was given up says more than the miss that it causes.
        let missed =
            missed.map(|missed| slots.iter().find(|it| it.slot == missed.slot).cloned().unwrap_or(missed));
        slots.compact_sort_by(|a, b| Reverse(a.time_ms).cmp(&Reverse(b.time_ms)));
        slots.truncate(SLOTS_SHOWN);
        let (next_due_ms, not_monitored) = match verdict {
            Some(Ok(verdict)) => ((!record.is_paused).then_some(verdict.next_due), None),
            verdict => (None, verdict.and_then(Result::err)),
        };
        let JobRecord { key, now_ms, expectation, .. } = record;
        let (now_ms, schedule, is_declared) =
            (now_ms.unwrap_or(0), expectation.schedule, expectation.is_declared);
        JobReport { key, now_ms, schedule, is_declared, not_monitored, next_due_ms, missed, slots }
    }
}

fn missed(due: u64) -> SlotReport {
    let time = Timestamp::from_millisecond(due.cast_signed()).unwrap_or_default();
    slot_report(slot_name(time), SlotState::Missed, due)
}

/// The slots that have run, and those that were given up.
fn slots_on_record(record: &JobRecord) -> Vec<SlotReport> {
    let report =
        |slot: &Name, state, time| slot_report(slot.to_string(), state, due_of(slot).unwrap_or(time));
    let started = |run: &RunTimes| report(&run.slot, SlotState::Started(run.state), run.first_ms);
    let mut slots: Vec<SlotReport> = record.runs.iter().map(started).collect();
    for remark in &record.expectation.remarks {
        match (remark.kind, slots.iter_mut().find(|it| it.slot == *remark.slot)) {
            (RemarkKind::NotStarted, _) => slots.push(report(&remark.slot, SlotState::GivenUp, remark.at_ms)),
            (RemarkKind::Killed, Some(slot)) => slot.killed.clone_from(&remark.processes),
            (RemarkKind::Unkillable, Some(slot)) => slot.unkillable.clone_from(&remark.processes),
            (_, None) => {}
        }
    }
    slots
}

/// Without a schedule, only a slot that was given up is known to be missed.
fn last_given_up(record: &JobRecord) -> Option<SlotReport> {
    let last = record.expectation.remarks.iter().rfind(|it| it.kind == RemarkKind::NotStarted)?;
    let is_older = |run: &RunTimes| match SlotTime::of(&run.slot).zip(SlotTime::of(&last.slot)) {
        Some((time, given_up)) if time.precedes(given_up) => true,
        _ => run.first_ms <= last.at_ms,
    };
    let is_latest = last.at_ms >= record.expectation.since_ms && record.runs.iter().all(is_older);
    is_latest.then(|| slot_report(last.slot.to_string(), SlotState::GivenUp, last.at_ms))
}

struct Verdict {
    /// The times of the slots that were missed, ascending.
    missed: Vec<u64>,
    /// The latest time for which a run counts.
    last_start: u64,
    next_due: u64,
}

/// A run, as it counts for the schedule.
struct Start {
    /// The run counts for the last slot that was due by this time.
    counts_at: u64,
    /// The time in the slot's name.
    named: Option<u64>,
    began: u64,
}

fn check(record: &JobRecord, schedule: &JobSchedule) -> Result<Verdict, Diagnostic> {
    let now = record.now_ms.ok_or("the cluster does not know the date yet")?;
    let next_due = timetable::around(schedule, now, 0)?.last().copied().unwrap_or(now);
    // A declared grace can be longer than many intervals.
    let times = timetable::around(schedule, now, schedule.grace_ms.unwrap_or(0))?;
    let early = times.windows(2).map(|pair| (pair[1] - pair[0]) / 2).fold(EARLY_MS, u64::min);
    let interval = |at: u64| times.partition_point(|due| *due <= at + early);
    let own_start = |run: &RunTimes| (!is_backfill(run, record)).then_some(run.first_ms);
    let mut taken: BTreeSet<usize> = record.runs.iter().filter_map(own_start).map(interval).collect();
    let usual_lag = usual_lag(record);
    let start = |run: &RunTimes| {
        let caught_up = || usual_start(run, usual_lag?).filter(|at| taken.insert(interval(*at)));
        let named = due_of(&run.slot);
        let at = named.or_else(caught_up).or_else(|| own_start(run))?;
        Some(Start { counts_at: at + early, named, began: run.first_ms })
    };
    let starts: Vec<Start> = record.runs.iter().rev().filter_map(start).collect();
    let counted = record.runs.iter().filter(|run| due_of(&run.slot).is_some() || !is_backfill(run, record));
    // The record may lack the runs of the slots that were due before its oldest slot.
    let oldest = counted.map(|run| due_of(&run.slot).unwrap_or(run.last_ms)).min();
    let horizon = oldest.filter(|_| record.has_older_runs).unwrap_or(0);
    let (mut missed, mut delays) = (Vec::new(), Vec::<Option<u64>>::new());
    for pair in times.windows(2) {
        let (due, next) = (pair[0], pair[1]);
        let first = starts.iter().filter(|it| (due..next).contains(&it.counts_at)).min_by_key(|it| it.began);
        let grace = schedule.grace_ms.unwrap_or_else(|| learned_grace(&delays).min((next - due) / 2));
        let is_judged = due > horizon.max(record.expectation.since_ms) && !record.is_paused;
        if first.is_none() && is_judged && now > due.saturating_add(grace) {
            missed.push(due);
        }
        // A slot that was caught up after the next one was due says nothing about the scheduler's delay.
        let first = first.filter(|it| it.began < next);
        delays.push(first.map(|it| it.began.saturating_sub(it.named.unwrap_or(due))));
    }
    // A run that was started by name, far ahead of its time, does not hide the misses before it.
    let started = starts.iter().map(|it| it.counts_at).filter(|at| *at <= next_due + early);
    Ok(Verdict { missed, last_start: started.max().unwrap_or(0), next_due })
}

/// Whether a later slot had started before this one. When such a run started says nothing about the schedule.
fn is_backfill(run: &RunTimes, record: &JobRecord) -> bool {
    let mut before =
        record.runs.iter().filter(|it| it.first_ms < run.first_ms).filter_map(|it| SlotTime::of(&it.slot));
    SlotTime::of(&run.slot).is_some_and(|own| before.any(|other| own.precedes(other)))
}

/// How long after the time in its name a run has started, and the length of that period.
fn lag(run: &RunTimes) -> Option<(i64, u64)> {
    let time = SlotTime::of(&run.slot)?;
    Some((run.first_ms.checked_signed_diff(time.start * MINUTE_MS)?, time.minutes * MINUTE_MS))
}

/// The median, because a job may well name its slots by yesterday's date.
fn usual_lag(record: &JobRecord) -> Option<i64> {
    let in_order = record.runs.iter().filter(|run| !is_backfill(run, record));
    let mut lags: Vec<i64> = in_order.filter_map(|run| Some(lag(run)?.0)).collect();
    lags.compact_sort_by(Ord::cmp);
    lags.get(lags.len().saturating_sub(1) / 2).copied()
}

/// When a run that catches up on an earlier period would have started in that period.
fn usual_start(run: &RunTimes, usual_lag: i64) -> Option<u64> {
    let (lag, period) = lag(run)?;
    let periods = u64::try_from(lag - usual_lag).ok()? / period;
    run.first_ms.checked_sub(periods * period).filter(|_| periods > 0)
}

/// `delays` has how late each earlier slot started, oldest first.
fn learned_grace(delays: &[Option<u64>]) -> u64 {
    let recent = || delays.iter().rev().take(STARTS).flatten();
    match recent().max() {
        Some(worst) if recent().count() >= STARTS_MIN => GRACE_MS + 2 * worst,
        _ => u64::MAX,
    }
}
