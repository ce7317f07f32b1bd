//! The check before `member move`. A wrong address would cut a running node off from its peers and clients.

use std::time::Duration;

use palisade_os::clock;
use palisade_types::{Explain, ShardId, Time};

use super::{Place, find};
use crate::commands::each_shard::Chosen;
use crate::connect::endpoint_status::{self, Surveyor};
use crate::exit::{self, Failure};
use crate::output::remark;

/// How long a node may take to answer, and the leader to notice a node that has just stopped.
const PATIENCE: Duration = Duration::from_secs(5);
const LOOK_EVERY: Duration = Duration::from_millis(250);

/// Passes if the node answers at its new address. A node that is down passes too, because no quorum depends on it.
pub(super) async fn check(
    chosen: &Chosen<'_>,
    shard: ShardId,
    place: Place<'_>,
    began: Time,
) -> Result<(), Failure> {
    let (node, address) = (place.node, place.of_shard(shard)?);
    let patience = chosen.global.timeout.min(PATIENCE);
    let objection = loop {
        let survey = Surveyor::new(&[place.address.to_owned()], patience).ask(shard).await?;
        let (seen, report) = (&survey.seen[0], chosen.report(shard).await?);
        let why = match &seen.answer {
            Ok(status) if status.cluster.is_some_and(|id| id != report.charter.identity()) => {
                break "a node of another cluster answers there".to_owned();
            }
            Ok(status) if status.node != node => break format!("node {} answers there", status.node),
            Ok(_) => return Ok(()),
            Err(error) => endpoint_status::why(&seen.endpoint, error),
        };
        let why = why.message();
        let is_running = report.leader == Some(node) || find(&report, node).is_some_and(|row| row.answers);
        // A node may answer without showing this client who it is.
        if !is_running || !seen.is_silent() {
            let warning = format!("warning: cannot confirm that node {node} is at {address}: {why}");
            remark(chosen.label(shard, warning));
            return Ok(());
        }
        if clock::now().since(began) >= patience {
            break format!("the node is running, but does not answer there ({why})");
        }
        tokio::time::sleep(LOOK_EVERY).await;
    };
    let text = format!("cannot move node {node} to {address}: {objection}").hint(
        "check the address, and restart the node at that address first. To skip this check, add --force",
    );
    Err(Failure::new(exit::REFUSED, text))
}
