//! Reads the waits of all shards, to explain why a key is busy and to find deadlocks.

use std::time::Duration;

use futures_util::future::try_join_all;
use palisade_client_core::Query;
use palisade_client_core::scatter::joined;
use palisade_client_core::waits::{WaitGraph, Why};
use palisade_types::waits::WaitRow;
use palisade_types::{Key, Reply, ShardId, shard_of};

use crate::cluster::client::{Client, unexpected};
use crate::errors::error::{CallError, name};
use crate::queries::reads::Answer;
use crate::system::clock;

/// One search reads at most this many waits and holders of each shard.
const SHARD_ROWS_MAX: usize = 250_000;
/// A question about one key waits this long for the other shards, and then does without them.
const OTHER_SHARDS_WITHIN: Duration = Duration::from_secs(4);

/// Reads the waits in the shards `asked`, and the holders of the key `also`. `shards` is the total number of shards.
/// The revision of the answer is the sum of the shards' revisions.
///
/// # Errors
/// Returns the first error from `ask` for a required shard, or the result of `unexpected` if a reply is not a page of
/// waits.
pub async fn read_waits<E, F: Future<Output = Result<Reply, E>>>(
    (asked, shards): (&[ShardId], u32),
    also: Option<&Key>,
    ask: impl Fn(ShardId, Query) -> F,
    unexpected: impl Fn(&Reply) -> E,
) -> Result<Answer<WaitGraph>, E> {
    let (ask, unexpected, began) = (&ask, &unexpected, clock::now());
    let pages = |shard: ShardId| async move {
        let (mut all, mut from): (Vec<WaitRow>, u32) = (Vec::new(), 0);
        loop {
            let reply = ask(shard, Query::ListWaits { also: also.cloned(), from }).await?;
            let Reply::Waits { read, rows, next, is_partial } = reply else { return Err(unexpected(&reply)) };
            all.extend(rows);
            match next.filter(|next| *next > from && all.len() < SHARD_ROWS_MAX) {
                Some(next) => from = next,
                None => return Ok((read, all, is_partial || next.is_some())),
            }
        }
    };
    let of_shard = |shard: ShardId| {
        let pages = pages(shard);
        async move {
            match also.is_some_and(|key| shard_of(key, shards) != shard) {
                true => Ok(tokio::time::timeout(OTHER_SHARDS_WITHIN, pages).await.ok().and_then(Result::ok)),
                false => pages.await.map(Some),
            }
        }
    };
    let answers: Vec<_> =
        try_join_all(asked.iter().copied().map(of_shard)).await?.into_iter().flatten().collect();
    let is_partial = answers.len() < shards as usize || answers.iter().any(|(.., is_partial)| *is_partial);
    let read = joined(answers.iter().map(|(read, ..)| *read));
    let rows = answers.into_iter().flat_map(|(_, rows, _)| rows).collect();
    let read_ms = clock::now().since(began).as_millis() as u64;
    Ok(Answer { value: WaitGraph::new(rows, is_partial).read_within(read_ms), read })
}

impl Client {
    /// Explains why a key is busy: who holds the key, what that holder waits for, and so on.
    ///
    /// The search follows waits across shards and nested commands, but only through keys that this client may read. If
    /// a shard other than the key's shard does not answer, the call succeeds and sets [`Why::more`].
    ///
    /// # Errors
    /// Fails for the same reasons as [`Client::note`].
    pub async fn why(&self, key: &str) -> Result<Answer<Why>, CallError> {
        let key = name("key", key)?;
        let Answer { value, read } = self.read_waits(&self.reach().await?, Some(&key)).await?;
        Ok(Answer { value: value.why(&key), read })
    }

    /// Reads all waits for the keys that this client may read. Call [`WaitGraph::deadlocks`] on the result to find
    /// deadlocks.
    ///
    /// # Errors
    /// Fails if any shard does not answer. Also fails for the same reasons as [`Client::note`].
    pub async fn waits(&self) -> Result<Answer<WaitGraph>, CallError> {
        self.read_waits(&self.reach().await?, None).await
    }

    /// Reads the waits in the given shards only. Use it instead of [`Client::waits`] while other shards are down.
    ///
    /// # Errors
    /// Fails for the same reasons as [`Client::note`].
    pub async fn waits_in(&self, shards: &[ShardId]) -> Result<Answer<WaitGraph>, CallError> {
        self.read_waits(shards, None).await
    }

    async fn read_waits(
        &self,
        asked: &[ShardId],
        also: Option<&Key>,
    ) -> Result<Answer<WaitGraph>, CallError> {
        let ask = |shard, query| async move { self.shard(shard).query(query).await };
        self.shared
            .runtime
            .with_timers(read_waits((asked, self.shards().await?), also, ask, unexpected))
            .await
    }
}
