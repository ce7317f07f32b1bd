//! What a cluster knows of a job's schedule, and of the trouble with its slots (`docs/use/once.md`).
//!
//! The cluster only stores these records. Their readers work out which runs were missed.

use alloc::vec::Vec;

use crate::access::{Need, Verb};
use crate::base::ids::Epoch;
use crate::base::name::{Key, Name};
use crate::layout;
use crate::locks::once::RunState;

/// When a job is due.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct JobSchedule {
    /// A cron expression.
    pub expression: Name,
    /// The name of the time zone, or `None` if the host that stored the schedule does not know the name of its zone.
    pub zone: Option<Name>,
    /// How many milliseconds late a run may start. With `None`, the grace follows from the job's recent starts.
    pub grace_ms: Option<u64>,
}

impl JobSchedule {
    /// Creates a schedule from its fields.
    pub fn new(expression: Name, zone: Option<Name>, grace_ms: Option<u64>) -> JobSchedule {
        JobSchedule { expression, zone, grace_ms }
    }
}

/// A request to change what is on record for a job. The job need not have run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JobUpdate {
    pub key: Key,
    pub change: JobChange,
}

/// The kinds of [`JobUpdate`]. Each can be repeated without a further effect.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum JobChange {
    /// A host says by which schedule it runs the job. The stored grace stays.
    Announce {
        schedule: JobSchedule,
        /// Whether it replaces what the cluster has stored.
        replaces: bool,
    },
    /// An operator declares the schedule, or that no runs are expected.
    Declare { schedule: Option<JobSchedule> },
    /// An operator removes the grace. The schedule stays.
    Undeclare,
    /// The host of the run with this epoch has killed these processes, or waits for them because it cannot.
    Processes { epoch: Epoch, are_alive: bool, names: Name },
}

impl JobUpdate {
    /// The permission that the update needs.
    pub fn need(&self) -> Need<'_> {
        let is_of_operator = matches!(self.change, JobChange::Declare { .. } | JobChange::Undeclare);
        Need::Key(if is_of_operator { Verb::Operate } else { Verb::Lock }, &self.key)
    }
}

/// The runs that are expected of a job, and the remarks on its slots.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Expectation {
    pub schedule: Option<JobSchedule>,
    /// Whether an operator has set or removed the schedule, and no host has announced one since.
    pub is_declared: bool,
    /// When the schedule was stored or the job was last resumed. Earlier slots are never missed.
    pub since_ms: u64,
    /// Oldest first.
    pub remarks: Vec<Remark>,
}

/// Something that happened to a slot, and that the state of its run does not show.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Remark {
    pub kind: RemarkKind,
    pub slot: Name,
    pub at_ms: u64,
    /// The names of the processes that the remark is about.
    pub processes: Option<Name>,
}

/// What a [`Remark`] says.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RemarkKind {
    /// A host has asked for the slot while another slot was running, and nobody has started the slot.
    NotStarted,
    /// Processes outlived the command, and were killed.
    Killed,
    /// The run should have ended, but its processes cannot be killed.
    Unkillable,
}

/// The state of a slot's last run, and when the slot ran.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RunTimes {
    pub slot: Name,
    pub state: RunState,
    /// When the slot's first run started.
    pub first_ms: u64,
    /// When the last run ended, or started if it is still running.
    pub last_ms: u64,
}

/// All that a reader needs to find the missed runs of a job. Times are milliseconds since 1970, by the cluster's clock.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JobRecord {
    pub key: Key,
    /// `None` until a leader has told the cluster the date. The other times then mean nothing.
    pub now_ms: Option<u64>,
    pub is_paused: bool,
    /// Lacks the remarks on slots for which a host is still waiting.
    pub expectation: Expectation,
    /// The runs of the latest slots, latest first.
    pub runs: Vec<RunTimes>,
    pub has_older_runs: bool,
}

// The bytes are the same in the protocol, in the log and in snapshots.
layout! {
    pub struct JobUpdate { key, change }
    pub struct Expectation { schedule, is_declared, since_ms, remarks }
}

layout! {
    struct JobSchedule { expression, zone, grace_ms }
    enum JobChange: u8, "change of a job" {
        1 => Announce { schedule, replaces },
        2 => Declare { schedule },
        3 => Undeclare,
        4 => Processes { epoch, are_alive, names },
    }
    struct Remark { kind, slot, at_ms, processes }
    enum RemarkKind: u8, "kind of remark" { 1 => NotStarted, 2 => Killed, 3 => Unkillable, }
    struct RunTimes { slot, state, first_ms, last_ms }
    struct JobRecord { key, now_ms, is_paused, expectation, runs, has_older_runs }
}
