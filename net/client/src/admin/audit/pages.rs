//! Fetches a page of one shard's audit log from any node that still has the page.

use palisade_client_core::{CallRequest, Query, ReadFrom};
use palisade_types::limits::PAGE_ROWS_MAX;
use palisade_types::{AuditRow, ClusterIdentity, Refusal, Reply, Revision, ShardId};
use tokio::task::JoinSet;

use super::cursor::Mark;
use crate::cluster::client::{Client, unexpected};
use crate::errors::error::CallError;
use crate::views::Page;

pub(super) struct Fetched {
    pub(super) cluster: ClusterIdentity,
    /// The place before the page.
    pub(super) from: Mark,
    pub(super) page: Page<AuditRow>,
}

pub(super) enum Miss {
    /// Only the rows behind `oldest` are kept.
    Gap {
        cluster: ClusterIdentity,
        oldest: Revision,
    },
    Call(CallError),
}

impl From<CallError> for Miss {
    fn from(error: CallError) -> Miss {
        Miss::Call(error)
    }
}

/// The page behind a place of the client's shard, or else the oldest.
pub(super) async fn fetch(
    client: Client,
    mut cluster: Option<ClusterIdentity>,
    position: Option<Mark>,
) -> Result<Fetched, Miss> {
    let mut from = position.unwrap_or_default();
    loop {
        match page_of_any(&client, cluster, from).await {
            Err(Miss::Gap { cluster: found, oldest }) if position.is_none() => {
                (cluster, from) = (Some(found), Mark::behind(oldest));
            }
            fetched => return fetched,
        }
    }
}

/// Asks the connected node, and if that has forgotten the page, all nodes.
async fn page_of_any(client: &Client, cluster: Option<ClusterIdentity>, from: Mark) -> Result<Fetched, Miss> {
    let (cluster, mut oldest) = match page_of(client, cluster, from).await {
        Err(Miss::Gap { cluster, oldest }) => (cluster, oldest),
        fetched => return fetched,
    };
    let (shard, mut asked) = (client.named_shard().unwrap_or(ShardId(0)), JoinSet::new());
    for node in client.each_node(shard).await {
        asked.spawn(async move { page_of(&node, Some(cluster), from).await });
    }
    while let Some(answer) = asked.join_next().await {
        match answer {
            Ok(Ok(fetched)) => return Ok(fetched),
            Ok(Err(Miss::Gap { oldest: kept, .. })) => oldest = oldest.min(kept),
            _ => (),
        }
    }
    Err(Miss::Gap { cluster, oldest })
}

async fn page_of(client: &Client, meant: Option<ClusterIdentity>, from: Mark) -> Result<Fetched, Miss> {
    let query = Query::Audit { after: from.after, skip: from.skip, rows: PAGE_ROWS_MAX };
    let page = match client.call(CallRequest::Read { query, from: ReadFrom::Any }).await {
        Ok(Reply::Audit { read, rows, more }) => Ok(Page { rows, more, read }),
        Err(CallError::Refused(Refusal::Compacted { oldest })) => Err(oldest),
        other => return Err(unexpected(&other?).into()),
    };
    // A page does not name its cluster, and a client moves to a restored one between two calls.
    let cluster = client.status().await?.cluster;
    let cluster = cluster.ok_or(CallError::Refused(Refusal::NotLeader { leader: None }))?;
    match page {
        _ if meant.is_some_and(|meant| meant != cluster) => {
            Err(CallError::Refused(Refusal::ClusterReset).into())
        }
        Err(oldest) => Err(Miss::Gap { cluster, oldest }),
        Ok(page) if from.after > page.read.revision => {
            Err(CallError::Beyond { asked: from.after, end: page.read.revision }.into())
        }
        Ok(page) => Ok(Fetched { cluster, from, page }),
    }
}
