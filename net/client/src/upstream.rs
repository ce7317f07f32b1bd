//! What a proxy needs of a cluster: requests and watches of many callers over few connections. Applications use
//! [`crate::Client`]; this module serves `palisade proxy`, and changes with it.

mod lane;
mod watches;

use std::collections::BTreeMap;
use std::ops::Add;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, LazyLock, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

pub use palisade_client_core::scatter;
pub use palisade_client_core::upstream::{Answer, Awaited, PATIENCE, Renewal};
use palisade_client_core::{CoreConfig, Layout};
use palisade_types::{ClusterId, ClusterIdentity, Refusal, SessionId, SessionToken, ShardId, Ticket};
use palisade_wire::Request;

use crate::config::ClientConfig;
pub use crate::credentials::Identity;
use crate::driver::random;
use crate::error::ConnectError;
use crate::link::Dialer;
pub use crate::pin::ClusterPin;
use crate::rejections::{AuthenticationCause, AuthenticationError};
use lane::Lane;
pub use watches::{News, WatchFrom, WatchId, Watches};

/// To the nodes a proxy is one client, whatever it has of identities: alone it must not make a leader hand over.
static CLIENT: LazyLock<u64> = LazyLock::new(|| random().map_or(0, u64::from_le_bytes));

/// Begins [`Failure::Unavailable`] if the nodes refuse a connection because it has no TLS.
pub const NEEDS_TLS: &str = "the nodes require TLS, and the proxy connects without it: give the proxy --authorities. If it \
                             has them, call it with https:// and a token";

/// Why a call has no answer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Failure {
    Refused(Refusal),
    /// No leader has answered in time, and this is the last trouble. The request may have taken effect.
    Unavailable(String),
    /// The nodes refuse the identity.
    Unauthenticated(String),
    /// Too many calls wait to be sent.
    Overloaded,
}

/// Only a refusal of the identity is the callers' fault.
impl From<AuthenticationError> for Failure {
    fn from(error: AuthenticationError) -> Failure {
        match error.cause {
            // Nodes of every release have only these words for it.
            AuthenticationCause::Refused if error.text.starts_with("this node requires TLS") => {
                Failure::Unavailable(NEEDS_TLS.to_owned())
            }
            AuthenticationCause::Refused => Failure::Unauthenticated(error.text),
            _ => Failure::Unavailable(error.to_string()),
        }
    }
}

/// What an [`Upstream`] has done so far.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counters {
    /// Calls other than renewals.
    pub requests: u64,
    pub renewal_frames: u64,
    /// Sessions in calls that renew.
    pub renewals: u64,
    /// Connections that a node has accepted.
    pub links: u64,
}

impl Add for Counters {
    type Output = Counters;

    fn add(self, other: Counters) -> Counters {
        Counters {
            requests: self.requests + other.requests,
            renewal_frames: self.renewal_frames + other.renewal_frames,
            renewals: self.renewals + other.renewals,
            links: self.links + other.links,
        }
    }
}

/// What shard 0 last said of the cluster. The upstreams of a proxy share it, so that a new one does without that shard.
#[derive(Clone, Default)]
pub struct KnownLayout(Arc<(AtomicU32, Mutex<Option<Hello>>)>);

struct Hello {
    layout: Layout,
    identity: Option<ClusterIdentity>,
}

impl KnownLayout {
    fn hello(&self) -> MutexGuard<'_, Option<Hello>> {
        self.0.1.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn set(&self, layout: Layout, identity: Option<ClusterIdentity>) {
        let mut known = self.hello();
        self.0.0.store(layout.shards, Ordering::Relaxed);
        *known = Some(Hello { layout, identity });
    }

    /// The cluster ID, if the last hello has shown one.
    pub fn identity(&self) -> Option<ClusterIdentity> {
        self.hello().as_ref()?.identity
    }

    /// Whether the pin names this cluster. `None` if that is not known.
    pub fn fits(&self, pin: ClusterPin) -> Option<bool> {
        self.hello().as_ref().and_then(|hello| pin.fits(hello.layout.cluster, hello.identity))
    }

    /// How many there are, unless no node has greeted yet.
    pub fn shards(&self) -> Option<u32> {
        Some(self.0.0.load(Ordering::Relaxed)).filter(|shards| *shards > 0)
    }
}

/// The way to the leaders for all callers of one identity. It ends when the last clone is dropped.
///
/// Renewals have a connection of their own to each shard, so they stand behind no other request and no long answer. Each
/// connection is made when it is first needed. Dropping a call's future withdraws it from the proxy, but not from the
/// cluster.
#[derive(Clone)]
pub struct Upstream(Arc<Ways>);

struct Ways {
    config: ClientConfig,
    dialer: Dialer,
    known: KnownLayout,
    /// Those of shard 0, which listens at the endpoints.
    first: Arc<Lanes>,
    further: Mutex<Further>,
}

/// The lanes to the other shards. They take no other cluster than the one that shard 0 has named.
#[derive(Default)]
struct Further {
    cluster: Option<ClusterId>,
    lanes: BTreeMap<ShardId, Arc<Lanes>>,
    /// Of those to earlier clusters.
    past: Counters,
}

impl Further {
    fn counters(&self) -> Counters {
        self.lanes.values().map(|lanes| lanes.counters()).fold(self.past, Add::add)
    }
}

struct Lanes {
    calls: Lane,
    renewals: Lane,
}

impl Lanes {
    fn start(
        config: &ClientConfig,
        shard: &CoreConfig,
        dialer: &Dialer,
        known: Option<&KnownLayout>,
    ) -> Result<Arc<Lanes>, ConnectError> {
        let lane = || Lane::start(config, shard, dialer.clone(), known.cloned());
        Ok(Arc::new(Lanes { calls: lane()?, renewals: lane()? }))
    }

    fn counters(&self) -> Counters {
        self.calls.counters() + self.renewals.counters()
    }
}

impl Upstream {
    /// Starts its tasks on the current tokio runtime.
    ///
    /// # Errors
    /// [`ConnectError::Config`] when the configuration has a fault.
    pub fn start(
        config: &ClientConfig,
        identity: Identity,
        known: &KnownLayout,
    ) -> Result<Upstream, ConnectError> {
        let config = config.clone().settled();
        if let Some(fault) = config.fault() {
            return Err(ConnectError::Config(fault));
        }
        let dialer = Dialer::for_identity(&config, identity);
        let first = Lanes::start(&config, &config.for_core(), &dialer, Some(known))?;
        Ok(Upstream(Arc::new(Ways {
            config,
            dialer,
            known: known.clone(),
            first,
            further: Mutex::default(),
        })))
    }

    /// How many shards the cluster has. Only before the proxy's first hello does this wait.
    ///
    /// # Errors
    /// See [`Failure`].
    pub async fn shards(&self) -> Result<u32, Failure> {
        match self.0.known.shards() {
            Some(shards) => Ok(shards),
            None => Ok(self.0.first.calls.greet().await?.shards),
        }
    }

    /// Brings the [`KnownLayout`] up to date. It waits only if there is no connection to shard 0.
    ///
    /// # Errors
    /// See [`Failure`].
    pub async fn identify(&self) -> Result<(), Failure> {
        let Ways { config, dialer, known, first, .. } = &*self.0;
        first.calls.greet().await?;
        if known.identity().is_none() {
            // The connection may be older than the cluster, and only a new one gets a new hello.
            let lane = Lane::start(config, &config.for_core(), dialer.clone(), Some(known.clone()));
            lane.map_err(|error| Failure::Unavailable(error.to_string()))?.greet().await?;
        }
        Ok(())
    }

    /// Asks a shard what needs no attached session, and asks again at its next leader. If the answer is `Queued` it waits
    /// so long for the end of the claim. An end other than a grant or a slot that is over is the refusal that a repeat
    /// would get.
    ///
    /// # Errors
    /// See [`Failure`].
    pub async fn call(&self, shard: ShardId, request: Request, wait: Duration) -> Result<Answer, Failure> {
        let before = self.0.known.shards();
        let result = self.lanes(shard)?.calls.call(request, wait).await;
        // A list of one shard would pass for that of all.
        if before.is_some() && before != self.0.known.shards() {
            return Err(Failure::Unavailable("the cluster has another number of shards now".to_owned()));
        }
        result.map_err(|failure| self.failed_at(shard, failure))
    }

    /// Waits so long until one of these queued claims stops waiting. A later such call for the session ends this one.
    ///
    /// # Errors
    /// See [`Failure`].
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
        let result = self.lanes(shard)?.calls.await_any(request, wait).await;
        result.map_err(|failure| self.failed_at(shard, failure))
    }

    /// Has the leader of a shard renew these sessions.
    ///
    /// # Errors
    /// See [`Failure`]. None of the sessions may then be taken as renewed.
    pub async fn renew(
        &self,
        shard: ShardId,
        sessions: Vec<(SessionToken, SessionId)>,
    ) -> Result<Renewal, Failure> {
        self.lanes(shard)?.renewals.renew(sessions).await.map_err(|failure| match failure {
            // The proxy has made the frame, so this is not a caller's fault. It has routed a session by the number of shards
            // before a restore, and the refusal hits all sessions in the frame.
            Failure::Refused(Refusal::BadRequest { reason }) => Failure::Unavailable(reason),
            failure => self.failed_at(shard, failure),
        })
    }

    pub fn counters(&self) -> Counters {
        self.0.first.counters() + self.0.further.lock().unwrap_or_else(PoisonError::into_inner).counters()
    }

    fn lanes(&self, shard: ShardId) -> Result<Arc<Lanes>, Failure> {
        let Ways { config, dialer, known, first, further } = &*self.0;
        if shard == ShardId(0) {
            return Ok(Arc::clone(first));
        }
        let hello = known.hello();
        let layout = hello.as_ref().map(|hello| &hello.layout).filter(|layout| shard.0 < layout.shards);
        let layout =
            layout.ok_or_else(|| Failure::Unavailable(format!("the cluster has no shard {shard}")))?;
        let mut further = further.lock().unwrap_or_else(PoisonError::into_inner);
        if further.cluster != Some(layout.cluster) {
            *further =
                Further { cluster: Some(layout.cluster), lanes: BTreeMap::new(), past: further.counters() };
        }
        if let Some(lanes) = further.lanes.get(&shard) {
            return Ok(Arc::clone(lanes));
        }
        let lanes = Lanes::start(config, &config.for_core().for_shard(shard, layout), dialer, None)
            .map_err(|error| Failure::Unavailable(format!("shard {shard}: {error}")))?;
        further.lanes.insert(shard, Arc::clone(&lanes));
        Ok(lanes)
    }

    /// Names the shard. One that fails may belong to a cluster that is no more, which only a hello of shard 0 tells.
    fn failed_at(&self, shard: ShardId, failure: Failure) -> Failure {
        let Ways { config, known, first, .. } = &*self.0;
        let takes_any_cluster = config.cluster.is_none() && config.identity.is_none();
        let why = match &failure {
            _ if known.shards().is_none_or(|shards| shards == 1) => return failure,
            Failure::Unavailable(why) => why,
            Failure::Refused(Refusal::ClusterReset) if takes_any_cluster => {
                "it belongs to another cluster now"
            }
            _ => return failure,
        };
        first.calls.greet_soon();
        Failure::Unavailable(format!("shard {shard}: {why}"))
    }
}
