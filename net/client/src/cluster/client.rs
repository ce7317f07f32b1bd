//! The client: a handle to a background task that talks to the cluster.

use std::convert::Infallible;
use std::sync::Arc;

use palisade_client_core::{CallRequest, Query, ReadFrom};
use palisade_types::reply::NodeStatus;
use palisade_types::{Refusal, Reply, Revision, Selector, ShardId};
use tokio::sync::oneshot;

use crate::errors::error::{CallError, ConnectError, bad};
use crate::errors::rejections::AuthenticationError;
use crate::sessions::closing;
use crate::sessions::session::SessionBuilder;
use crate::sessions::shared::Shared;
use crate::sessions::source::DefaultSession;
use crate::settings::config::ClientConfig;
use crate::state::command::{Scope, Work};
use crate::transport::diagnosis::KnownCluster;
use crate::transport::link::LinkCounts;
use crate::watch::WatchRequest;

/// A client for one Palisade cluster. Use it to take locks, read state and watch for changes.
///
/// The client finds the leader, reconnects and retries automatically. Create one client per cluster; cloning it is
/// cheap. The client's background task ends when the last clone, session and guard are dropped.
///
/// ```no_run
/// # async fn example() -> Result<(), Box<dyn std::error::Error>> {
/// use palisade_client::{Client, ClientConfig};
///
/// let endpoints = ["127.0.0.1:7401", "127.0.0.1:7402", "127.0.0.1:7403"];
/// let client = Client::connect(ClientConfig::new(endpoints))?;
/// let answer = client.describe("invoices/run").await?;
/// println!("epoch {} at revision {}", answer.value.epoch, answer.read.revision);
/// # Ok(())
/// # }
/// ```
#[derive(Clone)]
pub struct Client {
    pub(crate) shared: Arc<Shared>,
    pub(crate) default: Arc<DefaultSession>,
    /// See [`Client::shard`].
    pub(crate) shard: Option<ShardId>,
    /// Says of whom a query is asked, and how new its answer must be. Only a reader has another than the leader.
    pub(crate) read: fn(Query) -> CallRequest,
}

impl std::fmt::Debug for Client {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Client")
            .field("endpoints", &self.shared.given.endpoints)
            .field("shard", &self.shard)
            .finish_non_exhaustive()
    }
}

impl Client {
    /// Creates a client from the environment variables that [`ClientConfig::from_env`] lists.
    ///
    /// # Errors
    /// Fails for the same reasons as [`ClientConfig::from_env`] and [`Client::connect`].
    pub fn from_env() -> Result<Client, ConnectError> {
        Client::connect(ClientConfig::from_env()?)
    }

    /// Creates a client and starts its [background task](crate#runtimes). You can call this outside a tokio runtime, or
    /// inside a runtime that has I/O enabled.
    ///
    /// This returns without waiting for a connection. An unreachable cluster is reported by later calls.
    ///
    /// # Errors
    /// Returns [`ConnectError::Config`] if the configuration is invalid, and [`ConnectError::System`] if the operating
    /// system cannot provide a thread, a timer or random numbers.
    pub fn connect(config: ClientConfig) -> Result<Client, ConnectError> {
        Shared::start(config, tokio::runtime::Handle::try_current().ok()).map(Client::of)
    }

    /// Stops this client's candidates, and closes all its sessions as [`crate::Session::close`] does. Await it before
    /// the program exits.
    ///
    /// All sessions share one grace and one signal. After the signal, no clone of the client can open a session, but
    /// reads and watches still work.
    ///
    /// # Errors
    /// Fails for the same reasons as [`crate::Session::close`].
    pub async fn close(&self) -> Result<(), CallError> {
        closing::close(&self.shared, Scope::Client, &self.shared.close_began).await
    }

    pub(crate) fn of(shared: Arc<Shared>) -> Client {
        let default = Arc::new(DefaultSession::new(shared.clone()));
        Client {
            shared,
            default,
            shard: None,
            read: |query| CallRequest::Read { query, from: ReadFrom::Leader },
        }
    }

    /// Waits for [`ClientConfig::call_timeout`], then returns the last connection problem as an error.
    ///
    /// Watches and observers retry indefinitely during an outage. To report an unreachable cluster, race their first
    /// item against this future. The future completes early if authentication fails, or if every endpoint answers in
    /// HTTP, which means that the ports are wrong.
    pub async fn unavailable(&self) -> CallError {
        let (_nobody, answer) = oneshot::channel::<Result<Infallible, CallError>>();
        match self.shared.answer(answer).await {
            Err(error) => error,
            Ok(never) => match never {},
        }
    }

    /// Returns the last authentication failure, unless a node has accepted this client since then. Use it to explain a
    /// lock that was lost with [`crate::LostReason::DeadlinePassed`].
    pub fn authentication_error(&self) -> Option<AuthenticationError> {
        self.shared.diagnosis.rejection()
    }

    /// Returns why an acquire of this client last had to wait for room in the cluster.
    #[doc(hidden)]
    pub fn last_delay(&self) -> Option<Refusal> {
        self.shared.diagnosis.last_delay()
    }

    /// Returns the error for a caller that has given up after `waited`, if a quota or a node's connection limit is
    /// keeping this client from being served.
    #[doc(hidden)]
    pub fn limit_error(&self, waited: std::time::Duration) -> Option<CallError> {
        self.shared.diagnosis.limited(waited)
    }

    /// Returns the cluster that this client last connected to, or `None` before the first connection. Unlike
    /// [`Client::members`], this sends no request and needs no permission.
    pub fn known_cluster(&self) -> Option<KnownCluster> {
        self.shared.diagnosis.cluster()
    }

    /// Returns the endpoints to give to a client that starts now on this host, such as a child process.
    ///
    /// These are the configured endpoints until this client learns that the members have changed. The call sends no
    /// request.
    pub fn current_endpoints(&self) -> Vec<String> {
        let ClientConfig { addresses, endpoints, .. } = &self.shared.given;
        addresses.as_ref().map_or_else(|| endpoints.clone(), |book| book.endpoints(endpoints))
    }

    /// Returns connection statistics for this client and its watches. Use them to measure the cost of a failover.
    pub fn link_counts(&self) -> LinkCounts {
        self.shared.dialer.tally.read()
    }

    /// The configuration, with the credentials that are in use now.
    pub(crate) fn config(&self) -> ClientConfig {
        ClientConfig { credentials: self.shared.dialer.credentials(), ..self.shared.given.clone() }
    }

    /// Starts building a [`crate::Session`], for locks and keys that must end together or need their own TTL.
    pub fn session(&self) -> SessionBuilder {
        SessionBuilder::new(self.shared.clone(), self.shard)
    }

    /// Reads the local status of the connected node, which may differ from the state of the cluster.
    ///
    /// To query a particular node, create a client with only that endpoint.
    ///
    /// The status describes shard 0, unless [`Client::shard`] selects another shard. The same applies to
    /// [`Client::host_status`], [`Client::health`], [`Client::overview`] and [`Client::members`].
    ///
    /// # Errors
    /// Returns [`CallError::Unavailable`] if no node answers in time, and [`CallError::Refused`] if the node rejects
    /// the request.
    pub async fn status(&self) -> Result<NodeStatus, CallError> {
        match self.call(CallRequest::Status).await? {
            Reply::Status(status) => Ok(*status),
            other => Err(unexpected(&other)),
        }
    }

    /// Reads how the connected node uses its host, for example whether it runs without io_uring. Like
    /// [`Client::status`], this queries one shard.
    ///
    /// # Errors
    /// Fails for the same reasons as [`Client::status`].
    pub async fn host_status(&self) -> Result<crate::HostStatus, CallError> {
        match self.call(CallRequest::ReadStale { query: Query::Host }).await? {
            Reply::Host(host) => Ok(*host),
            other => Err(unexpected(&other)),
        }
    }

    /// Asks the connected node whether it and its cluster can serve clients now.
    ///
    /// The leader has the most complete view of the cluster. A client without permission to see the node's status gets
    /// the reasons without their details. Like [`Client::status`], this queries one shard.
    ///
    /// # Errors
    /// Fails for the same reasons as [`Client::host_status`].
    pub async fn health(&self) -> Result<crate::Health, CallError> {
        match self.call(CallRequest::ReadStale { query: Query::Health }).await? {
            Reply::Health(health) => Ok(*health),
            other => Err(unexpected(&other)),
        }
    }

    /// Reads a summary of the cluster from the connected node: the health status, every member, and the load.
    ///
    /// Use it to find out whether a node can be restarted safely. The call works without a quorum, and the data can be
    /// up to two seconds old. Like [`Client::status`], this queries one shard. A node is safe to restart only if every
    /// shard can do without it.
    ///
    /// # Errors
    /// Fails for the same reasons as [`Client::host_status`].
    pub async fn overview(&self) -> Result<crate::Overview, CallError> {
        match self.call(CallRequest::ReadStale { query: Query::Overview }).await? {
            Reply::Overview(overview) => Ok(*overview),
            other => Err(unexpected(&other)),
        }
    }

    /// Prepares a [`crate::Watch`] of keys or sessions. Use it to react to changes without polling.
    pub fn watch(&self, selector: Selector) -> WatchRequest {
        WatchRequest::new(self.shared.clone(), self.shard, selector)
    }

    /// Asks the named shard, or else that of the request's key or session, or else shard 0.
    pub(crate) async fn call(&self, request: CallRequest) -> Result<Reply, CallError> {
        let request = Box::new(request);
        self.shared.ask(|reply| Work::Call { shard: self.shard, request, reply }).await
    }

    /// The same for a read, with this client's strength.
    pub(crate) async fn query(&self, query: Query) -> Result<Reply, CallError> {
        self.call((self.read)(query)).await
    }

    /// The same for an operator's action. Returns the revision of its record.
    pub(crate) async fn operate(&self, request: CallRequest) -> Result<Revision, CallError> {
        match self.call(request).await? {
            Reply::OperatorDone { action } => Ok(action),
            other => Err(unexpected(&other)),
        }
    }
}

/// A server that answers a call with something else does not speak our protocol.
pub(crate) fn unexpected(reply: &Reply) -> CallError {
    match reply {
        Reply::Refused(refusal) => CallError::Refused(refusal.clone()),
        _ => bad("the node sent an unexpected reply to this request".to_owned()),
    }
}
