//! The records that several answers share. The command line prints the public ones too, so a new field appears in both.

use std::time::Duration;

use palisade_types::{HolderInfo, Mode, PoolRow, SlotRun};
use schemars::JsonSchema;
use serde::Serialize;

use crate::fields::{Digits, Name, SessionName, Shown, as_text};

/// The class of a lock. A key keeps its class for as long as its record exists.
#[derive(Clone, Copy, Debug, Serialize, JsonSchema)]
#[schemars(extend("enum" = ["fenced", "advisory", "election"]))]
pub(crate) struct Class(
    #[serde(serialize_with = "as_text")]
    #[schemars(with = "String")]
    pub(crate) palisade_types::Class,
);

/// The state of a holder's session. `live`: the session is alive. `ending`: the session has ended, and the key is about
/// to be released. `quarantined`: the session has ended, and the key stays locked in quarantine.
#[derive(Clone, Copy, Debug, Serialize, JsonSchema)]
#[schemars(extend("enum" = ["live", "ending", "quarantined"]))]
pub(crate) struct Standing(
    #[serde(serialize_with = "as_text")]
    #[schemars(with = "String")]
    pub(crate) palisade_types::Standing,
);

/// How a ticket finished.
///
/// - `released`: The holder released the lock.
/// - `cancelled`: The request was canceled before it was granted, or before it arrived.
/// - `timed_out`: The wait timed out.
/// - `denied`: The key was held, and the request did not ask to wait.
/// - `refused`: The request was rejected for another reason, such as a limit or the wrong class.
/// - `forced`: An operator force-released the key.
/// - `downgraded`: The exclusive lock became a shared lock, which has a new ticket.
/// - `done`: A request that does not acquire a key was completed.
/// - `unknown`: The ticket finished too long ago for the cluster to remember.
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
    /// The owner tag of the session.
    #[serde(skip_serializing_if = "Option::is_none")]
    owner: Option<Name>,
    /// The incarnation tag of the session.
    #[serde(skip_serializing_if = "Option::is_none")]
    incarnation: Option<Name>,
    /// The epoch of the grant.
    epoch: Digits,
    /// Whether the lock is held in shared mode.
    shared: bool,
    /// How long the key has been held, in milliseconds.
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

/// A value that a holder left for the next holder.
#[derive(Serialize, JsonSchema)]
pub(crate) struct Note {
    /// The epoch of the grant that wrote the note.
    epoch: Digits,
    #[serde(flatten)]
    value: Shown,
}

impl From<palisade_types::Note> for Note {
    fn from(note: palisade_types::Note) -> Note {
        Note { epoch: Digits(note.epoch.0), value: Shown(note.value) }
    }
}

/// The latest run of one of a job's slots.
#[derive(Serialize, JsonSchema)]
pub(crate) struct Run {
    /// The key.
    key: Name,
    /// The name of the slot.
    slot: Name,
    /// The state of the run. `lost` means that the run ended without a result.
    #[schemars(extend("enum" = ["running", "done", "failed", "lost"]))]
    state: &'static str,
    /// The exit status of a run that is `done` or `failed`.
    #[serde(skip_serializing_if = "Option::is_none")]
    status: Option<u8>,
    /// The number of attempts that the slot has used.
    tries: u16,
    /// The epoch of the grant.
    epoch: Digits,
    /// The owner tag of the session.
    #[serde(skip_serializing_if = "Option::is_none")]
    owner: Option<Name>,
    /// Milliseconds since the run ended, or since it started if it is still running.
    ago_ms: u64,
    /// The moment of `ago_ms` as a UTC timestamp, such as 2026-10-25T04:00:07Z.
    time: String,
}

impl From<SlotRun> for Run {
    fn from(run: SlotRun) -> Run {
        let (state, status) = (run.state.word(), run.state.status());
        let SlotRun { key, slot, tries, epoch, owner, ago_ms, .. } = run;
        let (key, slot, epoch, owner) = (Name(key), Name(slot), Digits(epoch.0), owner.map(Name));
        Run { key, slot, state, status, tries, epoch, owner, ago_ms, time: time_ago(ago_ms) }
    }
}

/// The operator action that drained a place or paused a job.
#[derive(Serialize, JsonSchema)]
pub struct OutOfService {
    /// The operator who performed the action.
    by: Name,
    /// The reason that the operator gave.
    reason: Name,
    /// Milliseconds since the action.
    ago_ms: u64,
    /// The moment of `ago_ms` as a UTC timestamp, such as 2026-10-25T04:00:07Z.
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

#[derive(Serialize, JsonSchema)]
pub struct Pool {
    /// The key.
    key: Name,
    /// The number of places.
    size: u16,
    /// The number of held places. This can exceed `size` after the pool has shrunk.
    held: u16,
    /// The number of waiters.
    waiting: u32,
    /// The drained places, in order. A drained place is not granted again, but its current holder can finish.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub drained: Vec<Drained>,
}

/// A drained place, with the operator who drained it and the reason.
#[derive(Serialize, JsonSchema)]
pub struct Drained {
    /// The number of the place, starting at 0.
    place: u16,
    #[serde(flatten)]
    out: OutOfService,
}

impl From<PoolRow> for Pool {
    fn from(PoolRow { key, size, held, waiting, drained, .. }: PoolRow) -> Pool {
        let drained = drained.into_iter().map(|(place, out)| Drained { place, out: out.into() }).collect();
        Pool { key: Name(key), size, held, waiting, drained }
    }
}

/// The outage of the cluster in which the holder's session expired.
#[derive(Serialize, JsonSchema)]
pub struct Outage {
    /// The last known sign of service, in milliseconds since the Unix epoch.
    pub from_ms: u64,
    /// When the cluster served clients again, in milliseconds since the Unix epoch.
    pub until_ms: u64,
}

/// The time of day in UTC, by this host's clock.
pub(crate) fn time_ago(ms: u64) -> String {
    format!("{:.0}", jiff::Timestamp::now().checked_sub(Duration::from_millis(ms)).unwrap_or_default())
}
