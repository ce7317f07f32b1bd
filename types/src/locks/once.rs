//! Jobs that run once for each slot (`docs/use/once.md`).

use core::fmt;
use core::num::NonZeroU8;

use crate::base::ids::Epoch;
use crate::base::name::{Key, Name};

/// The state of a slot's last run. If a slot was skipped, match on the state to learn whether the slot succeeded or was
/// given up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RunState {
    /// The run is in progress and holds the job's key.
    Running,
    /// The run succeeded. The slot will not run again.
    Done,
    /// The run failed with this exit status.
    Failed(NonZeroU8),
    /// The run lost or released the key without reporting a result, for example because its host crashed.
    Lost,
}

impl RunState {
    /// The state of a run that reported this exit status.
    pub fn of_status(status: u8) -> RunState {
        NonZeroU8::new(status).map_or(RunState::Done, RunState::Failed)
    }

    /// The exit status, if the run has reported one.
    pub fn status(self) -> Option<u8> {
        u8::try_from(self.number()).ok()
    }

    /// The name of the state in JSON.
    pub fn word(self) -> &'static str {
        match self {
            RunState::Running => "running",
            RunState::Done => "done",
            RunState::Failed(_) => "failed",
            RunState::Lost => "lost",
        }
    }

    /// The state's number in the protocol and in snapshots: an exit status, 256 for running, or 257 for lost.
    pub fn number(self) -> u16 {
        match self {
            RunState::Done => 0,
            RunState::Failed(status) => u16::from(status.get()),
            RunState::Running => 256,
            RunState::Lost => 257,
        }
    }

    /// The state with this number.
    pub fn of_number(number: u16) -> Option<RunState> {
        match number {
            256 => Some(RunState::Running),
            257 => Some(RunState::Lost),
            status => u8::try_from(status).ok().map(RunState::of_status),
        }
    }
}

impl fmt::Display for RunState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            RunState::Running => f.write_str("running"),
            RunState::Done => f.write_str("done"),
            RunState::Failed(status) => write!(f, "failed with status {status}"),
            RunState::Lost => f.write_str("ended without a result"),
        }
    }
}

/// The last run of a slot. Use it to find out whether, where and when a job ran.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SlotRun {
    /// The job's key.
    pub key: Key,
    pub slot: Name,
    /// The state of the run.
    pub state: RunState,
    /// The number of attempts used for the slot, including this run. A run that was stopped from outside may not count
    /// as an attempt.
    pub tries: u16,
    /// The epoch of the run's grant.
    pub epoch: Epoch,
    /// The owner tag of the session that ran the slot.
    pub owner: Option<Name>,
    /// The milliseconds since the run ended, or since it started if it is still running. Measured by the nodes' wall
    /// clocks.
    pub ago_ms: u64,
}
