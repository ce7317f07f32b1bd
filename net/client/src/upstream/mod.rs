//! The cluster connection of `palisade proxy`, which multiplexes the requests and watches of many callers over a few
//! connections. This module is not a stable API. Applications use [`crate::Client`].

mod failure;
mod known;
mod reach;
mod registry;
mod task;
mod warnings;
mod watches;

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use futures_util::FutureExt;
use palisade_client_core::Conflict;
use palisade_client_core::upstream::{self as core, Action, CallId, Route};
pub use palisade_client_core::upstream::{Answer, Awaited, CallerId, PATIENCE, Renewal};
pub use palisade_client_core::{scatter, watched_shards};
use palisade_types::{Diagnostic, Explain, Refusal, Reply, SessionId, SessionToken, ShardId, Ticket};
use palisade_wire::Request;
use tokio::sync::{mpsc, oneshot};

pub use crate::admin::operator::ending;
use crate::errors::error::ConnectError;
pub use crate::settings::addresses::AddressBook;
use crate::settings::config::ClientConfig;
pub use crate::settings::credentials::Identity;
pub use crate::settings::pin::ClusterPin;
use crate::system::clock;
use crate::transport::cluster_check::ClusterCheck;
use crate::transport::diagnosis::Diagnosis;
use crate::transport::link::Dialer;
pub use failure::{Failure, needs_tls};
pub use known::KnownLayout;
use registry::Registrations;
pub use registry::Registry;
pub use task::Counters;
use task::{Order, Task, Work, connect};
use warnings::Warnings;
pub use watches::{News, WatchFrom, WatchId, Watches};

/// Completes when the upstreams or watches that share the address book of `config` find that their endpoints belong to
/// two clusters.
pub async fn until_mixed(config: ClientConfig) -> Diagnostic {
    let config = config.settled();
    match config.addresses.as_ref().and_then(|book| ClusterCheck::of(&config, book, &Dialer::of(&config))) {
        Some(check) => check.until_mixed().await,
        None => std::future::pending().await,
    }
}

/// A handle to a task that drives a [`core::Upstream`] for all callers with the same identity.
///
/// The task ends when the last clone is dropped. Dropping a call's future withdraws the call from the proxy, but not
/// from the cluster.
#[derive(Clone)]
pub struct Upstream(Arc<Inner>, CallerId);

struct Inner {
    config: ClientConfig,
    identity: Identity,
    known: KnownLayout,
    registry: Registry,
    warnings: Arc<Warnings>,
    diagnosis: Diagnosis,
    orders: mpsc::UnboundedSender<Order>,
    /// The next call's number, which is even. The odd number after it is for the registration of the call's resource.
    calls: AtomicU64,
    counters: Arc<Mutex<Counters>>,
}

/// Withdraws a call whose future is dropped.
struct Withdrawal<'a>(&'a Inner, CallId);

impl Drop for Withdrawal<'_> {
    fn drop(&mut self) {
        let _ = self.0.orders.send(Order::Withdraw(self.1));
    }
}

impl Upstream {
    /// Starts the upstream's task on the current tokio runtime.
    ///
    /// # Errors
    /// Returns [`ConnectError::Config`] if the configuration is invalid, and [`ConnectError::System`] if the operating
    /// system cannot provide a timer.
    pub fn start(
        config: &ClientConfig,
        identity: Identity,
        known: &KnownLayout,
        registry: Registry,
    ) -> Result<Upstream, ConnectError> {
        let new = |config, seed| core::Upstream::for_cluster(config, seed, clock::now());
        let (upstream, links) = connect(config, identity.clone(), new)?;
        let ((orders, inbox), counters, diagnosis) =
            (mpsc::unbounded_channel(), Arc::default(), links.diagnosis.clone());
        let registrations = Registrations::new(registry.clone());
        let warnings = Arc::clone(&registrations.warnings);
        let task = Task::new(upstream, links, known.clone(), registrations);
        tokio::spawn(task.run(inbox, Arc::clone(&counters)));
        let (config, known, calls) = (config.clone().settled(), known.clone(), AtomicU64::new(0));
        Ok(Upstream(
            Arc::new(Inner {
                config,
                identity,
                known,
                registry,
                warnings,
                diagnosis,
                orders,
                calls,
                counters,
            }),
            CallerId::default(),
        ))
    }

    /// Returns a handle whose calls take turns with those of other callers when the connection is full.
    #[must_use]
    pub fn for_caller(&self, caller: CallerId) -> Upstream {
        Upstream(Arc::clone(&self.0), caller)
    }

    /// Returns the number of shards in the cluster. This call waits only until the proxy's first handshake with a node.
    ///
    /// # Errors
    /// Returns a [`Failure`] if the call gets no answer or is refused.
    pub async fn shards(&self) -> Result<u32, Failure> {
        match self.0.known.shards() {
            Some(shards) => Ok(shards),
            // Boxed, because this future is a part of every request.
            None => Box::pin(self.greet()).await,
        }
    }

    /// Updates the [`KnownLayout`]. This call waits only if there is no connection.
    ///
    /// # Errors
    /// Returns a [`Failure`] if the call gets no answer or is refused.
    pub async fn identify(&self) -> Result<(), Failure> {
        let Inner { config, identity, known, registry, .. } = &*self.0;
        self.greet().await?;
        if known.identity().is_none() {
            // The connection may be older than the cluster, and only a new one gets a new hello.
            let new = Upstream::start(config, identity.clone(), known, registry.clone());
            new.map_err(|error| Failure::Unavailable(error.explain()))?.greet().await?;
        }
        Ok(())
    }

    /// Sends a request that needs no attached session to a shard, and retries it after a leader change.
    ///
    /// If the answer is `Queued`, the call waits up to `wait` for the claim to stop waiting. If the claim ends without
    /// a grant or a finished slot, the call returns the refusal that a retry would get. The resource of an
    /// acquire is registered, and a conflict goes to the [`Registry`] and to [`Upstream::conflict`].
    ///
    /// # Errors
    /// Returns a [`Failure`] if the call gets no answer or is refused.
    pub async fn call(&self, shard: ShardId, request: Request, wait: Duration) -> Result<Answer, Failure> {
        self.call_for(self.1, shard, request, wait).await
    }

    /// Like [`Upstream::call`], for one of several callers. The call begins before the future is polled, so the future
    /// does not hold the request.
    ///
    /// # Errors
    /// Returns a [`Failure`] if the call gets no answer or is refused.
    pub fn call_for(
        &self,
        caller: CallerId,
        shard: ShardId,
        request: Request,
        wait: Duration,
    ) -> impl Future<Output = Result<Answer, Failure>> {
        self.ask(shard, Work::Call(caller, request, wait)).map(move |ended| match ended? {
            Action::Answered { result, .. } => result.map_err(|failure| self.explain(shard, failure)),
            _ => Err(Failure::Unavailable("an await is not an ordinary call".into())),
        })
    }

    /// Returns the conflict of the claim that this upstream has just reported as granted or queued, if one is known.
    /// The leader has named the other key to this upstream's identity.
    pub fn conflict(&self, reply: &Reply) -> Option<Conflict> {
        self.0.warnings.of(reply)
    }

    /// Waits up to `wait` until one of these queued claims stops waiting. A later `await_any` call for the same session
    /// ends this call.
    ///
    /// # Errors
    /// Returns a [`Failure`] if the call gets no answer or is refused.
    pub async fn await_any(
        &self,
        shard: ShardId,
        (token, session): (SessionToken, SessionId),
        mut tickets: Vec<Ticket>,
        wait: Duration,
    ) -> Result<Awaited, Failure> {
        tickets.sort_unstable();
        tickets.dedup();
        let request = Request::WithToken { token, request: Box::new(Request::Await { session, tickets }) };
        let Action::Awaited { result, .. } = self.ask(shard, Work::Call(self.1, request, wait)).await? else {
            unreachable!()
        };
        result.map_err(|failure| self.explain(shard, failure))
    }

    /// Asks the leader of a shard to renew these sessions.
    ///
    /// # Errors
    /// Returns a [`Failure`] if the call gets no answer or is refused. In that case, treat none of the sessions as
    /// renewed.
    pub async fn renew(
        &self,
        shard: ShardId,
        sessions: Vec<(SessionToken, SessionId)>,
    ) -> Result<Renewal, Failure> {
        let Action::Renewed { result, .. } = self.ask(shard, Work::Renew(sessions)).await? else {
            unreachable!()
        };
        result.map_err(|failure| match failure {
            // The proxy has made the frame, so this is not a caller's fault, and it hits all sessions in the frame.
            core::Failure::Refused(Refusal::BadRequest { reason }) => Failure::Unavailable(reason),
            failure => self.explain(shard, failure),
        })
    }

    /// Says that a session waits for this upstream's work, until the result is dropped. New connections then get into a
    /// node that is at its connection limit. A call that names its session does not need this.
    #[must_use]
    pub fn expect_holder(&self) -> impl Send + Sync {
        let call = CallId(self.0.calls.fetch_add(2, Ordering::Relaxed));
        let _ = self.0.orders.send(Order::ExpectHolder(call));
        Withdrawal(&self.0, call)
    }

    /// Returns the upstream's activity counters.
    pub fn counters(&self) -> Counters {
        *self.0.counters.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Waits for a connection, and returns the number of shards.
    ///
    /// # Errors
    /// Returns a [`Failure`] if no node answers, or if the nodes refuse the identity.
    pub async fn greet(&self) -> Result<u32, Failure> {
        let Action::Greeted { result, .. } = self.ask(ShardId(0), Work::Greet).await? else { unreachable!() };
        Ok(result.map_err(|failure| self.explain(ShardId(0), failure))?.shards)
    }

    /// Begins this work, and returns the action that ends it. The future is small, because it does not hold the work.
    fn ask(&self, shard: ShardId, work: Work) -> impl Future<Output = Result<Action, Failure>> {
        let (call, (reply, answer)) =
            (CallId(self.0.calls.fetch_add(2, Ordering::Relaxed)), oneshot::channel());
        // If the task is gone, so is the reply's sender.
        let _ = self.0.orders.send(Order::Begin(
            call,
            Route { shard, shards: self.0.known.shards() },
            work,
            reply,
        ));
        let withdrawal = Withdrawal(&self.0, call);
        async move {
            let result = answer.await;
            std::mem::forget(withdrawal);
            result.unwrap_or_else(|_| Err(Failure::Unavailable("the proxy is stopping".into())))
        }
    }

    fn explain(&self, shard: ShardId, failure: core::Failure) -> Failure {
        let Inner { config, known, diagnosis, .. } = &*self.0;
        Failure::Unavailable(match failure {
            core::Failure::Overloaded => return Failure::Overloaded,
            core::Failure::Refused(Refusal::ClusterReset) if !config.names_cluster() => {
                "the number of shards in the cluster has changed".into()
            }
            core::Failure::Refused(refusal) => return Failure::of_refusal(refusal, diagnosis),
            core::Failure::Unavailable if known.shards() > Some(1) => {
                diagnosis.problem_of(Some(shard)).context(format!("shard {shard}"))
            }
            core::Failure::Unavailable => diagnosis.problem_of(Some(shard)),
        })
    }
}
