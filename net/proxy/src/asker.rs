//! How one caller asks the cluster, over the connections that all callers of its identity share.

use std::net::IpAddr;
use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

use palisade_client::upstream::{Answer, CallerId};
use palisade_listener::Peer;
use palisade_types::hash::hash128;
use palisade_types::reply::Consistency;
use palisade_types::usage::{Amounts, Quota};
use palisade_types::{Reply, Revision, ShardId};
use palisade_wire::{Query, Request};
use tokio::time::Instant;

use crate::account::Charge;
use crate::pool::{Entry, HEAD_START};
use crate::problem::{Code, Problem};

/// An identity that is in use reads its name and its quotas again after so long.
const ACCOUNT_LASTS: Duration = Duration::from_secs(2);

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
        self.who_am_i().await.map(drop)
    }

    /// The same check, which also finds the identity's name and its quotas.
    pub(crate) async fn read_account(&self) -> Result<(), Problem> {
        self.account_due.raise(Instant::now() + ACCOUNT_LASTS);
        let Some((shard, Answer { reply: Reply::Access { report, .. }, .. })) = self.who_am_i().await? else {
            return Ok(());
        };
        let account = self.named(report.caller.name());
        if report.revision == Revision(0) {
            account.set_quotas(Amounts::default());
            return Ok(());
        }
        // Without an answer, the last quotas stay.
        let own = self.read_stale(shard, Query::Usage { own: true, after: None, rows: 1 }).await;
        if let Ok(Answer { reply: Reply::Usage { page, .. }, .. }) = own {
            account.set_quotas(page.rows.first().map(|row| row.quotas).unwrap_or_default());
        }
        Ok(())
    }

    /// Counts a request toward a quota of the identity's name. It does not wait for quotas that are due to be read.
    pub(crate) fn charge(&self, quota: Quota, now: Instant) -> Charge {
        if now >= self.account_due.get()
            && self.account_due.advance(now, ACCOUNT_LASTS, ACCOUNT_LASTS).is_ok()
        {
            let asker = self.clone();
            tokio::spawn(async move { asker.read_account().await });
        }
        self.account().map_or(Charge::Free, |account| account.charge(quota))
    }

    async fn who_am_i(&self) -> Result<Option<(ShardId, Answer)>, Problem> {
        match self.ask_any(ShardId(0), HEAD_START, |shard| self.read_stale(shard, Query::WhoAmI)).await {
            // A name that a busy node has deferred is known there, and its renewals must pass.
            Err(Problem { code: Code::TooManyRequests, .. }) => Ok(None),
            answer => answer.map(Some),
        }
    }

    async fn read_stale(&self, shard: ShardId, query: Query) -> Result<Answer, Problem> {
        self.call_at(shard, Request::Read { consistency: Consistency::Stale, query }).await
    }

    /// A read that needs no right.
    pub(crate) async fn probe(&self, shard: ShardId, consistency: Consistency) -> Result<(), Problem> {
        self.call_at(shard, Request::Read { consistency, query: Query::WhoAmI }).await.map(drop)
    }
}
