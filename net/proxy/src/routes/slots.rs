//! Names the slot of a schedule, so that no client has to read cron's expressions.

use std::time::{Duration, SystemTime};

use palisade_client::{Schedule, ScheduleError, announcement};
use palisade_types::Key;
use palisade_types::schedules::JobUpdate;
use palisade_wire::Request;
use percent_encoding::percent_decode;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::answer::Json;
use crate::call::Call;
use crate::fields::{Name, Whole};
use crate::operation::Operation;
use crate::problem::Problem;

/// How long a caller's request to store a schedule may wait for the cluster.
const STORE_WITHIN: Duration = Duration::from_secs(10);

pub(super) fn operations() -> Vec<Operation> {
    vec![Operation::post(
        "/v1/jobs/slot",
        "Get the slot of a schedule that is nearest to a given time.",
        slot,
    )
    .header(
        "Palisade-Job",
        ".*",
        "The key of a job, percent-encoded. The cluster then stores the schedule for this job, and reports its missed \
         runs. A failure to store the schedule does not affect the response.",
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
    /// The scheduled time in UTC, such as 2026-10-25T22:59Z.
    slot: String,
}

async fn slot(call: Call, request: Scheduled) -> Result<Json<Slot>, Problem> {
    // Nothing else here asks the nodes, which may have revoked the token.
    call.entry.check().await?;
    let time = request
        .time
        .map_or_else(SystemTime::now, |time| SystemTime::UNIX_EPOCH + Duration::from_secs(time.0));
    // It reads files.
    let find = move || {
        let schedule = Schedule::in_zone(&request.schedule.0, &request.zone.0)?;
        Ok((schedule.slot_at(time)?, schedule))
    };
    let found = tokio::task::spawn_blocking(find).await.map_err(|_| Problem::unexpected())?;
    let (slot, schedule) = found.map_err(|error: ScheduleError| {
        let field = match error {
            ScheduleError::Expression(_) => "schedule",
            ScheduleError::Zone(_) => "zone",
            _ => "time",
        };
        Problem::bad_field(field, error)
    })?;
    if let (Some(key), Some(change)) = (job_of(&call), announcement(&schedule, true)) {
        // The task keeps the call, so that it still counts against the caller's quota.
        let (entry, counted) = (call.entry, (call.permit, call.charge));
        tokio::spawn(async move {
            let request = Request::UpdateJob(Box::new(JobUpdate { key, change }));
            drop((tokio::time::timeout(STORE_WITHIN, entry.call(request)).await, counted));
        });
    }
    Ok(Json(Slot { slot }))
}

/// An invalid key is ignored here, because the request for the job reports it.
fn job_of(call: &Call) -> Option<Key> {
    Key::new(&percent_decode(call.headers.get("palisade-job")?.as_bytes()).decode_utf8().ok()?).ok()
}
