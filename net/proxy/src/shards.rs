//! Which shard is asked, and how several are asked at once. One shard is the case of a cluster that has no other.

use std::time::Duration;

use futures_util::future::{Join, Ready, join, ready};
use futures_util::stream::{FuturesUnordered, StreamExt};
use palisade_client::upstream::scatter::shard_of_session;
use palisade_types::reply::Consistency;
use palisade_types::shards::all_shards;
use palisade_types::{SessionId, ShardId, shard_of};
use palisade_wire::Request;
use tokio::time::sleep;

use crate::asker::Asker;
use crate::problem::{Code, Problem};

/// Asks all shards concurrently. Dropping the result withdraws the questions that have no answer.
pub(crate) fn ask_each<F: Future>(
    shards: u32,
    ask: impl Fn(ShardId) -> F,
) -> FuturesUnordered<Join<Ready<ShardId>, F>> {
    all_shards(shards).map(|shard| join(ready(shard), ask(shard))).collect()
}

impl Asker {
    pub(crate) async fn shards(&self) -> Result<u32, Problem> {
        self.upstreams.local()?.shards().await.map_err(|failure| self.problem(failure))
    }

    pub(crate) async fn shard_of_session(&self, session: SessionId) -> Result<ShardId, Problem> {
        // Every cluster has it, so its renewals never wait for another connection.
        if session.shard == ShardId(0) {
            return Ok(session.shard);
        }
        Ok(shard_of_session(session, self.shards().await?))
    }

    /// The shard of a request that names a key, a session, or both.
    pub(crate) async fn shard_for(&self, request: &Request) -> Result<ShardId, Problem> {
        let Some(key) = request.routed_by() else {
            return match request.session() {
                Some(session) => self.shard_of_session(session).await,
                None => Ok(ShardId(0)),
            };
        };
        let shards = self.shards().await?;
        let shard = shard_of(key, shards);
        match request.session() {
            // That a session of no shard has ended, any shard can say.
            Some(session) if session.shard != shard && session.shard.0 < shards => {
                Err(Problem::other_shard(key, shard, session))
            }
            _ => Ok(shard),
        }
    }

    /// The first answer to what any shard can say. All but `first` are asked only after so long.
    pub(crate) async fn ask_any<T, F: Future<Output = Result<T, Problem>>>(
        &self,
        first: ShardId,
        head_start: Duration,
        ask: impl Fn(ShardId) -> F,
    ) -> Result<(ShardId, T), Problem> {
        let mut asked = ask_each(self.shards().await?, |shard| {
            let question = ask(shard);
            async move {
                if shard != first {
                    sleep(head_start).await;
                }
                question.await
            }
        });
        let mut silence = None;
        while let Some((shard, answer)) = asked.next().await {
            match answer {
                Err(problem) if problem.code == Code::Unavailable => drop(silence.get_or_insert(problem)),
                answer => return answer.map(|answer| (shard, answer)),
            }
        }
        Err(silence.unwrap_or_else(Problem::unexpected))
    }

    /// This shard, or another if its leader has not answered within so long. Nothing is changed in either.
    pub(crate) async fn working_shard(&self, wish: ShardId, within: Duration) -> Result<ShardId, Problem> {
        if self.shards().await? == 1 {
            return Ok(wish);
        }
        let (shard, ()) =
            self.ask_any(wish, within, |shard| self.probe(shard, Consistency::Linearizable)).await?;
        Ok(shard)
    }
}
