//! Calls that go to several shards.

use std::time::Duration;

use futures_util::future::join_all;
use palisade_client_core::Query;
use palisade_client_core::scatter::{merge, split};
use palisade_types::shards::all_shards;
use palisade_types::{Explain, Refusal, Reply, ShardId};
use palisade_wire::Shards;

use crate::cluster::client::Client;
use crate::errors::error::{CallError, bad};
use crate::views::Source;

/// How often a shard is given the setting of shard 0 while others change it too.
const COPIES_TRIED: u32 = 5;

/// Runs them all concurrently, and returns the first error if there is one. Each runs to its end, because a shard that fails
/// must not keep the work from the others.
pub(crate) async fn all_of<T, E>(work: Vec<impl Future<Output = Result<T, E>>>) -> Result<Vec<T>, E> {
    join_all(work).await.into_iter().collect()
}

fn means_one_log(shards: u32) -> CallError {
    bad(format!("this call applies to one shard, but the cluster has {shards}")
        .hint("select one with `Client::shard`"))
}

impl Client {
    /// Asks the named shard, or else all that have a part of the answer.
    pub(crate) async fn gather(&self, query: Query) -> Result<Reply, CallError> {
        if self.named_shard().is_some() {
            return self.query(query).await;
        }
        let gathered = async {
            let shards = self.layout_for((self.read)(query.clone())).await?.shards;
            let parts = split(&query, shards).ok_or_else(|| means_one_log(shards))?;
            let part = |(shard, query)| async move { self.shard(shard).query(query).await };
            Ok(merge(&query, all_of(parts.into_iter().map(part).collect()).await?))
        };
        // Both waits together take no longer than one call.
        self.shared.limit(Duration::MAX, gathered).await
    }

    /// The named shard, or else all.
    pub(crate) async fn reach(&self) -> Result<Vec<ShardId>, CallError> {
        match self.named_shard() {
            Some(shard) => Ok(vec![shard]),
            None => Ok(all_shards(self.shards().await?).collect()),
        }
    }

    /// The shards to which a call goes besides this one. There are none for a client that names a shard.
    pub(crate) async fn besides(&self, shard: ShardId) -> Result<Vec<ShardId>, CallError> {
        let mut all = self.reach().await?;
        all.retain(|other| *other != shard && self.named_shard().is_none());
        Ok(all)
    }

    /// Refuses unless it is clear which log is meant.
    pub(crate) async fn must_mean_one_log(&self) -> Result<(), CallError> {
        match self.reach().await?.len() {
            1 => Ok(()),
            shards => Err(means_one_log(shards as u32)),
        }
    }

    /// Gives all other shards a setting that shard 0 has taken. `copy` gets shard 0 and another one, and says whether shard
    /// 0 still had afterwards what was copied.
    pub(crate) async fn spread<F>(&self, copy: impl Fn(Client, Client) -> F) -> Result<(), CallError>
    where
        F: Future<Output = Result<bool, CallError>>,
    {
        let copy = &copy;
        let mend = |shard| async move {
            for _ in 0..COPIES_TRIED {
                match copy(self.shard(ShardId(0)), self.shard(shard)).await {
                    Ok(true) => return Ok(()),
                    Ok(false) => {}
                    // Its revision is another by now.
                    Err(error @ CallError::Refused(Refusal::BadRequest { .. }))
                        if !error.is_not_allowed() => {}
                    Err(error) => return Err(error),
                }
            }
            Err(bad(format!("shard {shard} may differ from shard 0, because of concurrent changes")
                .hint("retry the change")))
        };
        all_of(self.besides(ShardId(0)).await?.into_iter().map(mend).collect()).await.map(drop)
    }
}

impl Source for Client {
    type Error = CallError;

    async fn shards(&self) -> Result<u32, CallError> {
        Client::shards(self).await
    }

    async fn reach(&self) -> Result<Vec<ShardId>, CallError> {
        Client::reach(self).await
    }

    async fn ask(&self, shard: Option<ShardId>, query: Query) -> Result<Reply, CallError> {
        match (shard, query.shards()) {
            (Some(shard), _) => self.shard(shard).query(query).await,
            // The background task routes these itself.
            (None, Shards::Key(_) | Shards::Session(_) | Shards::Any) => self.query(query).await,
            (None, _) => self.gather(query).await,
        }
    }
}
