//! From a request that has arrived to one whose caller is known and has room.

use std::sync::{Arc, OnceLock};

use axum::http::{HeaderMap, HeaderValue};
use palisade_client::upstream::{ClusterPin, Identity};
use palisade_listener::{Peer, Serving};
use palisade_types::usage::Quota;
use palisade_types::{ClusterIdentity, SessionToken};
use palisade_wire::Request;
use tokio::time::Instant;

use crate::account::Charge;
use crate::asker::Asker;
use crate::pool::{Entry, Key};
use crate::precheck::Ingress;
use crate::problem::Problem;
use crate::quota::{Caller, Lane, Permit};
use crate::shared::Shared;
use crate::{echo, pin};

/// Which requests of a connection reach the nodes without TLS. It is those that will be refused once TLS is required.
#[derive(Clone, Copy)]
pub(crate) enum PlainLinks {
    Never,
    WithoutToken,
    Always,
}

/// The connection that a request comes from.
#[derive(Clone)]
pub(crate) struct Origin {
    pub(crate) ingress: Ingress,
    links: PlainLinks,
    /// Kept while the connection is open, so that the nodes go on counting a plain client.
    plain: OnceLock<Arc<Entry>>,
    /// The cluster of the first answer, and its ID as a header.
    cluster: OnceLock<(ClusterIdentity, Option<HeaderValue>)>,
}

impl Origin {
    pub(crate) fn new(ingress: Ingress, links: PlainLinks) -> Origin {
        Origin { ingress, links, plain: OnceLock::new(), cluster: OnceLock::new() }
    }

    /// The value of `Palisade-Cluster` in an answer. It is formatted once, unless the cluster is replaced.
    pub(crate) fn cluster_header(&self, cluster: ClusterIdentity) -> Option<HeaderValue> {
        let format = || HeaderValue::try_from(cluster.to_string()).ok();
        let (first, header) = self.cluster.get_or_init(|| (cluster, format()));
        if *first == cluster { header.clone() } else { format() }
    }

    /// The entry of the caller, once a node has accepted its token, or that it has none.
    pub(crate) async fn identify(
        &self,
        shared: &Shared,
        peer: Peer,
        headers: &HeaderMap,
        is_holder: bool,
    ) -> Result<Arc<Entry>, Problem> {
        let identity = self.ingress.token(headers)?.map_or_else(|| shared.tokenless.clone(), Identity::Token);
        let key = match (Key::of(&identity), self.links) {
            (Key::Anonymous, PlainLinks::WithoutToken | PlainLinks::Always) => Key::Plain(None),
            (Key::Token(hash), PlainLinks::Always) => Key::Plain(Some(hash)),
            (key, _) => key,
        };
        let entry = shared.pool.entry(key, identity, peer, is_holder).await?;
        if let Key::Plain(_) = key {
            self.plain.get_or_init(|| Arc::clone(&entry));
        }
        Ok(entry)
    }
}

/// A request whose body has been received.
pub(crate) struct Arrival {
    pub(crate) shared: Arc<Shared>,
    pub(crate) serving: Serving,
    /// That of the caller, unless the operation is public.
    pub(crate) entry: Option<Arc<Entry>>,
    pub(crate) lane: Lane,
    /// The quota of the access policy that it counts toward.
    pub(crate) quota: Option<Quota>,
    /// The header `Palisade-Cluster`. A bad value is refused only when the call is admitted.
    pub(crate) pin: Result<Option<ClusterPin>, Problem>,
    pub(crate) headers: HeaderMap,
}

impl Arrival {
    pub(crate) async fn admit(self) -> Result<Call, Problem> {
        let Arrival { shared, serving, entry, lane, quota, pin, headers } = self;
        let entry = Asker::new(entry.expect("a public operation admits no caller"), serving.link.peer);
        let now = Instant::now();
        let caller = entry.key.token().map_or(Caller::Peer(serving.link.peer), Caller::Token);
        let permit = shared.quotas.admit(caller, lane, now)?;
        let charge = quota.map_or(Charge::Free, |quota| entry.charge(quota, now));
        match pin? {
            Some(pin) => pin::admit(pin, &entry, &shared.pool.layout).await?,
            // This caller will take the cluster ID from the answer.
            None if headers.contains_key(echo::REQUEST) => Box::pin(pin::identify(&entry)).await?,
            None => {}
        }
        Ok(Call {
            shared,
            entry,
            headers,
            serving: Arc::new(serving.admitted()),
            permit,
            charge,
            is_batched: false,
        })
    }
}

/// A request in progress. It counts against its caller's quota, and keeps the entry in the pool, until it is dropped.
pub(crate) struct Call {
    pub(crate) shared: Arc<Shared>,
    pub(crate) entry: Asker,
    /// Empty in a batch, and for an operation that ignores headers.
    pub(crate) headers: HeaderMap,
    pub(crate) serving: Arc<Serving>,
    pub(crate) permit: Permit,
    pub(crate) charge: Charge,
    /// It is one of the calls of a batch, and must not keep the others waiting.
    pub(crate) is_batched: bool,
}

impl Call {
    /// Admits one of the calls of this batch.
    pub(crate) fn admit_part(&self, lane: Lane, now: Instant) -> Result<Call, Problem> {
        Ok(Call {
            permit: self.permit.another_in(lane, now)?,
            charge: self.charge.of_part(),
            shared: Arc::clone(&self.shared),
            entry: self.entry.clone(),
            headers: HeaderMap::new(),
            serving: Arc::clone(&self.serving),
            is_batched: true,
        })
    }

    /// Completes when the proxy has been asked to end. What waits must answer then.
    pub(crate) async fn stopping(&self) {
        self.shared.server.stopping().await;
    }
}

pub(crate) fn with_token(token: SessionToken, request: Request) -> Request {
    Request::WithToken { token, request: Box::new(request) }
}
