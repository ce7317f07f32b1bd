//! A job's schedule and its recent slots, as the HTTP API and the command line show them.

use palisade_client::{SlotReport, SlotState};
use schemars::JsonSchema;
use serde::Serialize;

/// A job's schedule and its recent slots.
#[derive(Serialize, JsonSchema)]
pub struct JobReport {
    /// The schedule that the cluster has stored for the job.
    #[serde(skip_serializing_if = "Option::is_none")]
    schedule: Option<JobSchedule>,
    /// Why the cluster cannot check the schedule.
    #[serde(skip_serializing_if = "Option::is_none")]
    not_monitored: Option<String>,
    /// When the next run is due, as a UTC timestamp. Absent if the job is paused or is not monitored.
    #[serde(skip_serializing_if = "Option::is_none")]
    next_due: Option<String>,
    /// The latest slot that did not run. Absent once that slot or a newer slot has started.
    #[serde(skip_serializing_if = "Option::is_none")]
    missed: Option<RecentSlot>,
    /// The last ten slots, newest first, including those that did not run.
    recent: Vec<RecentSlot>,
}

/// When a job is due.
#[derive(Serialize, JsonSchema)]
struct JobSchedule {
    /// The cron expression.
    expression: String,
    /// The time zone. Absent if the job's hosts do not know the name of their zone.
    #[serde(skip_serializing_if = "Option::is_none")]
    zone: Option<String>,
    /// How many milliseconds late a run may start. Absent if the grace follows from the job's recent starts.
    #[serde(skip_serializing_if = "Option::is_none")]
    grace_ms: Option<u64>,
    /// Whether the schedule comes from `palisade job expect`, and no run has stored it since.
    declared: bool,
}

/// A slot of a job, which may not have run.
#[derive(Serialize, JsonSchema)]
struct RecentSlot {
    /// The name of the slot.
    slot: String,
    /// The state of the slot's last run. `missed` means that no host started the slot within its grace. `given_up` means
    /// that all hosts stopped waiting for it.
    #[schemars(extend("enum" = ["running", "done", "failed", "lost", "missed", "given_up"]))]
    state: &'static str,
    /// The exit status of a run that is `done` or `failed`.
    #[serde(skip_serializing_if = "Option::is_none")]
    status: Option<u8>,
    /// When the slot was due, as a UTC timestamp. If its name is not a time, when a host first asked for it.
    time: String,
    /// The processes that outlived the command, and were killed.
    #[serde(skip_serializing_if = "Option::is_none")]
    killed: Option<String>,
    /// The processes that kept the run from ending, because they could not be killed.
    #[serde(skip_serializing_if = "Option::is_none")]
    unkillable: Option<String>,
}

fn utc(ms: u64) -> String {
    jiff::Timestamp::from_second((ms / 1_000).cast_signed()).unwrap_or_default().to_string()
}

impl From<&SlotReport> for RecentSlot {
    fn from(slot: &SlotReport) -> RecentSlot {
        RecentSlot {
            slot: slot.slot.clone(),
            state: slot.state.word(),
            status: if let SlotState::Started(state) = slot.state { state.status() } else { None },
            time: utc(slot.time_ms),
            killed: slot.killed.as_deref().map(String::from),
            unkillable: slot.unkillable.as_deref().map(String::from),
        }
    }
}

impl From<&palisade_client::JobReport> for JobReport {
    fn from(report: &palisade_client::JobReport) -> JobReport {
        JobReport {
            schedule: report.schedule.as_ref().map(|it| JobSchedule {
                expression: it.expression.to_string(),
                zone: it.zone.as_deref().map(String::from),
                grace_ms: it.grace_ms,
                declared: report.is_declared,
            }),
            not_monitored: report.not_monitored.as_ref().map(ToString::to_string),
            next_due: report.next_due_ms.map(utc),
            missed: report.missed.as_ref().map(Into::into),
            recent: report.slots.iter().map(Into::into).collect(),
        }
    }
}
