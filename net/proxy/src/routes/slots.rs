//! Names the slot of a schedule, so that no client has to read cron's expressions.

use std::time::{Duration, SystemTime};

use palisade_client::{Schedule, ScheduleError};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::answer::Json;
use crate::call::Call;
use crate::fields::{Name, Whole};
use crate::operation::Operation;
use crate::problem::Problem;

pub(super) fn operations() -> Vec<Operation> {
    vec![Operation::post(
        "/v1/jobs/slot",
        "Get the slot of a schedule that is nearest to a given time.",
        slot,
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
    let find = move || Schedule::in_zone(&request.schedule.0, &request.zone.0)?.slot_at(time);
    let found = tokio::task::spawn_blocking(find).await.map_err(|_| Problem::unexpected())?;
    found.map(|slot| Json(Slot { slot })).map_err(|error| {
        let field = match error {
            ScheduleError::Expression(_) => "schedule",
            ScheduleError::Zone(_) => "zone",
            _ => "time",
        };
        Problem::bad_field(field, error.to_string())
    })
}
