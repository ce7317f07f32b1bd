//! Where the answer to a read comes from: the cluster behind a proxy, or the node whose administration port was asked.

use std::collections::BTreeSet;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::try_join_all;
use palisade_client::upstream::scatter;
use palisade_client::views::Source;
use palisade_types::reply::Consistency;
use palisade_types::shards::all_shards;
use palisade_types::{Diagnostic, Explain, NodeId, Reply, ShardId};
use palisade_wire::{Query, Request};

use crate::call::Call;
use crate::fields::{self, Shard};
use crate::problem::{Code, Problem};

/// How long one of several shards, or a disk, may keep the rest of an answer back.
pub(crate) const PATIENCE: Duration = Duration::from_millis(1_500);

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

pub(crate) type Answering = Pin<Box<dyn Future<Output = Result<Reply, Diagnostic>> + Send>>;

pub(crate) enum Origin {
    Cluster(Call),
    /// Each of its shards answers from what it has applied.
    Node(Host, Arc<dyn Fn(ShardId, Query) -> Answering + Send + Sync>),
}

pub(crate) struct Reader {
    pub(crate) origin: Origin,
    consistency: Consistency,
    /// The request's field `shards`.
    only: Option<Vec<Shard>>,
}

fn unfit(why: impl Explain) -> Problem {
    Problem::new(Code::OtherShard, why.context("field `shards`")).because("shards")
}

impl Reader {
    pub(crate) fn new(origin: Origin) -> Reader {
        Reader { origin, consistency: Consistency::Linearizable, only: None }
    }

    pub(crate) fn at(self, asked: Option<fields::Consistency>) -> Reader {
        Reader { consistency: asked.map_or(self.consistency, |asked| asked.0), ..self }
    }

    pub(crate) fn stale(self) -> Reader {
        Reader { consistency: Consistency::Stale, ..self }
    }

    pub(crate) fn within(self, only: Option<Vec<Shard>>) -> Reader {
        Reader { only, ..self }
    }

    /// The shards that the request names, each once.
    fn named(&self, shards: u32) -> Result<Option<Vec<ShardId>>, Problem> {
        let Some(only) = &self.only else { return Ok(None) };
        let only: BTreeSet<ShardId> = only.iter().map(|shard| ShardId(shard.0 as u32)).collect();
        match only.iter().find(|shard| shard.0 >= shards) {
            Some(unknown) => {
                Err(unfit(format!("shard {unknown} does not exist (the last shard is {})", shards - 1)))
            }
            None => Ok(Some(only.into_iter().collect())),
        }
    }

    /// Merges the answers of all shards that the query concerns, or of the named ones. Each of them must answer.
    async fn gather(&self, query: Query) -> Result<Reply, Problem> {
        let shards = self.shards().await?;
        let only = self.named(shards)?;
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
        let ask = |(shard, query)| self.ask_shard(shard, query);
        Ok(scatter::merge(&query, try_join_all(questions.into_iter().map(ask)).await?))
    }

    async fn ask_shard(&self, shard: ShardId, query: Query) -> Result<Reply, Problem> {
        match &self.origin {
            Origin::Cluster(call) => {
                let answer =
                    call.entry.call_at(shard, Request::Read { consistency: self.consistency, query }).await;
                Ok(answer.map_err(Problem::of_read)?.reply)
            }
            Origin::Node(..) if self.consistency != Consistency::Stale => Err(Problem::bad_field(
                "consistency",
                "a node's admin port serves only `stale` reads"
                    .hint("set the field to `stale`, or use the HTTP API"),
            )),
            Origin::Node(host, _) if !host.own.contains(&shard) => Err(Problem::new(
                Code::Unavailable,
                format!("shard {shard}: not hosted on this node")
                    .hint("ask a node that hosts the shard, or use the HTTP API"),
            )
            .because("not_hosted")),
            Origin::Node(host, ask) => match ask(shard, query).await {
                Ok(Reply::Refused(refusal)) => Err(refusal.into()),
                Ok(reply) => Ok(reply),
                Err(why) if host.shards == 1 => Err(Problem::new(Code::Unavailable, why)),
                Err(why) => Err(Problem::new(Code::Unavailable, why.context(format!("shard {shard}")))),
            },
        }
    }
}

impl Source for Reader {
    type Error = Problem;

    async fn shards(&self) -> Result<u32, Problem> {
        match &self.origin {
            Origin::Cluster(call) => call.entry.shards().await.map_err(Problem::of_read),
            Origin::Node(host, _) => Ok(host.shards),
        }
    }

    async fn reach(&self) -> Result<Vec<ShardId>, Problem> {
        let shards = self.shards().await?;
        Ok(self.named(shards)?.unwrap_or_else(|| match &self.origin {
            Origin::Cluster(_) => all_shards(shards).collect(),
            Origin::Node(host, _) => host.own.clone(),
        }))
    }

    async fn ask(&self, shard: Option<ShardId>, query: Query) -> Result<Reply, Problem> {
        match shard {
            Some(shard) => self.ask_shard(shard, query).await,
            None => self.gather(query).await,
        }
    }
}
