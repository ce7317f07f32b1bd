//! Jobs that run once for each slot (`docs/use/once.md`).

use core::fmt;
use core::num::NonZeroU8;

use crate::ids::Epoch;
use crate::name::{Key, Name};

/// How the last run of a slot went. Match on it to tell a skipped slot that is done from one that was given up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RunState {
    /// It holds the job's key.
    Running,
    /// It succeeded: the slot does not run again.
    Done,
    /// It failed with this status.
    Failed(NonZeroU8),
    /// It lost or released the key without a result, as when its host died.
    Lost,
}

impl RunState {
    /// The state of a run that reported this exit status.
    pub fn of_status(status: u8) -> RunState {
        NonZeroU8::new(status).map_or(RunState::Done, RunState::Failed)
    }

    /// Its number on the wire and in snapshots: an exit status, 256 for running, 257 for lost.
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

/// The last run of a slot. Read it to learn whether, where and when a job ran.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SlotRun {
    /// The job.
    pub key: Key,
    pub slot: Name,
    /// How the run went.
    pub state: RunState,
    /// How many starts of the slot count as tries, this run included. One that was stopped from outside may not count.
    pub tries: u16,
    /// The epoch of the run's grant.
    pub epoch: Epoch,
    /// The owner tag of the session that ran it.
    pub owner: Option<Name>,
    /// Milliseconds since it ended, or since it began if it still runs. The nodes' wall clocks say so.
    pub ago_ms: u64,
}
