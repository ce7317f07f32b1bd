//! What `--schedule` and `--slot` mean: a scheduled instant, a period of the host's calendar, or a name.

use std::time::SystemTime;

use palisade_client::{ScheduleError, resolve_slot};
use palisade_types::Explain;

use crate::exec::hold::check_name;
use crate::exit::{self, Failure};

pub(crate) fn failure(error: ScheduleError) -> Failure {
    match error {
        ScheduleError::Expression(_) => Failure::usage(error.context("--schedule")),
        ScheduleError::Slot(_) => Failure::usage(error.context("--slot")),
        ScheduleError::Zone(_) => Failure::new(exit::CONFIG, error.context("TZ")),
        _ => Failure::new(exit::OS, error),
    }
}

/// The slot's name at this time.
pub(crate) fn resolve(given: &str, now: SystemTime) -> Result<String, Failure> {
    let slot = resolve_slot(given, now).map_err(failure)?;
    check_name("--slot", &slot).map(|()| slot)
}
