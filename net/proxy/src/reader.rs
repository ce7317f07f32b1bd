//! Where the answer to a read comes from: the cluster behind a proxy, or the node whose administration port was asked.

use std::collections::BTreeSet;
use std::pin::Pin;

use futures_util::future::try_join_all;
use palisade_client::upstream::scatter;
use palisade_types::reply::Consistency;
use palisade_types::shards::all_shards;
use palisade_types::{Diagnostic, Explain, NodeId, Reply, ShardId};
use palisade_wire::{Query, Request};

use crate::call::Call;
use crate::fields::{self, Shard};
use crate::problem::{Code, Problem};

/// Why a node does not answer a read at all.
#[derive(Debug)]
pub enum Unanswered {
    /// The caller is not let in, for this reason.
    Unauthenticated(Diagnostic),
    /// The node cannot be asked, for this reason.
    Unavailable(Diagnostic),
}

/// The node whose administration port is asked.
#[derive(Clone, Debug)]
pub struct Host {
    /// Its number, once that is known.
    pub node: Option<NodeId>,
    /// How many shards the cluster has.
    pub shards: u32,
    /// Those of them that the node has.
    pub own: Vec<ShardId>,
}

pub(crate) type Answering = Pin<Box<dyn Future<Output = Result<Reply, Unanswered>> + Send>>;

pub(crate) enum Reader {
    Cluster(Call),
    /// Each of its shards answers from what it has applied.
    Node(Host, Box<dyn Fn(ShardId, Query) -> Answering + Send + Sync>),
}

fn unfit(why: impl Explain) -> Problem {
    Problem::new(Code::OtherShard, why.context("field `shards`")).because("shards")
}

/// The shards of a request's field `shards`, each once.
pub(crate) fn named(only: &[Shard], shards: u32) -> Result<Vec<ShardId>, Problem> {
    let only: BTreeSet<ShardId> = only.iter().map(|shard| ShardId(shard.0 as u32)).collect();
    match only.iter().find(|shard| shard.0 >= shards) {
        Some(unknown) => {
            Err(unfit(format!("shard {unknown} does not exist (the last shard is {})", shards - 1)))
        }
        None => Ok(only.into_iter().collect()),
    }
}

impl Reader {
    /// All shards of the cluster, or those that the node has.
    pub(crate) fn reachable(&self, shards: u32) -> Vec<ShardId> {
        match self {
            Reader::Cluster(_) => all_shards(shards).collect(),
            Reader::Node(host, _) => host.own.clone(),
        }
    }

    pub(crate) async fn shards(&self) -> Result<u32, Problem> {
        match self {
            Reader::Cluster(call) => call.entry.shards().await.map_err(Problem::of_read),
            Reader::Node(host, _) => Ok(host.shards),
        }
    }

    pub(crate) async fn read(
        &self,
        asked: Option<fields::Consistency>,
        query: Query,
    ) -> Result<Reply, Problem> {
        self.read_in(None, asked, query).await
    }

    /// Merges the answers of all shards that the query concerns, or of those among `only`. Each of them must answer.
    pub(crate) async fn read_in(
        &self,
        only: Option<Vec<Shard>>,
        asked: Option<fields::Consistency>,
        query: Query,
    ) -> Result<Reply, Problem> {
        let shards = self.shards().await?;
        let only = only.map(|only| named(&only, shards)).transpose()?;
        let mut questions = match (scatter::split(&query, shards), only.as_deref()) {
            (Some(questions), _) => questions,
            (None, Some(&[shard])) => vec![(shard, query.clone())],
            (None, _) => {
                let why = format!("each of the {shards} shards has its own list")
                    .hint("name one shard, such as [0]");
                return Err(unfit(why));
            }
        };
        questions.retain(|(shard, _)| only.as_ref().is_none_or(|only| only.contains(shard)));
        if questions.is_empty() {
            return Err(unfit("none of these shards can contain the requested keys".hint("omit the field")));
        }
        let consistency = asked.map_or(Consistency::Linearizable, |asked| asked.0);
        let ask = |(shard, query)| self.ask(shard, consistency, query);
        Ok(scatter::merge(&query, try_join_all(questions.into_iter().map(ask)).await?))
    }

    pub(crate) async fn ask(
        &self,
        shard: ShardId,
        consistency: Consistency,
        query: Query,
    ) -> Result<Reply, Problem> {
        match self {
            Reader::Cluster(call) => {
                let answer = call.entry.call_at(shard, Request::Read { consistency, query }).await;
                Ok(answer.map_err(Problem::of_read)?.reply)
            }
            Reader::Node(..) if consistency != Consistency::Stale => Err(Problem::bad_field(
                "consistency",
                "a node's admin port serves only `stale` reads"
                    .hint("set the field to `stale`, or use the HTTP API"),
            )),
            Reader::Node(host, _) if !host.own.contains(&shard) => Err(Problem::new(
                Code::Unavailable,
                format!("shard {shard}: not hosted on this node")
                    .hint("ask a node that hosts the shard, or use the HTTP API"),
            )
            .because("not_hosted")),
            Reader::Node(host, ask) => match ask(shard, query).await {
                Ok(Reply::Refused(refusal)) => Err(refusal.into()),
                Ok(reply) => Ok(reply),
                Err(Unanswered::Unauthenticated(why)) => Err(Problem::new(Code::Unauthenticated, why)),
                Err(Unanswered::Unavailable(why)) if host.shards == 1 => {
                    Err(Problem::new(Code::Unavailable, why))
                }
                Err(Unanswered::Unavailable(why)) => {
                    Err(Problem::new(Code::Unavailable, why.context(format!("shard {shard}"))))
                }
            },
        }
    }
}
