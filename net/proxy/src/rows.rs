//! The records that several answers share.

use std::time::Duration;

use palisade_types::{HolderInfo, Mode, RunState, SlotRun};
use schemars::JsonSchema;
use serde::Serialize;

use crate::fields::{Digits, Name, SessionName, Shown, as_text};

/// What a lock is for. A key has one class while its record lives.
#[derive(Clone, Copy, Debug, Serialize, JsonSchema)]
#[schemars(extend("enum" = ["fenced", "advisory", "election"]))]
pub(crate) struct Class(
    #[serde(serialize_with = "as_text")]
    #[schemars(with = "String")]
    pub(crate) palisade_types::Class,
);

/// Whether the session of a holder lives. If not, its key is about to be released, or stays closed in quarantine.
#[derive(Clone, Copy, Debug, Serialize, JsonSchema)]
#[schemars(extend("enum" = ["live", "ending", "quarantined"]))]
pub(crate) struct Standing(
    #[serde(serialize_with = "as_text")]
    #[schemars(with = "String")]
    pub(crate) palisade_types::Standing,
);

/// How a ticket was finished. It is `unknown` if that was too long ago.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Outcome {
    Released,
    Cancelled,
    TimedOut,
    Denied,
    Refused,
    Forced,
    Downgraded,
    Done,
    Unknown,
}

impl From<palisade_types::Outcome> for Outcome {
    fn from(outcome: palisade_types::Outcome) -> Outcome {
        use palisade_types::Outcome as Theirs;
        match outcome {
            Theirs::Released => Outcome::Released,
            Theirs::Cancelled => Outcome::Cancelled,
            Theirs::TimedOut => Outcome::TimedOut,
            Theirs::Denied => Outcome::Denied,
            Theirs::Refused => Outcome::Refused,
            Theirs::Forced => Outcome::Forced,
            Theirs::Downgraded => Outcome::Downgraded,
            Theirs::Done => Outcome::Done,
            Theirs::Unknown => Outcome::Unknown,
        }
    }
}

/// A session that holds a key.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub(crate) struct Holder {
    session_id: SessionName,
    #[serde(skip_serializing_if = "Option::is_none")]
    owner: Option<Name>,
    #[serde(skip_serializing_if = "Option::is_none")]
    incarnation: Option<Name>,
    epoch: Digits,
    /// Whether others may hold the key beside it.
    shared: bool,
    /// For how long it has held the key.
    held_ms: u64,
    standing: Standing,
}

impl From<HolderInfo> for Holder {
    fn from(holder: HolderInfo) -> Holder {
        Holder {
            session_id: SessionName(holder.session),
            owner: holder.owner.map(Name),
            incarnation: holder.incarnation.map(Name),
            epoch: Digits(holder.epoch.0),
            shared: holder.mode == Mode::Shared,
            held_ms: holder.held_ms,
            standing: Standing(holder.standing),
        }
    }
}

/// What a holder has left for the next one.
#[derive(Serialize, JsonSchema)]
pub(crate) struct Note {
    /// Of the grant that wrote it.
    epoch: Digits,
    #[serde(flatten)]
    value: Shown,
}

impl From<palisade_types::Note> for Note {
    fn from(note: palisade_types::Note) -> Note {
        Note { epoch: Digits(note.epoch.0), value: Shown(note.value) }
    }
}

/// The last run of a slot of a job.
#[derive(Serialize, JsonSchema)]
pub(crate) struct Run {
    key: Name,
    slot: Name,
    /// A run is `lost` if it ended without a result.
    #[schemars(extend("enum" = ["running", "done", "failed", "lost"]))]
    state: &'static str,
    /// The result of a run that is done or has failed.
    #[serde(skip_serializing_if = "Option::is_none")]
    status: Option<u8>,
    /// How many starts of the slot count as tries.
    tries: u16,
    epoch: Digits,
    #[serde(skip_serializing_if = "Option::is_none")]
    owner: Option<Name>,
    /// Since it ended, or since it began if it still runs.
    ago_ms: u64,
    /// The same as a time of day in UTC, such as 2026-10-25T04:00:07Z.
    time: String,
}

impl From<SlotRun> for Run {
    fn from(run: SlotRun) -> Run {
        let (state, status) = match run.state {
            RunState::Running => ("running", None),
            RunState::Done => ("done", Some(0)),
            RunState::Failed(status) => ("failed", Some(status.get())),
            RunState::Lost => ("lost", None),
        };
        let SlotRun { key, slot, tries, epoch, owner, ago_ms, .. } = run;
        let (key, slot, epoch, owner) = (Name(key), Name(slot), Digits(epoch.0), owner.map(Name));
        Run { key, slot, state, status, tries, epoch, owner, ago_ms, time: time_ago(ago_ms) }
    }
}

/// Who drained a place or paused a job, and why.
#[derive(Serialize, JsonSchema)]
pub(crate) struct OutOfService {
    by: Name,
    reason: Name,
    ago_ms: u64,
    /// The same as a time of day in UTC.
    time: String,
}

impl From<palisade_types::OutOfService> for OutOfService {
    fn from(out: palisade_types::OutOfService) -> OutOfService {
        OutOfService {
            by: Name(out.by),
            reason: Name(out.reason),
            ago_ms: out.ago_ms,
            time: time_ago(out.ago_ms),
        }
    }
}

/// The time of day in UTC, by this host's clock.
pub(crate) fn time_ago(ms: u64) -> String {
    format!("{:.0}", jiff::Timestamp::now().checked_sub(Duration::from_millis(ms)).unwrap_or_default())
}
