//! Where the answer to a read comes from: the cluster behind a proxy, or the node whose administration port was asked.

use std::pin::Pin;

use palisade_types::Reply;
use palisade_types::reply::Consistency;
use palisade_wire::{Query, Request};

use crate::call::Call;
use crate::fields;
use crate::problem::{Code, Problem};

/// Why a node does not answer a read at all.
#[derive(Debug)]
pub enum Unanswered {
    /// The caller is not let in, for this reason.
    Unauthenticated(String),
    /// The node cannot be asked, for this reason.
    Unavailable(String),
}

pub(crate) type Answering = Pin<Box<dyn Future<Output = Result<Reply, Unanswered>> + Send>>;

pub(crate) enum Reader {
    Cluster(Call),
    /// It answers one query from what it has applied.
    Node(Box<dyn FnOnce(Query) -> Answering + Send>),
}

impl Reader {
    pub(crate) async fn read(
        self,
        asked: Option<fields::Consistency>,
        query: Query,
    ) -> Result<Reply, Problem> {
        let consistency = asked.map_or(Consistency::Linearizable, |asked| asked.0);
        match self {
            Reader::Cluster(call) => Ok(call
                .entry
                .call(Request::Read { consistency, query })
                .await
                .map_err(Problem::of_read)?
                .reply),
            Reader::Node(_) if consistency != Consistency::Stale => Err(Problem::bad_field(
                "consistency",
                "the administration port of a node answers only `stale` reads",
            )),
            Reader::Node(ask) => match ask(query).await {
                Ok(Reply::Refused(refusal)) => Err(refusal.into()),
                Ok(reply) => Ok(reply),
                Err(Unanswered::Unauthenticated(why)) => Err(Problem::new(Code::Unauthenticated, why)),
                Err(Unanswered::Unavailable(why)) => Err(Problem::new(Code::Unavailable, why)),
            },
        }
    }
}
