//! The maximum hold time, which ends a grant automatically so that a hung holder does not block its key.

use std::time::Duration;

use crate::clock;
use crate::command::Command;
use crate::error::CallError;
use crate::lock::Guard;
use crate::scatter::bad;

/// Refuses a longest hold under which no work could be done.
pub(crate) fn check(max_hold: Option<Duration>) -> Result<(), CallError> {
    match max_hold {
        Some(Duration::ZERO) => {
            Err(bad("max_hold is zero; hint: give a longer time, or leave it out".to_owned()))
        }
        _ => Ok(()),
    }
}

impl Guard {
    /// Makes the driver end this grant after `max_hold`, counted from now.
    pub(crate) fn limit_hold(&mut self, max_hold: Option<Duration>) {
        let Some(time) = max_hold else { return };
        let until = clock::now() + time;
        self.until = Some(until);
        // Without a driver the guard is lost already.
        let _ = self.handle().shared.send(Command::LimitHold(self.report(), until));
    }

    /// What is left of the longest hold. It reads the clock, so it is right before the driver has run.
    pub(crate) fn hold_left(&self) -> Duration {
        self.until.map_or(Duration::MAX, |until| until.since(clock::now()))
    }
}
