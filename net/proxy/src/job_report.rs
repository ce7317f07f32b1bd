//! A job's schedule and its recent slots, as the HTTP API and the command line show them.

use palisade_client::{SlotReport, SlotState};

use crate::objects::objects;

objects! {
    /// A job's schedule and its recent slots.
    #[derive(Default)]
    pub struct JobReport(report: &palisade_client::JobReport) {
        /// The schedule that the cluster has stored for the job.
        schedule: Option<JobSchedule> = report.schedule.as_ref().map(|it| JobSchedule::new(it, report.is_declared)),
        /// Why the cluster cannot check the schedule.
        not_monitored: Option<String> = report.not_monitored.as_ref().map(ToString::to_string),
        /// When the next run is due, as a UTC timestamp. Absent if the job is paused or is not monitored.
        next_due: Option<String> = report.next_due_ms.map(utc),
        /// The latest slot that did not run. Absent once that slot or a newer slot has started.
        missed: Option<RecentSlot> = report.missed.as_ref().map(RecentSlot::new),
        /// The last ten slots, newest first, including those that did not run.
        recent: Vec<RecentSlot> = report.slots.iter().map(RecentSlot::new).collect(),
    }

    /// When a job is due.
    struct JobSchedule(schedule: &palisade_client::JobSchedule, declared: bool) {
        /// The cron expression.
        expression: String = schedule.expression.to_string(),
        /// The time zone. Absent if the job's hosts do not know the name of their zone.
        zone: Option<String> = schedule.zone.as_deref().map(String::from),
        /// How many milliseconds late a run may start. Absent if the grace follows from the job's recent starts.
        grace_ms: Option<u64> = schedule.grace_ms,
        /// Whether the schedule comes from `palisade job expect`, and no run has stored it since.
        declared: bool = declared,
    }

    /// A slot of a job, which may not have run.
    struct RecentSlot(slot: &SlotReport) {
        /// The name of the slot.
        slot: String = slot.slot.clone(),
        /// The state of the slot's last run. `missed` means that no host started the slot within its grace. `given_up`
        /// means that all hosts stopped waiting for it.
        #[schemars(extend("enum" = ["running", "done", "failed", "lost", "missed", "given_up"]))]
        state: &'static str = slot.state.word(),
        /// The exit status of a run that is `done` or `failed`.
        status: Option<u8> = if let SlotState::Started(state) = slot.state { state.status() } else { None },
        /// When the slot was due, as a UTC timestamp. If its name is not a time, when a host first asked for it.
        time: String = utc(slot.time_ms),
        /// The processes that outlived the command, and were killed.
        killed: Option<String> = slot.killed.as_deref().map(String::from),
        /// The processes that kept the run from ending, because they could not be killed.
        unkillable: Option<String> = slot.unkillable.as_deref().map(String::from),
    }
}

fn utc(ms: u64) -> String {
    jiff::Timestamp::from_second((ms / 1_000).cast_signed()).unwrap_or_default().to_string()
}
