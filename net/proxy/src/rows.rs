//! The records that several answers share. The command line prints the public ones too, so a new field appears in both.

use std::time::Duration;

use palisade_types::{HolderInfo, LockRow, Mode, PoolRow, SlotRun};
use schemars::JsonSchema;
use serde::Serialize;

use crate::fields::{Digits, Name, SessionName, Shown, as_text};
use crate::objects::objects;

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

objects! {
    /// A session that holds a key.
    #[derive(Clone, Debug)]
    pub(crate) struct Holder(holder: HolderInfo) {
        session_id: SessionName = SessionName(holder.session),
        /// The owner tag of the session.
        owner: Option<Name> = holder.owner.map(Name),
        /// The incarnation tag of the session.
        incarnation: Option<Name> = holder.incarnation.map(Name),
        /// The epoch of the grant.
        epoch: Digits = Digits(holder.epoch.0),
        /// Whether the lock is held in shared mode.
        shared: bool = holder.mode == Mode::Shared,
        /// How long the key has been held, in milliseconds.
        held_ms: u64 = holder.held_ms,
        standing: Standing = Standing(holder.standing),
    }

    pub(crate) struct Lock(row: LockRow) {
        /// The key.
        key: Name = Name(row.key),
        class: Class = Class(row.class),
        /// The epoch of the latest grant.
        epoch: Digits = Digits(row.epoch.0),
        /// The number of holders.
        holding: u32 = row.holding,
        /// The holder with the lowest epoch.
        holder: Option<Holder> = row.holder.map(Holder::new),
        /// The number of waiters.
        waiting: u32 = row.waiting,
    }

    /// A value that a holder left for the next holder.
    pub(crate) struct Note(note: palisade_types::Note) {
        /// The epoch of the grant that wrote the note.
        epoch: Digits = Digits(note.epoch.0),
        ..value: Shown = Shown(note.value),
    }

    /// The latest run of one of a job's slots.
    pub(crate) struct Run(run: SlotRun) {
        /// The key.
        key: Name = Name(run.key),
        /// The name of the slot.
        slot: Name = Name(run.slot),
        /// The state of the run. `lost` means that the run ended without a result.
        #[schemars(extend("enum" = ["running", "done", "failed", "lost"]))]
        state: &'static str = run.state.word(),
        /// The exit status of a run that is `done` or `failed`.
        status: Option<u8> = run.state.status(),
        /// The number of attempts that the slot has used.
        tries: u16 = run.tries,
        /// The epoch of the grant.
        epoch: Digits = Digits(run.epoch.0),
        /// The owner tag of the session.
        owner: Option<Name> = run.owner.map(Name),
        /// Milliseconds since the run ended, or since it started if it is still running.
        ago_ms: u64 = run.ago_ms,
        /// The moment of `ago_ms` as a UTC timestamp, such as 2026-10-25T04:00:07Z.
        time: String = time_ago(run.ago_ms),
    }

    /// The operator action that drained a place or paused a job.
    pub struct OutOfService(out: palisade_types::OutOfService) {
        /// The operator who performed the action.
        by: Name = Name(out.by),
        /// The reason that the operator gave.
        reason: Name = Name(out.reason),
        /// Milliseconds since the action.
        ago_ms: u64 = out.ago_ms,
        /// The moment of `ago_ms` as a UTC timestamp, such as 2026-10-25T04:00:07Z.
        time: String = time_ago(out.ago_ms),
    }

    pub struct Pool(pool: PoolRow) {
        /// The key.
        key: Name = Name(pool.key),
        /// The number of places.
        size: u16 = pool.size,
        /// The number of held places. This can exceed `size` after the pool has shrunk.
        held: u16 = pool.held,
        /// The number of waiters.
        waiting: u32 = pool.waiting,
        /// The drained places, in order. A drained place is not granted again, but its current holder can finish.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        drained: Vec<Drained> = pool.drained.into_iter().map(Drained::new).collect(),
        /// The number of members that share the pool. Absent if there are none.
        members: Option<u32> = Some(pool.members).filter(|members| *members > 0),
    }

    /// A member of a pool.
    pub struct PoolMember(member: palisade_types::pool::PoolMember) {
        session_id: SessionName = SessionName(member.session),
        /// The owner tag of the session.
        owner: Option<Name> = member.owner.map(Name),
        /// The number of places that the member holds.
        held: u16 = member.held,
        /// The number of places that the member should hold.
        share: u16 = member.share,
        /// The member's ceiling.
        max_places: u16 = member.max_places,
        /// Milliseconds since the member joined.
        joined_ms: u64 = member.for_ms,
    }

    /// A drained place, with the operator who drained it and the reason.
    pub struct Drained((place, out): (u16, palisade_types::OutOfService)) {
        /// The number of the place, starting at 0.
        place: u16 = place,
        ..out: OutOfService = OutOfService::new(out),
    }

    /// The outage of the cluster in which the holder's session expired.
    pub struct Outage(outage: palisade_types::history::Outage) {
        /// The last known sign of service, in milliseconds since the Unix epoch.
        from_ms: u64 = outage.from_ms,
        /// When the cluster served clients again, in milliseconds since the Unix epoch.
        until_ms: u64 = outage.until_ms,
    }
}

/// The time of day in UTC, by this host's clock.
pub(crate) fn time_ago(ms: u64) -> String {
    format!("{:.0}", jiff::Timestamp::now().checked_sub(Duration::from_millis(ms)).unwrap_or_default())
}
