//! Checks a removal before any shard is changed. Each leader checks its own shard again, but it does not know whether the
//! other shards will agree, or whether clients reach the remaining voters.

use std::time::Duration;

use palisade_client::{CallError, NodeId, Overview};
use palisade_os::clock;
use palisade_types::BadRequestKind;
use palisade_types::continuity::{Obstacle, Step};

use super::find;
use crate::commands::each_shard::Chosen;
use crate::commands::status;
use crate::exit::Failure;

/// After a start or an election, the reports need a moment to become true.
const SETTLE_WITHIN: Duration = Duration::from_secs(3);
const LOOK_EVERY: Duration = Duration::from_millis(250);

/// Fails if an obstacle lasts. Whatever this client cannot find out is left to the leaders.
pub(super) async fn check(chosen: &Chosen<'_>, come: Option<NodeId>, go: NodeId) -> Result<(), Failure> {
    // Removing a dead node must not wait for that node.
    let Some(&first) = chosen.shards.first() else { return Ok(()) };
    let report =
        tokio::time::timeout(SETTLE_WITHIN.min(chosen.global.timeout / 4), chosen.report(first)).await;
    if !matches!(report, Ok(Ok(report)) if find(&report, go).is_none_or(|row| row.answers)) {
        return Ok(());
    }
    let began = clock::now();
    loop {
        let overviews = status::overviews(chosen.global, chosen.shards.clone()).await;
        let found = overviews.iter().find_map(|(shard, it)| Some((*shard, obstacle(it, come, go)?)));
        let Some((shard, obstacle)) = found else { return Ok(()) };
        if clock::now().since(began) >= SETTLE_WITHIN {
            let why = chosen.label(shard, obstacle.to_string());
            return Err(CallError::Refused(BadRequestKind::Disruptive.refusal(&why)).into());
        }
        tokio::time::sleep(LOOK_EVERY).await;
    }
}

fn obstacle(overview: &Overview, come: Option<NodeId>, go: NodeId) -> Option<Obstacle> {
    let remaining = || overview.members.iter().filter(|it| it.votes && it.node != go);
    let has_majority = remaining().filter(|it| it.trouble.is_none()).count() > remaining().count() / 2;
    // Without that majority, the leader gives a refusal that --force does not override.
    if !overview.is_from_leader() || !overview.member(go)?.votes || !has_majority {
        return None;
    }
    // A new voter may still be starting.
    overview
        .check(Step::Change { come, go: Some(go) })
        .err()
        .filter(|it| come.is_none() || matches!(it, Obstacle::RefusesClients(_)))
}
