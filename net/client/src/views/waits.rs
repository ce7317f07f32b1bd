//! Reads the waits of all shards, to explain why a key is busy and to find deadlocks.

use std::time::Duration;

use futures_util::future::try_join_all;
use palisade_client_core::Query;
use palisade_client_core::scatter::joined;
use palisade_client_core::waits::WaitGraph;
use palisade_types::waits::WaitRow;
use palisade_types::{Key, Reply, ShardId, shard_of};

use super::answer::Answer;
use super::{Fault, Source};
use crate::system::clock;

/// One search reads at most this many waits and holders of each shard.
const SHARD_ROWS_MAX: usize = 250_000;
/// A question about one key waits this long for the other shards, and then does without them.
const OTHER_SHARDS_WITHIN: Duration = Duration::from_secs(4);

/// Reads all waits, and the holders of the key `also`. The revision of the answer is the sum of the shards' revisions.
pub async fn waits<S: Source>(source: &S, also: Option<&Key>) -> Result<Answer<WaitGraph>, S::Error> {
    let (mut asked, shards) = (source.reach().await?, source.shards().await?);
    // A node that lacks the key's own shard must refuse, and not call the key free.
    let own = also.map(|key| shard_of(key, shards)).filter(|own| !asked.contains(own));
    asked.extend(own);
    waits_in(source, &asked, also).await
}

pub(crate) async fn waits_in<S: Source>(
    source: &S,
    asked: &[ShardId],
    also: Option<&Key>,
) -> Result<Answer<WaitGraph>, S::Error> {
    let (shards, began) = (source.shards().await?, clock::now());
    let pages = |shard: ShardId| async move {
        let (mut all, mut from): (Vec<WaitRow>, u32) = (Vec::new(), 0);
        loop {
            let reply = source.ask(Some(shard), Query::ListWaits { also: also.cloned(), from }).await?;
            let Reply::Waits { read, rows, next, is_partial } = reply else {
                return Err(S::Error::unexpected(&reply));
            };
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
