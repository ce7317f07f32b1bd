//! Records connection problems for use in error messages.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use palisade_client_core::{ExceededRate, Layout, LinkError};
use palisade_tls::diagnostic_of;
use palisade_types::address::ADMIN_PORT_OFFSET;
use palisade_types::error_text::unavailable::{ANSWERS_IN_HTTP, IS_FULL, at_endpoint, in_shard};
use palisade_types::{ClusterId, Diagnostic, Explain, Refusal, ShardId, Time, explain};
use palisade_wire::RefusedReason;
use tokio::sync::Notify;

use crate::errors::error::{CallError, OVER_RATE};
use crate::errors::rejections::AuthenticationError;
use crate::system::clock;

const FAILOVER: Duration = Duration::from_secs(2);
/// A limit that is still in the way is reported again within this time, because the client retries.
const LIMIT_LASTS: Duration = Duration::from_secs(3);

/// The description of the cluster that a node sends to each client on connection. Returned by
/// [`crate::Client::known_cluster`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct KnownCluster {
    /// The ID that the cluster was formatted with, as used in [`crate::ClientConfig::cluster`].
    pub id: ClusterId,
    /// The addresses of the members, as `HOST:PORT`.
    pub addresses: Vec<String>,
}

/// Clones share what they know.
#[derive(Clone)]
pub(crate) struct Diagnosis(Arc<Inner>);

struct Inner {
    notes: Mutex<Notes>,
    endpoints: Vec<String>,
    /// Told whenever each endpoint has answered in HTTP, authentication has failed, or the endpoints mix clusters. Then
    /// no waiting helps.
    mistaken: Notify,
}

#[derive(Default)]
struct Notes {
    /// The last problem of each shard, and the last one that is not about a shard.
    problems: BTreeMap<Option<ShardId>, Diagnostic>,
    /// Which of those is the newest.
    newest: Option<ShardId>,
    noted: Time,
    /// When a node last let the client in, and when the client last warned that none does.
    greeted: Option<Time>,
    warned: Option<Time>,
    /// It says that a node has no room. Other nodes only say which one that is.
    is_full: bool,
    /// Why an acquire last had to wait for room in the cluster.
    delay: Option<Refusal>,
    /// The rate that a node has last reported as exceeded, and when.
    rate: Option<(Time, ExceededRate)>,
    /// Who has answered in HTTP.
    web: BTreeSet<String>,
    /// Endpoints that were reported as nodes of another cluster.
    strangers: BTreeSet<String>,
    layout: Option<Layout>,
    /// When an outage last failed a call or ended a session.
    outage: Option<Time>,
    /// Why authentication has failed, until a node lets the client in again.
    rejection: Option<AuthenticationError>,
    /// Why [`Inner::mistaken`] was last told. `None` stands for answers in HTTP.
    mistake: Option<CallError>,
}

impl Diagnosis {
    pub(crate) fn new(endpoints: Vec<String>) -> Diagnosis {
        Diagnosis(Arc::new(Inner { notes: Mutex::default(), endpoints, mistaken: Notify::new() }))
    }

    fn lock(&self) -> MutexGuard<'_, Notes> {
        self.0.notes.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn note(&self, shard: Option<ShardId>, problem: Diagnostic) {
        let mut notes = self.lock();
        notes.problems.insert(shard, problem);
        (notes.newest, notes.noted, notes.is_full) = (shard, clock::now(), false);
    }

    pub(crate) fn note_delay(&self, refusal: &Refusal) {
        self.note(None, refusal.explain());
        self.lock().delay = Some(refusal.clone());
    }

    pub(crate) fn is_full(&self) -> bool {
        self.lock().is_full
    }

    /// Whether the last problem is a node that has just had no room for this client.
    pub(crate) fn was_just_full(&self) -> bool {
        let notes = self.lock();
        notes.is_full && clock::now().since(notes.noted) < LIMIT_LASTS
    }

    pub(crate) fn note_rate(&self, rate: ExceededRate) {
        self.lock().rate = Some((clock::now(), rate));
    }

    /// Names the quota, if a node is refusing this client's requests because of their rate.
    pub(crate) fn exceeded_rate(&self) -> Option<String> {
        let notes = self.lock();
        let (_, rate) = notes.rate.as_ref().filter(|(at, _)| clock::now().since(*at) < LIMIT_LASTS)?;
        Some(format!("{OVER_RATE}: {} has reached its limit of {}", rate.what, rate.limit))
    }

    /// The error for a call that has got no answer, if a rate or a limit on connections is the cause.
    pub(crate) fn limited(&self, waited: Duration) -> Option<CallError> {
        let hint =
            "send fewer requests, or ask an operator to raise `requests_per_second` in the access policy";
        let rate = self.exceeded_rate().map(|rate| rate.hint(hint));
        let last = rate.or_else(|| self.was_just_full().then(|| self.text()))?;
        Some(CallError::Unavailable { waited, last })
    }

    pub(crate) fn last_delay(&self) -> Option<Refusal> {
        self.lock().delay.clone()
    }

    /// A node has let the client in.
    pub(crate) fn note_hello(&self, layout: Option<Layout>) {
        let mut notes = self.lock();
        (notes.layout, notes.rejection, notes.greeted) = (layout, None, Some(clock::now()));
    }

    /// The members may have changed since the last hello.
    pub(crate) fn note_members(&self, layout: Layout) {
        if let Some(known) = self.lock().layout.as_mut().filter(|known| known.cluster == layout.cluster) {
            *known = layout;
        }
    }

    pub(crate) fn cluster(&self) -> Option<KnownCluster> {
        let Layout { cluster: id, members, .. } = self.lock().layout.clone()?;
        Some(KnownCluster { id, addresses: members.into_iter().map(|member| member.address).collect() })
    }

    /// Remembers how a link has ended.
    pub(crate) fn note_end(&self, shard: ShardId, endpoint: &str, error: &io::Error) {
        self.note(Some(shard), describe(endpoint, error));
        if !error.get_ref().is_some_and(|cause| cause.is::<Http>()) {
            return;
        }
        let mut notes = self.lock();
        notes.web.insert(endpoint.to_owned());
        if self.0.endpoints.iter().all(|endpoint| notes.web.contains(endpoint)) {
            notes.web.clear();
            notes.mistake = None;
            drop(notes);
            self.0.mistaken.notify_waiters();
        }
    }

    /// Fails the calls that wait.
    pub(crate) fn reject(&self, error: AuthenticationError) {
        let before = self.lock().mistake.replace(CallError::Authentication(error.clone()));
        if !matches!(before, Some(CallError::Authentication(before)) if before.cause == error.cause) {
            tracing::warn!(%error, "authentication failed");
        }
        self.lock().rejection = Some(error);
        self.0.mistaken.notify_waiters();
    }

    /// Fails the calls that wait, because the endpoints mix clusters.
    pub(crate) fn reject_mixture(&self, mixture: Diagnostic) {
        self.lock().mistake = Some(CallError::Config(mixture));
        self.0.mistaken.notify_waiters();
    }

    pub(crate) fn rejection(&self) -> Option<AuthenticationError> {
        self.lock().rejection.clone()
    }

    /// Completes when from now on every endpoint has answered in HTTP, or with an error that fails all calls.
    pub(crate) async fn mistaken(&self) -> Option<CallError> {
        self.0.mistaken.notified().await;
        self.lock().mistake.clone()
    }

    /// Warns of a node of another cluster, once.
    pub(crate) fn note_stranger(&self, endpoint: &str) {
        if self.lock().strangers.insert(endpoint.to_owned()) {
            let why = "this node belongs to another cluster: either the cluster was restored or formed \
                       again, or the endpoints mix clusters whose locks do not exclude each other";
            tracing::warn!(endpoint, "{}", why.hint("check the list of endpoints"));
        }
    }

    /// Remembers why a link was given up, unless it merely broke: the reason is then known better.
    pub(crate) fn note_link(&self, shard: ShardId, endpoint: &str, error: &LinkError) {
        if error.is_other_cluster() {
            self.note_stranger(endpoint);
        }
        let text = match error {
            LinkError::Closed => return,
            LinkError::Timeout => {
                palisade_dial::dns_trouble(endpoint).unwrap_or_else(|| "does not answer".to_owned()).into()
            }
            LinkError::Silent => "stopped responding".into(),
            LinkError::Protocol(what) => what.context("does not speak the Palisade protocol"),
            LinkError::Refused { reason: RefusedReason::Full, text } => {
                self.note(Some(shard), text.context(IS_FULL).map_message(|it| at_endpoint(endpoint, it)));
                self.lock().is_full = true;
                return;
            }
            LinkError::Refused { text, .. } => text.context("rejected this client"),
            LinkError::OtherCluster => "belongs to another cluster".into(),
            LinkError::OtherShard { meant, found } => {
                format!("is the port of shard {found}, not of shard {meant}")
                    .hint("list each node by its first port, which is the port of shard 0")
            }
            LinkError::NotLeader { leader: Some(_) } if self.lock().is_full => return,
            LinkError::NotLeader { leader: Some(leader) } => format!("says that node {leader} leads").into(),
            LinkError::NotLeader { leader: None } => "knows no leader".into(),
            LinkError::Refusing(refusal) => refusal.explain(),
        };
        self.note(Some(shard), text.map_message(|it| at_endpoint(endpoint, it)));
    }

    /// The error for a call that the cluster has not answered in time.
    pub(crate) fn unavailable(&self, waited: Duration) -> CallError {
        self.note_outage();
        let limited = self.limited(waited);
        let (last, now, mut notes) = (self.text(), clock::now(), self.lock());
        // A call that is shorter than a failover proves nothing.
        let is_cut_off =
            waited >= FAILOVER && notes.greeted.is_none_or(|at| now.since(at) > waited && notes.noted > at);
        if is_cut_off && notes.warned <= notes.greeted {
            notes.warned = Some(now);
            drop(notes);
            tracing::warn!(
                endpoints = self.0.endpoints.join(","),
                last_problem = last.to_string(),
                "cannot reach the cluster"
            );
        }
        limited.unwrap_or(CallError::Unavailable { waited, last })
    }

    pub(crate) fn note_outage(&self) {
        self.lock().outage = Some(clock::now());
    }

    pub(crate) fn last_outage(&self) -> Option<Time> {
        self.lock().outage
    }

    /// The last problem of a shard.
    pub(crate) fn problem_of(&self, shard: Option<ShardId>) -> Diagnostic {
        self.lock().problems.get(&shard).cloned().unwrap_or_else(|| "no answer".into())
    }

    /// The last problem of all, unless it is older than the attempt that it should explain.
    pub(crate) fn text_since(&self, began: Time) -> Diagnostic {
        let is_recent = self.lock().noted >= began;
        if is_recent { self.text() } else { "no answer".into() }
    }

    /// The last problem of all, with its shard if there are several.
    pub(crate) fn text(&self) -> Diagnostic {
        let notes = self.lock();
        let (newest, shards) = (notes.newest, notes.layout.as_ref().map_or(1, |layout| layout.shards));
        drop(notes);
        match (newest.filter(|shard| shard.0 > 0 || shards > 1), self.problem_of(newest)) {
            (Some(shard), problem) => problem.map_message(|it| in_shard(shard, it)),
            (None, problem) => problem,
        }
    }
}

/// A web server has answered. Holds a hint at the port that is probably meant.
#[derive(Debug, thiserror::Error)]
pub(crate) struct Http(Option<String>);

explain!(Http {
    Self(hint) => format!("{ANSWERS_IN_HTTP}, so it is probably an admin port or an HTTP API port").with_hints(hint),
});

impl Http {
    pub(crate) fn at(endpoint: &str) -> Http {
        let hint = endpoint.rsplit_once(':').and_then(|(host, port)| {
            let port = port.parse::<u16>().ok()?.checked_sub(ADMIN_PORT_OFFSET).filter(|port| *port > 0)?;
            Some(format!("use the node's `listen` port, which is {host}:{port} if this is the admin port"))
        });
        Http(hint)
    }
}

/// Says why the link to an endpoint has ended.
pub(crate) fn describe(endpoint: &str, end: &io::Error) -> Diagnostic {
    match AuthenticationError::of_end(endpoint, end) {
        Some(error) => error.explain(),
        None if let Some(http) = end.get_ref().and_then(|it| it.downcast_ref::<Http>()) => {
            http.context(endpoint)
        }
        // The words of rustls for this point to its manual.
        None if end.kind() == io::ErrorKind::UnexpectedEof => format!("{endpoint}: {}", end.kind()).into(),
        None => diagnostic_of(end).context(endpoint),
    }
}
