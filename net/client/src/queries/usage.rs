//! Reads who uses how much of the resources that all clients share.

use futures_util::future::try_join_all;
use palisade_client_core::{CallRequest, Query};
use palisade_types::limits::PAGE_ROWS_MAX;
use palisade_types::shards::all_shards;
use palisade_types::usage::{Account, Usage};
use palisade_types::{Reply, ShardId};

use crate::cluster::client::{Client, unexpected};
use crate::errors::error::CallError;

fn page_after(after: Option<Account>) -> Query {
    Query::Usage { own: false, after, rows: PAGE_ROWS_MAX }
}

/// Reads all pages of the accounts in these shards. Each page is one short turn of a node's consensus core.
///
/// # Errors
/// Returns the first error from `ask`, or the result of `unexpected` if a reply is not a page of accounts.
pub async fn read_usage<E, F: Future<Output = Result<Reply, E>>>(
    shards: &[ShardId],
    ask: impl Fn(ShardId, Query) -> F,
    unexpected: impl Fn(&Reply) -> E,
) -> Result<Usage, E> {
    let (ask, unexpected) = (&ask, &unexpected);
    let of_shard = |shard: ShardId| async move {
        let (mut usage, mut after) = (Usage::default(), None);
        loop {
            let reply = ask(shard, page_after(after.clone())).await?;
            let Reply::Usage { page, .. } = reply else { return Err(unexpected(&reply)) };
            match usage.add(*page) {
                next if next > after => after = next,
                _ => return Ok(usage),
            }
        }
    };
    Ok(try_join_all(shards.iter().copied().map(of_shard)).await?.into_iter().collect())
}

impl Client {
    /// Reads who uses how many sessions, keys, bytes, watches, connections and requests, and their quotas.
    ///
    /// The connected node answers from its local state, so the call works without a quorum. Watches, connections,
    /// requests and refusals are those of that node. To cover the cluster, ask each node through a client with only that
    /// endpoint, and collect the results into one [`Usage`].
    ///
    /// The call needs no permission. A client that may not read all keys gets only its own accounts, and so does
    /// every client of a node that may have missed a change of the access policy.
    ///
    /// ```no_run
    /// # async fn example(client: palisade_client::Client) -> Result<(), palisade_client::CallError> {
    /// use palisade_client::Quota;
    ///
    /// for row in client.usage().await?.largest_first(Some(Quota::Sessions)) {
    ///     println!("{}: {:?} sessions", row.account, row.used[Quota::Sessions]);
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// Returns [`CallError::Unavailable`] if a shard does not answer in time.
    pub async fn usage(&self) -> Result<Usage, CallError> {
        let read = |query| CallRequest::ReadStale { query };
        let shards: Vec<ShardId> = match self.named_shard() {
            Some(shard) => vec![shard],
            None => all_shards(self.layout_for(read(page_after(None))).await?.shards).collect(),
        };
        let ask = |shard, query| async move { self.shard(shard).call(read(query)).await };
        read_usage(&shards, ask, unexpected).await
    }
}
