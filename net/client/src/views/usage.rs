//! Who uses how much of the resources that all clients share.

use futures_util::future::try_join_all;
use palisade_client_core::Query;
use palisade_types::limits::PAGE_ROWS_MAX;
use palisade_types::usage::Usage;
use palisade_types::{Reply, ShardId};

use super::{Fault, Source};

/// Whose watches, connections, requests and refusals are meant.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Counted {
    /// Those of the node that answers.
    AtNode,
    /// Also those that the other members have reported to that node.
    InCluster,
}

/// Reads all pages of the accounts. Each page is one short turn of a node's consensus core.
pub async fn usage<S: Source>(source: &S, counted: Counted) -> Result<Usage, S::Error> {
    let of_shard = |shard: ShardId| async move {
        let (mut usage, mut after) = (Usage::default(), None);
        loop {
            let query = Query::Usage { own: false, after: after.clone(), rows: PAGE_ROWS_MAX };
            let reply = source.ask(Some(shard), query).await?;
            let Reply::Usage { page, peers, .. } = reply else { return Err(S::Error::unexpected(&reply)) };
            let next = usage.add(*page);
            peers.filter(|_| counted == Counted::InCluster).into_iter().for_each(|it| usage.add_peers(*it));
            if next <= after {
                return Ok(usage);
            }
            after = next;
        }
    };
    Ok(try_join_all(source.reach().await?.into_iter().map(of_shard)).await?.into_iter().collect())
}
