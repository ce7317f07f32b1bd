//! Who had a key.

use std::time::Duration;

use palisade_types::history::{self, HistoryPosition, HistoryQuery, TakenBy};
use palisade_types::{Key, Mode, Reply, TransitionKind};
use palisade_wire::Query;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::reads::{Found, Limit, found, rows};
use crate::fields::{Consistency, Date, Digits, Name, Position, SessionName, cause_word};
use crate::operation::Operation;
use crate::problem::Problem;
use crate::reader::Reader;
use crate::rows::Outage;

/// A description waits so long for the owners of earlier holders, which may come from a disk.
const OWNERS_WITHIN: Duration = Duration::from_secs(1);

pub(super) fn operations() -> Vec<Operation> {
    vec![Operation::read("/v1/locks/history", "List the current and past holders of a key.", list)]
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

/// If the responding node's history has gaps, the node adds the grants of the other nodes that answer within a
/// second. Collect the `gaps` of all pages.
#[derive(Serialize, JsonSchema)]
struct History {
    /// The current holders, followed by the past holders. Past holders are ordered by end time, newest first.
    items: Vec<Tenure>,
    /// Whether another page follows. This can be true even if the page is empty.
    more: bool,
    /// The value to send as `after` to get the next page.
    #[serde(skip_serializing_if = "Option::is_none")]
    next: Option<Position>,
    /// Periods of this page for which no reachable node has the whole history of the key. Grants that ended in these
    /// periods may be missing.
    gaps: Vec<Gap>,
    /// The number of current holders that were omitted. At most 10,000 current holders are listed.
    unlisted: u32,
    /// The ID of the node that responded.
    node: u32,
}

/// One grant of a key. `by` and `reason` are present if an operator ended the grant or its session.
#[derive(Serialize, JsonSchema)]
struct Tenure {
    /// The held key. In a pool, this is the key of the place.
    key: Name,
    session_id: SessionName,
    /// The owner tag of the session.
    #[serde(skip_serializing_if = "Option::is_none")]
    owner: Option<Name>,
    /// The authenticated name of the client.
    #[serde(skip_serializing_if = "Option::is_none")]
    name: Option<Name>,
    /// The network address of the client.
    #[serde(skip_serializing_if = "Option::is_none")]
    address: Option<Name>,
    /// The epoch of the grant.
    epoch: Digits,
    /// Whether the lock was held in shared mode.
    shared: bool,
    /// When the key was granted, in milliseconds since the Unix epoch.
    from_ms: u64,
    /// When the grant ended, in milliseconds since the Unix epoch. Absent while the key is still held.
    #[serde(skip_serializing_if = "Option::is_none")]
    until_ms: Option<u64>,
    /// How the grant ended: `released`, `downgraded`, `forced` or `session_ended`.
    #[serde(skip_serializing_if = "Option::is_none")]
    ended: Option<&'static str>,
    /// Why the session ended.
    #[serde(skip_serializing_if = "Option::is_none")]
    cause: Option<&'static str>,
    /// How long the key was held, in milliseconds. An `outage`, and a `quarantine` with a known start, do not count.
    #[serde(skip_serializing_if = "Option::is_none")]
    held_ms: Option<u64>,
    /// Whether the holder led an election.
    election: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    run: Option<TenureRun>,
    /// Whether the client released the key because its maximum hold time was over.
    overheld: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    quarantine: Option<Quarantine>,
    #[serde(skip_serializing_if = "Option::is_none")]
    outage: Option<Outage>,
    #[serde(flatten)]
    taken: Option<Taken>,
}

/// The run of a job that the grant was for.
#[derive(Serialize, JsonSchema)]
struct TenureRun {
    /// The name of the slot.
    slot: Name,
    /// The state of the run. `lost` means that the run ended without a result.
    #[schemars(extend("enum" = ["running", "done", "failed", "lost"]))]
    state: &'static str,
    /// The exit status of a run that is `done` or `failed`. `palisade once --max-time` ends a run with 124.
    #[serde(skip_serializing_if = "Option::is_none")]
    status: Option<u8>,
}

/// The key is or was in quarantine.
#[derive(Serialize, JsonSchema)]
struct Quarantine {
    /// Why the holder's session ended.
    cause: &'static str,
    /// When the session ended, in milliseconds since the Unix epoch. Absent if the node no longer knows.
    #[serde(skip_serializing_if = "Option::is_none")]
    since_ms: Option<u64>,
}

/// The operator who ended a grant or its session.
#[derive(Serialize, JsonSchema)]
pub(super) struct Taken {
    /// The operator who performed the action.
    by: Name,
    /// The reason that the operator gave.
    reason: Name,
}

impl From<TakenBy> for Taken {
    fn from(TakenBy { by, reason }: TakenBy) -> Taken {
        Taken { by: Name(by), reason: Name(reason) }
    }
}

/// A period for which the history of the key is incomplete.
#[derive(Serialize, JsonSchema)]
struct Gap {
    /// The start of the period, in milliseconds since the Unix epoch. Absent if the node has no earlier history.
    #[serde(skip_serializing_if = "Option::is_none")]
    from_ms: Option<u64>,
    /// The end of the period, in milliseconds since the Unix epoch.
    until_ms: u64,
    /// Why the history is missing.
    #[schemars(extend("enum" = ["forgotten", "missed", "damaged", "off", "thinned"]))]
    why: &'static str,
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

impl From<history::Tenure> for Tenure {
    fn from(it: history::Tenure) -> Tenure {
        let (ended, cause) = it.end.map(|end| words(end.how)).unzip();
        let held_ms = it.held_until_ms().map(|until| until - it.from_ms);
        let history::TenureDetails { is_election, run, is_overheld, quarantine, outage, .. } = it.details;
        let (name, address) = it.actor.map(|actor| (Name(actor.name), actor.from.map(Name))).unzip();
        Tenure {
            key: Name(it.key),
            session_id: SessionName(it.session),
            owner: it.owner.map(Name),
            name,
            address: address.flatten(),
            epoch: Digits(it.epoch.0),
            shared: it.mode == Mode::Shared,
            from_ms: it.from_ms,
            until_ms: it.end.map(|end| end.at_ms),
            ended,
            cause: cause.flatten(),
            held_ms,
            election: is_election,
            run: run.map(|run| TenureRun {
                slot: Name(run.slot),
                state: run.state.word(),
                status: run.state.status(),
            }),
            overheld: is_overheld,
            quarantine: quarantine
                .map(|it| Quarantine { cause: cause_word(it.cause), since_ms: it.since_ms }),
            outage: outage.map(|it| Outage { from_ms: it.from_ms, until_ms: it.until_ms }),
            taken: it.taken_by.map(Into::into),
        }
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
    let Reply::History { read, page } =
        reader.read(request.consistency, Query::History(Box::new(query))).await?
    else {
        return Err(Problem::unexpected());
    };
    let gap = |gap: history::HistoryGap| Gap {
        from_ms: Some(gap.from_ms).filter(|ms| *ms > 0),
        until_ms: gap.until_ms,
        why: gap.why.word(),
    };
    let history = History {
        items: page.tenures.into_iter().map(Into::into).collect(),
        more: page.next.is_some(),
        next: page.next.map(Position),
        gaps: page.gaps.into_iter().map(gap).collect(),
        unlisted: page.unlisted,
        node: page.node.0,
    };
    found(read, history)
}

/// The grants among the transitions of a key. A description does without them if the node is busy or slow.
pub(super) async fn recent_holders(
    reader: &Reader,
    asked: Option<Consistency>,
    key: Key,
) -> Vec<history::Tenure> {
    match tokio::time::timeout(OWNERS_WITHIN, reader.read(asked, Query::RecentHolders { key })).await {
        Ok(Ok(Reply::History { page, .. })) => page.tenures,
        _ => Vec::new(),
    }
}
