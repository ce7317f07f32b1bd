//! Who had a key.

use palisade_client::Answer;
use palisade_client::views::Source;
use palisade_types::history::{self, HistoryPage, HistoryPosition, HistoryQuery, TakenBy};
use palisade_types::{Mode, TransitionKind};
use palisade_wire::Query;
use schemars::JsonSchema;
use serde::Deserialize;

use super::found::{Found, found};
use crate::fields::{Consistency, Date, Digits, Limit, Name, Position, SessionName, cause_word, rows};
use crate::objects::objects;
use crate::operation::Operation;
use crate::reader::Reader;
use crate::rows::Outage;

pub(super) fn operations() -> Vec<Operation> {
    vec![Operation::read(
        "/v1/locks/history",
        "List the holders of a key, and the changes of a lasting key.",
        list,
    )]
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct AskHistory {
    /// The key.
    key: Name,
    /// Return only grants that were held at or after this time, in milliseconds since the Unix epoch.
    since_ms: Option<Date>,
    /// Return only grants that were held at or before this time, in milliseconds since the Unix epoch.
    until_ms: Option<Date>,
    /// To get the next page, set this to the `next` of the previous page.
    after: Option<Position>,
    /// The maximum number of items to return. The default is 100.
    limit: Option<Limit>,
    consistency: Option<Consistency>,
}

objects! {
    /// The responding node reads only its own history. Collect the `gaps` of all pages.
    struct History(page: HistoryPage) {
        /// The current holders, followed by the past holders. Past holders are ordered by end time, newest first.
        items: Vec<Tenure> = page.tenures.iter().filter(|it| !it.is_change()).map(Tenure::new).collect(),
        /// The sets and deletes of the lasting key of this name, newest first. They count toward `limit`.
        changes: Vec<KeyChange> = page.tenures.iter().filter_map(|it| Some(KeyChange::new(it, it.details.change?))).collect(),
        /// Whether another page follows. This can be true even if the page is empty.
        more: bool = page.next.is_some(),
        /// The value to send as `after` to get the next page.
        next: Option<Position> = page.next.map(Position),
        /// Periods of this page for which the node does not have the whole history of the key. Grants that ended in
        /// these periods may be missing.
        gaps: Vec<Gap> = page.gaps.into_iter().map(Gap::new).collect(),
        /// The number of current holders that were omitted. At most 10,000 current holders are listed.
        unlisted: u32 = page.unlisted,
        /// The ID of the node that responded.
        node: u32 = page.node.0,
    }

    /// One grant of a key. `by` and `reason` are present if an operator ended the grant or its session.
    struct Tenure(it: &history::Tenure) {
        /// The held key. In a pool, this is the key of the place.
        key: Name = Name(it.key.clone()),
        session_id: SessionName = SessionName(it.session),
        /// The owner tag of the session.
        owner: Option<Name> = it.owner.clone().map(Name),
        /// The authenticated name of the client.
        name: Option<Name> = it.actor.as_ref().map(|actor| Name(actor.name.clone())),
        /// The network address of the client.
        address: Option<Name> = it.actor.as_ref().and_then(|actor| actor.from.clone()).map(Name),
        /// The epoch of the grant.
        epoch: Digits = Digits(it.epoch.0),
        /// Whether the lock was held in shared mode.
        shared: bool = it.mode == Mode::Shared,
        /// When the key was granted, in milliseconds since the Unix epoch.
        from_ms: u64 = it.from_ms,
        /// When the grant ended, in milliseconds since the Unix epoch. Absent while the key is still held.
        until_ms: Option<u64> = it.end.map(|end| end.at_ms),
        /// How the grant ended: `released`, `downgraded`, `forced` or `session_ended`.
        ended: Option<&'static str> = it.end.map(|end| words(end.how).0),
        /// Why the session ended.
        cause: Option<&'static str> = it.end.and_then(|end| words(end.how).1),
        /// How long the key was held, in milliseconds. An `outage`, and a `quarantine` with a known start, do not count.
        held_ms: Option<u64> = it.held_until_ms().map(|until| until - it.from_ms),
        /// Whether the holder led an election.
        election: bool = it.details.is_election,
        run: Option<TenureRun> = it.details.run.clone().map(TenureRun::new),
        /// Whether the client released the key because its maximum hold time was over.
        overheld: bool = it.details.is_overheld,
        quarantine: Option<Quarantine> = it.details.quarantine.map(Quarantine::new),
        outage: Option<Outage> = it.details.outage.map(Outage::new),
        ..taken: Option<Taken> = it.taken_by.clone().map(Taken::new),
    }

    /// One change of a lasting key. The history does not store the value.
    struct KeyChange(it: &history::Tenure, change: history::KeyChange) {
        /// What the write did to the key.
        #[schemars(extend("enum" = ["set", "delete"]))]
        change: &'static str = change.word(),
        /// The revision of the write.
        revision: Digits = Digits(it.position().revision.0),
        /// The time of the write, in milliseconds since the Unix epoch.
        time_ms: u64 = it.from_ms,
        /// The owner tag of the writer's session.
        owner: Option<Name> = it.owner.clone().map(Name),
        /// The authenticated name of the writer.
        name: Option<Name> = it.actor.as_ref().map(|actor| Name(actor.name.clone())),
        /// The network address of the writer.
        address: Option<Name> = it.actor.as_ref().and_then(|actor| actor.from.clone()).map(Name),
    }

    /// The run of a job that the grant was for.
    struct TenureRun(run: history::TenureRun) {
        /// The name of the slot.
        slot: Name = Name(run.slot),
        /// The state of the run. `lost` means that the run ended without a result.
        #[schemars(extend("enum" = ["running", "done", "failed", "lost"]))]
        state: &'static str = run.state.word(),
        /// The exit status of a run that is `done` or `failed`. `palisade once --max-time` ends a run with 124.
        status: Option<u8> = run.state.status(),
    }

    /// The key is or was in quarantine.
    struct Quarantine(it: history::Quarantine) {
        /// Why the holder's session ended.
        cause: &'static str = cause_word(it.cause),
        /// When the session ended, in milliseconds since the Unix epoch. Absent if the node no longer knows.
        since_ms: Option<u64> = it.since_ms,
    }

    /// The operator who ended a grant or its session.
    pub(super) struct Taken(taken: TakenBy) {
        /// The operator who performed the action.
        by: Name = Name(taken.by),
        /// The reason that the operator gave.
        reason: Name = Name(taken.reason),
    }

    /// A period for which the history of the key is incomplete.
    struct Gap(gap: history::HistoryGap) {
        /// The start of the period, in milliseconds since the Unix epoch. Absent if the node has no earlier history.
        from_ms: Option<u64> = Some(gap.from_ms).filter(|ms| *ms > 0),
        /// The end of the period, in milliseconds since the Unix epoch.
        until_ms: u64 = gap.until_ms,
        /// Why the history is missing.
        #[schemars(extend("enum" = ["forgotten", "missed", "damaged", "off", "thinned"]))]
        why: &'static str = gap.why.word(),
    }
}

/// The word for a transition, and that for the end of its session.
pub(super) fn words(kind: TransitionKind) -> (&'static str, Option<&'static str>) {
    match kind {
        TransitionKind::Granted => ("granted", None),
        TransitionKind::Released => ("released", None),
        TransitionKind::Downgraded => ("downgraded", None),
        TransitionKind::Forced => ("forced", None),
        TransitionKind::SessionEnded(cause) => ("session_ended", Some(cause_word(cause))),
    }
}

async fn list(reader: Reader, request: AskHistory) -> Found<History> {
    let query = HistoryQuery {
        key: request.key.0,
        since_ms: request.since_ms.map_or(0, |date| date.0),
        until_ms: request.until_ms.map_or(u64::MAX, |date| date.0),
        below: request.after.map_or(HistoryPosition::START, |after| after.0),
        rows: rows(request.limit),
    };
    let Answer { value, read } =
        reader.at(request.consistency).fetch(Query::History(Box::new(query))).await?;
    found(read, History::new(value))
}
