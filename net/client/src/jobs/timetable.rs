//! The recent times of stored schedules. A search takes long, and a scrape needs the times of every job.

use std::collections::HashMap;
use std::sync::{Arc, LazyLock, Mutex, PoisonError};

use jiff::Timestamp;
use palisade_types::limits::JOBS_MAX;
use palisade_types::schedules::JobSchedule;
use palisade_types::{Diagnostic, Explain, Name};

use super::schedule::{Schedule, ScheduleError};

/// A slot, the ten slots before it that set its grace, and one more while the newest slot is within its grace.
const TIMES: usize = 12;

/// Milliseconds since 1970, ascending. Only the last is after the time that was asked for.
pub(crate) type Times = Arc<[u64]>;

/// By expression, zone, and how far the times lag behind the present.
type Known = HashMap<(Name, Name, u64), Times>;

static KNOWN: LazyLock<Mutex<Known>> = LazyLock::new(Mutex::default);

/// The times around `lag_ms` before `now_ms`, or why there are none.
pub(crate) fn around(schedule: &JobSchedule, now_ms: u64, lag_ms: u64) -> Result<Times, Diagnostic> {
    let zone = schedule.zone.clone().ok_or_else(|| {
        "the time zone of its hosts has no name"
            .hint("set TZ to a name such as Europe/Berlin, or run `palisade job expect`")
    })?;
    let (name, at) = ((schedule.expression.clone(), zone, lag_ms), now_ms.saturating_sub(lag_ms));
    let known = || KNOWN.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some(times) = known().get(&name)
        && let [.., last, next] = **times
        && (last..next).contains(&at)
    {
        return Ok(Arc::clone(times));
    }
    let times = search(&name.0, &name.1, at).map_err(|error| error.explain())?;
    let mut known = known();
    if known.len() >= 2 * JOBS_MAX {
        known.clear();
    }
    known.insert(name, Arc::clone(&times));
    Ok(times)
}

fn search(expression: &str, zone: &str, at_ms: u64) -> Result<Times, ScheduleError> {
    let at = i64::try_from(at_ms).ok().and_then(|ms| Timestamp::from_millisecond(ms).ok());
    let times = Schedule::in_zone(expression, zone)?
        .certain()?
        .times_around(at.ok_or(ScheduleError::Clock)?, TIMES)?;
    Ok(times.iter().map(|due| u64::try_from(due.as_millisecond()).unwrap_or(0)).collect())
}
