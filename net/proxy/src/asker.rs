//! How one caller asks the cluster, over the connections that all callers of its identity share.

use std::net::IpAddr;
use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

use palisade_client::upstream::{Answer, CallerId};
use palisade_listener::Peer;
use palisade_types::ShardId;
use palisade_types::hash::hash128;
use palisade_types::reply::Consistency;
use palisade_wire::{Query, Request};

use crate::pool::{Entry, HEAD_START};
use crate::problem::{Code, Problem};

/// An [`Entry`] as one caller uses it. Callers with different addresses take turns on the entry's connections.
#[derive(Clone)]
pub(crate) struct Asker {
    pub(crate) pooled: Arc<Entry>,
    pub(crate) caller: CallerId,
}

impl Deref for Asker {
    type Target = Entry;

    fn deref(&self) -> &Entry {
        &self.pooled
    }
}

impl Asker {
    pub(crate) fn new(pooled: Arc<Entry>, peer: Peer) -> Asker {
        let caller = match peer {
            // The prefix of a mapped address keeps it apart from the user IDs.
            Peer::Host(IpAddr::V4(address)) => address.to_ipv6_mapped().to_bits() as u64,
            Peer::Host(IpAddr::V6(address)) => hash128(&address.octets()) as u64,
            Peer::User(id) => id.into(),
        };
        Asker { pooled, caller: CallerId(caller) }
    }

    /// Asks the shard of the request's key or session.
    pub(crate) fn call(&self, request: Request) -> impl Future<Output = Result<Answer, Problem>> {
        self.claim(request, Duration::ZERO)
    }

    /// The same, and waits so long for the end of a claim that is queued.
    #[expect(
        clippy::manual_async_fn,
        reason = "the future of an `async fn` has room for each argument twice"
    )]
    pub(crate) fn claim(
        &self,
        request: Request,
        wait: Duration,
    ) -> impl Future<Output = Result<Answer, Problem>> {
        async move {
            let shard = self.shard_for(&request).await?;
            let answer = self.upstreams.of_request(&request)?.call_for(self.caller, shard, request, wait);
            answer.await.map_err(|failure| self.problem(failure))
        }
    }

    pub(crate) async fn call_at(&self, shard: ShardId, request: Request) -> Result<Answer, Problem> {
        let answer =
            self.upstreams.of_request(&request)?.call_for(self.caller, shard, request, Duration::ZERO);
        answer.await.map_err(|failure| self.problem(failure))
    }

    /// Whether the nodes accept the identity now.
    pub(crate) async fn check(&self) -> Result<(), Problem> {
        match self.ask_any(ShardId(0), HEAD_START, |shard| self.probe(shard, Consistency::Stale)).await {
            // A name that is beyond its rate at the nodes is known there, and its renewals must pass.
            Ok(_) | Err(Problem { code: Code::TooManyRequests, .. }) => Ok(()),
            Err(problem) => Err(problem),
        }
    }

    /// A read that needs no right.
    pub(crate) async fn probe(&self, shard: ShardId, consistency: Consistency) -> Result<(), Problem> {
        self.call_at(shard, Request::Read { consistency, query: Query::WhoAmI }).await.map(drop)
    }
}
