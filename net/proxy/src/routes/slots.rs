//! Names the slot of a schedule, so that no client has to read cron's expressions.

use std::time::{Duration, SystemTime};

use palisade_client::{Schedule, ScheduleError, Start};
use palisade_types::reply::Consistency;
use palisade_types::schedules::{JobRecord, JobUpdate};
use palisade_types::{Key, Reply};
use palisade_wire::{Query, Request};
use percent_encoding::percent_decode;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::claimed::State;
use crate::answer::Json;
use crate::call::Call;
use crate::fields::{Name, Whole};
use crate::operation::Operation;
use crate::problem::{Code, Problem};

/// How long a response waits for the cluster to store a schedule.
const STORE_WITHIN: Duration = Duration::from_secs(2);

pub(super) fn operations() -> Vec<Operation> {
    vec![Operation::post(
        "/v1/jobs/slot",
        "Get the slot of a schedule for a start at a given time.",
        slot,
    )
    .header(
        "Palisade-Job",
        ".*",
        "The key of a job, percent-encoded. The slot then agrees with the job's hosts in other time zones. Unless the \
         slot has started, the cluster also stores the schedule for this job, and reports its missed runs.",
    )]
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Scheduled {
    /// A cron expression with five fields.
    schedule: Name,
    /// The time zone of the schedule, such as Europe/Berlin or UTC.
    /// The proxy's host must have the file for this time zone.
    zone: Name,
    /// The time in seconds since the Unix epoch, up to the year 3000. The default is the proxy's current time.
    time: Option<Whole<0, 32_503_680_000>>,
}

#[derive(Serialize, JsonSchema)]
struct Slot {
    /// The latest scheduled time in UTC, such as 2026-10-25T22:59Z. It can be up to five minutes after `time`.
    slot: String,
    /// The time zone that has named the slot. Send it to `/v1/jobs/once`.
    zone: String,
    /// The milliseconds from `time` until the next slot is due. Stop waiting for an unavailable cluster then.
    next_in_ms: u64,
    /// A line for your log, if the start is late or changes the job's schedule.
    #[serde(skip_serializing_if = "Option::is_none")]
    notice: Option<String>,
}

async fn slot(call: Call, request: Scheduled) -> Result<Json<Slot>, Problem> {
    // Nothing else here needs to ask the nodes, which may have revoked the token.
    call.entry.check().await?;
    let time = request
        .time
        .map_or_else(SystemTime::now, |time| SystemTime::UNIX_EPOCH + Duration::from_secs(time.0));
    let (key, schedule) = (job_of(&call), load(request.schedule, request.zone.clone()).await?);
    let record = match &key {
        Some(key) => read(&call, key).await?,
        None => None,
    };
    let start = off_thread(move || Start::new(&schedule, time, record.as_ref())).await?;
    // A caller may not send its schedule with its claim.
    if let Some(key) = key.filter(|_| !start.is_started) {
        store(&call, key, &start.schedule).await;
    }
    let zone = start.schedule.zone().unwrap_or(&request.zone.0).to_owned();
    let (next_in_ms, notice) = (start.next_in.as_millis() as u64, start.notice());
    Ok(Json(Slot { slot: start.slot, zone, next_in_ms, notice }))
}

pub(super) async fn load(expression: Name, zone: Name) -> Result<Schedule, Problem> {
    off_thread(move || Schedule::in_zone(&expression.0, &zone.0)).await
}

/// Schedules read files, and search the calendar.
async fn off_thread<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, ScheduleError> + Send + 'static,
) -> Result<T, Problem> {
    tokio::task::spawn_blocking(work).await.map_err(|_| Problem::unexpected())?.map_err(|error| {
        let field = match error {
            ScheduleError::Expression(_) => "schedule",
            ScheduleError::Zone(_) => "zone",
            _ => "time",
        };
        Problem::bad_field(field, error)
    })
}

/// Only an outage is an error, because the request for the job reports everything else.
async fn read(call: &Call, key: &Key) -> Result<Option<JobRecord>, Problem> {
    let query = Query::JobRecord { key: key.clone() };
    match call
        .entry
        .call(Request::Read { consistency: Consistency::Linearizable, query })
        .await
        .map(|it| it.reply)
    {
        Ok(Reply::JobRecords { mut rows, .. }) => Ok(rows.pop()),
        Err(problem) if problem.code == Code::Unavailable => Err(problem),
        _ => Ok(None),
    }
}

/// A failure never stops the job.
async fn store(call: &Call, key: Key, schedule: &Schedule) {
    if let Some(change) = schedule.announcement(true) {
        let request = Request::UpdateJob(Box::new(JobUpdate { key, change }));
        drop(tokio::time::timeout(STORE_WITHIN, call.entry.call(request)).await);
    }
}

/// Stores the schedule of a run that was granted, and refuses a slot that is done under another schedule.
pub(super) async fn follow_up(
    call: &Call,
    (key, slot): (Key, &str),
    schedule: &Schedule,
    state: &State,
) -> Result<(), Problem> {
    match state {
        State::Granted { .. } => store(call, key, schedule).await,
        State::Done { .. } => {
            if let Ok(Some(record)) = read(call, &key).await {
                schedule.check_done(slot, &record)?;
            }
        }
        State::Queued { .. } | State::GivenUp { .. } => {}
    }
    Ok(())
}

/// An invalid key is ignored here, because the request for the job reports it.
fn job_of(call: &Call) -> Option<Key> {
    Key::new(&percent_decode(call.headers.get("palisade-job")?.as_bytes()).decode_utf8().ok()?).ok()
}
