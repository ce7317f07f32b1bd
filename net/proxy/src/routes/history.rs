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

/// A description waits so long for the owners of earlier holders, which may come from a disk.
const OWNERS_WITHIN: Duration = Duration::from_secs(1);

pub(super) fn operations() -> Vec<Operation> {
    vec![Operation::read("/v1/locks/history", "Who had a key, and when.", list)]
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct AskHistory {
    key: Name,
    /// Only grants that were held at this time or later, in milliseconds since 1970.
    since_ms: Option<Date>,
    /// Only grants that were held at this time or earlier.
    until_ms: Option<Date>,
    /// The `next` of the page before.
    after: Option<Position>,
    /// The most items. The default is 100.
    limit: Option<Limit>,
    consistency: Option<Consistency>,
}

#[derive(Serialize, JsonSchema)]
struct History {
    /// The present holders first, and then the others, latest end first.
    items: Vec<Tenure>,
    /// Whether another page follows, also after an empty one.
    more: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    next: Option<Position>,
    /// The grants that ended in these stretches are missing on this node.
    gaps: Vec<Gap>,
    /// How many present holders were left out, beyond 10,000.
    unlisted: u32,
    /// The node that answered.
    node: u32,
}

#[derive(Serialize, JsonSchema)]
struct Tenure {
    /// In a pool, the key of the place.
    key: Name,
    session_id: SessionName,
    #[serde(skip_serializing_if = "Option::is_none")]
    owner: Option<Name>,
    /// The name that the session has proved.
    #[serde(skip_serializing_if = "Option::is_none")]
    name: Option<Name>,
    #[serde(skip_serializing_if = "Option::is_none")]
    address: Option<Name>,
    epoch: Digits,
    shared: bool,
    from_ms: u64,
    /// Absent while the key is held.
    #[serde(skip_serializing_if = "Option::is_none")]
    until_ms: Option<u64>,
    /// `released`, `downgraded`, `forced` or `session_ended`.
    #[serde(skip_serializing_if = "Option::is_none")]
    ended: Option<&'static str>,
    /// Why the session has ended.
    #[serde(skip_serializing_if = "Option::is_none")]
    cause: Option<&'static str>,
    #[serde(flatten)]
    taken: Option<Taken>,
}

/// The operator who ended a grant or its session.
#[derive(Serialize, JsonSchema)]
pub(super) struct Taken {
    by: Name,
    reason: Name,
}

impl From<TakenBy> for Taken {
    fn from(TakenBy { by, reason }: TakenBy) -> Taken {
        Taken { by: Name(by), reason: Name(reason) }
    }
}

#[derive(Serialize, JsonSchema)]
struct Gap {
    /// Absent if the node has nothing earlier.
    #[serde(skip_serializing_if = "Option::is_none")]
    from_ms: Option<u64>,
    until_ms: u64,
    #[schemars(extend("enum" = ["forgotten", "missed", "damaged", "off"]))]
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

/// The grants among the transitions of a key. A description does without them if the node is older, busy or slow.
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
