//! Chooses the slot of a start by schedule, for the command, the Rust client and the HTTP API (`docs/use/once.md`).

use std::time::{Duration, SystemTime};

use palisade_types::schedules::{JobChange, JobRecord, JobSchedule, RunTimes};
use palisade_types::time::Span;
use palisade_types::{BadRequestKind, Explain, Refusal};

use super::schedule::{Schedule, ScheduleError, slot_name, timestamp};

/// Hosts that one scheduled time has started arrive within this time of each other.
const TOGETHER: Duration = Duration::from_secs(60);

/// What a start by schedule asks for, and what it has to say.
#[derive(Clone, Debug)]
pub struct Start {
    /// The name of the slot.
    pub slot: String,
    /// The schedule that has named the slot. It has the stored zone if the start joins a slot of that zone.
    pub schedule: Schedule,
    /// The time from the start until the next slot is due.
    pub next_in: Duration,
    /// Whether some host had started the slot already.
    pub is_started: bool,
    /// Why the start runs nothing, if it came too late to be one of the hosts that its scheduled time has started.
    pub late: Option<String>,
    /// What a run of the slot changes in the stored schedule.
    pub change: Option<String>,
}

fn run_of<'a>(record: Option<&'a JobRecord>, slot: &str) -> Option<&'a RunTimes> {
    record?.runs.iter().find(|run| run.slot.as_str() == slot)
}

fn text(schedule: &JobSchedule) -> String {
    let zone = schedule.zone.iter().map(|zone| format!(" in {zone}"));
    format!("'{}'{}", schedule.expression, zone.collect::<String>())
}

impl Start {
    /// Chooses the slot of a start at this time. `record` is the job's record, if that can be read.
    ///
    /// # Errors
    /// Fails for the same reasons as [`Schedule::slot`].
    pub fn new(own: &Schedule, time: SystemTime, record: Option<&JobRecord>) -> Result<Start, ScheduleError> {
        let stored = record.and_then(|it| it.expectation.schedule.as_ref());
        let own_times = own.slot_and_next(time)?;
        let at_home = stored.filter(|it| own.means(&it.expression)).and_then(|it| {
            let schedule = own.moved_to(it.zone.as_deref()?).ok()?;
            Some((schedule.slot_and_next(time).ok()?, schedule))
        });
        // Two zones with the same times, such as Paris and Berlin, are not a change that anybody should read about.
        let is_as_stored = at_home.as_ref().is_some_and(|(times, _)| *times == own_times);
        let joined =
            at_home.filter(|([due, _], _)| !is_as_stored && run_of(record, &slot_name(*due)).is_some());
        let is_unchanged = is_as_stored || joined.is_some();
        let ([due, next], schedule) = joined.unwrap_or((own_times, own.clone()));

        let (slot, used) = (slot_name(due), schedule.stored(None));
        let run = run_of(record, &slot);
        let together = TOGETHER.min(next.duration_since(due).unsigned_abs() / 2);
        let ago = run.and_then(|run| Some(record?.now_ms?.saturating_sub(run.first_ms)));
        let late = ago.filter(|ms| Duration::from_millis(*ms) >= together).map(|ms| {
            let of = used.iter().map(|it| format!(" of {}", text(it))).collect::<String>();
            format!("slot {slot}{of} started {} ago", Span(ms))
        });
        let change = stored.zip(used.as_ref()).filter(|(old, new)| {
            !is_unchanged && (!own.means(&old.expression) || (new.zone.is_some() && new.zone != old.zone))
        });
        let change =
            change.map(|(old, new)| format!("the schedule changes from {} to {}", text(old), text(new)));
        let next_in = next.duration_since(timestamp(time)?).unsigned_abs();
        Ok(Start { slot, schedule, next_in, is_started: run.is_some(), late, change })
    }

    /// The line that a library logs before it asks for the slot.
    pub fn notice(&self) -> Option<String> {
        let late =
            self.late.iter().map(|late| format!("{late}, so this start runs nothing unless that run fails"));
        late.chain(self.change.clone().filter(|_| !self.is_started)).next()
    }
}

impl Schedule {
    /// What a host that runs a job by this schedule tells the cluster. It is `None` if the schedule is too long to store.
    #[doc(hidden)]
    pub fn announcement(&self, replaces: bool) -> Option<JobChange> {
        Some(JobChange::Announce { schedule: self.stored(None)?, replaces })
    }

    /// Checks that a slot that is done has run under this schedule. Otherwise its run did the work of another line.
    ///
    /// # Errors
    /// Returns a refusal that names both schedules.
    #[doc(hidden)]
    pub fn check_done(&self, slot: &str, record: &JobRecord) -> Result<(), Refusal> {
        let expectation = &record.expectation;
        let is_of_run = !expectation.is_declared
            && run_of(Some(record), slot).is_some_and(|run| expectation.since_ms <= run.last_ms);
        let Some(other) = expectation.schedule.as_ref().filter(|it| is_of_run && !self.means(&it.expression))
        else {
            return Ok(());
        };
        let (other, own) = (&other.expression, self.expression());
        Err(BadRequestKind::OtherSchedule.refusal(
            format!("slot {slot} is done under '{other}', so nothing was run for '{own}'")
                .hint("give each schedule its own key, or give all hosts the same schedule"),
        ))
    }
}
