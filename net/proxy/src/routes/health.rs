//! Health, status and metrics, for the same readers as a node's.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering;
use std::time::Duration;

use axum::http::{HeaderMap, StatusCode};
use axum::response::Response;
use futures_util::StreamExt;
use palisade_client::upstream::needs_tls;
use palisade_listener::Peer;
use palisade_types::problem::Severity;
use palisade_types::reply::{Consistency, NodeStatus};
use palisade_types::{Diagnostic, Explain, Reply, ShardId};
use palisade_wire::{Query, Request};
use schemars::{JsonSchema, SchemaGenerator};
use serde::Serialize;
use tokio::time::error::Elapsed;
use tokio::time::{Instant, timeout, timeout_at};

use crate::answer::{Answer, Json, Shape, response};
use crate::asker::Asker;
use crate::call::{Arrival, Origin};
use crate::lookout::NO_LEADER;
use crate::metrics::render_readiness;
use crate::operation::Operation;
use crate::overflow::PortLimit;
use crate::pool::HEAD_START;
use crate::problem::{Code, Problem};
use crate::quota::Caller;
use crate::shards::ask_each;
use crate::shared::Shared;

pub(crate) const METRICS: &str = "/metrics";
const TEXT: &str = "text/plain; charset=utf-8";
const PROMETHEUS: &str = "text/plain; version=0.0.4";
/// How long the cluster may take to answer.
const ANSWER_WITHIN: Duration = Duration::from_secs(2);
/// How long a scrape waits for the nodes if it can be answered without them.
const SCRAPE_WAIT: Duration = Duration::from_millis(100);
const FULL: &str = "the leader is at its connection limit";
const PORT_FULL: &str = "this HTTP port is at its connection limit, and refuses some requests";
const REFUSED: &str = "the nodes reject the proxy's identity, and no client has authenticated yet";

pub(super) fn operations() -> Vec<Operation> {
    vec![
        Operation::get("/healthz", "Check that the proxy is running.", |_| async {
            Ok(Probe(Ok("ok\n".to_owned())))
        })
        .public(),
        Operation::get("/readyz", "Check that a client could acquire a lock now.", readyz).public(),
        Operation::get(
            "/readyz/traffic",
            "Check that a load balancer should send clients to this proxy.",
            takes_traffic,
        )
        .public(),
        Operation::get("/status", "Get the status of the proxy.", status),
        Operation::get(METRICS, "Get the proxy's metrics.", metrics),
    ]
}

struct Probe(Result<String, Diagnostic>);

impl Answer for Probe {
    fn respond(self) -> Response {
        match self.0 {
            Ok(text) => response(StatusCode::OK, TEXT, text),
            Err(why) => response(StatusCode::SERVICE_UNAVAILABLE, TEXT, format!("not ready: {why}\n")),
        }
    }

    fn shapes(_: &mut SchemaGenerator) -> Vec<Shape> {
        vec![
            Shape::text(StatusCode::OK, TEXT, "The check passed."),
            Shape::text(
                StatusCode::SERVICE_UNAVAILABLE,
                TEXT,
                "The check failed. The body gives the reason.",
            ),
        ]
    }
}

/// The leader's verdict on its shard.
async fn verdict(entry: &Asker, shard: ShardId) -> Result<Outlook, Problem> {
    entry.probe(shard, Consistency::Linearizable).await?;
    let request = Request::Read { consistency: Consistency::Stale, query: Query::Health };
    let Reply::Health(health) = entry.call_at(shard, request).await?.reply else {
        return Err(Problem::unexpected());
    };
    let health = health.without_details();
    let refusing = health.problems.into_iter().filter(|it| it.severity == Severity::Refusing);
    Ok(match health.cluster {
        Some(trouble) => Outlook::Troubled(trouble.text),
        None => Outlook::Serves(refusing.map(|it| it.text.to_string()).collect()),
    })
}

/// What the proxy finds out about a shard, or about its cluster.
enum Outlook {
    /// Has a warning for each reason why some clients are refused.
    Serves(BTreeSet<String>),
    /// A leader answers, so sessions are renewed. But some keys, or all, cannot be locked.
    Troubled(Diagnostic),
    /// A node answers, and admits nobody in whose name the proxy could ask.
    Refused,
    /// The proxy serves nobody until its settings or its certificate are corrected.
    Unfit(Diagnostic),
    Silent,
}

/// How many shards must be heard.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Heard {
    All,
    Any,
}

impl Outlook {
    const SERVES: Outlook = Outlook::Serves(BTreeSet::new());

    fn of(entry: &Asker, verdict: Result<Result<Outlook, Problem>, Elapsed>) -> Outlook {
        match verdict {
            Ok(Ok(outlook)) => outlook,
            Ok(Err(Problem { code: Code::TooManyRequests, .. })) => Outlook::SERVES,
            Ok(Err(Problem { code: Code::Unauthenticated, .. })) => Outlook::Refused,
            Ok(Err(problem)) if problem.facts.needs_tls => Outlook::Unfit(needs_tls()),
            // The connections over which holders renew may still be open.
            _ if entry.found_node_full() => {
                Outlook::Troubled(FULL.hint("raise `connections_max` on the nodes"))
            }
            _ => Outlook::Silent,
        }
    }

    async fn of_cluster(entry: &Asker, heard: Heard, until: Instant) -> Outlook {
        let shards = match timeout_at(until, entry.shards()).await {
            Ok(Ok(shards)) => shards,
            unknown => return Outlook::of(entry, unknown.map(|failed| failed.map(|_| Outlook::Silent))),
        };
        let mut asked = ask_each(shards, |shard| timeout_at(until, verdict(entry, shard)));
        let (mut troubles, mut warnings, mut silent) = (BTreeMap::new(), BTreeSet::new(), 0);
        let needs_all = shards > 1 && heard == Heard::All;
        while let Some((shard, verdict)) = asked.next().await {
            let label = format!("shard {shard}");
            match Outlook::of(entry, verdict) {
                Outlook::Silent => {
                    silent += 1;
                    troubles.insert(shard, NO_LEADER.context(label));
                }
                Outlook::Serves(its) if needs_all => {
                    warnings.extend(its.iter().map(|text| format!("{label}: {text}")))
                }
                Outlook::Troubled(why) if needs_all => drop(troubles.insert(shard, why.context(label))),
                outlook => return outlook,
            }
        }
        match troubles.into_values().reduce(|all, next| all.append("; ").append(next)) {
            _ if silent == shards => Outlook::Silent,
            None => Outlook::Serves(warnings),
            Some(troubles) => Outlook::Troubled(troubles),
        }
    }

    /// The warnings, or why the proxy is not ready. `silence` explains why no leader answers.
    fn readiness(self, silence: Option<Diagnostic>) -> Result<BTreeSet<String>, Diagnostic> {
        match self {
            Outlook::Serves(warnings) => Ok(warnings),
            Outlook::Troubled(why) | Outlook::Unfit(why) => Err(why),
            Outlook::Refused => Err(REFUSED.hint("start the proxy with --credentials that the nodes accept")),
            Outlook::Silent => Err(silence.unwrap_or_else(|| NO_LEADER.into())),
        }
    }

    /// Adds a warning if this port is full. The leader does not report that.
    fn with_overflow(mut self, shared: &Shared) -> Outlook {
        if let Outlook::Serves(warnings) = &mut self
            && shared.overflow.recent() == Some(PortLimit::Connections)
        {
            warnings.insert(PORT_FULL.to_owned());
        }
        self
    }

    fn probe(self, shared: &Shared) -> Probe {
        Probe(self.readiness(shared.loss().map(|loss| loss.summary)).map(|warnings| {
            warnings.iter().flat_map(|text| ["warning: ", text, "\n"]).chain(["ready\n"]).collect()
        }))
    }
}

async fn look(arrival: &Arrival, heard: Heard) -> Result<Outlook, Problem> {
    let (shared, peer) = (&arrival.shared, arrival.serving.link.peer);
    let _permit = shared.quotas.admit(Caller::Peer(peer), arrival.lane, Instant::now())?;
    if let Some(why) = shared.unusable_certificate() {
        return Ok(Outlook::Unfit(why));
    }
    let until = Instant::now() + ANSWER_WITHIN;
    let lacks_identity = shared.lookout.as_ref().is_some_and(|it| it.lacks_identity());
    let own = match (!lacks_identity).then(|| shared.pool.own(peer)) {
        Some(Ok(entry)) => Outlook::of_cluster(&Asker::new(entry, peer), heard, until).await,
        _ => Outlook::Refused,
    };
    Ok(match (own, shared.pool.any()) {
        // The proxy has no name that the nodes admit, so it asks as one of its callers.
        (Outlook::Refused, Some(entry)) => Outlook::of_cluster(&Asker::new(entry, peer), heard, until).await,
        (Outlook::Refused, None) if shared.loss().is_some() => Outlook::Silent,
        (outlook, _) => outlook,
    })
}

async fn readyz(arrival: Arrival) -> Result<Probe, Problem> {
    Ok(look(&arrival, Heard::All).await?.with_overflow(&arrival.shared).probe(&arrival.shared))
}

async fn takes_traffic(arrival: Arrival) -> Result<Probe, Problem> {
    // A dead shard must not take all proxies out of a load balancer.
    let outlook = match look(&arrival, Heard::Any).await? {
        // Holders must get here to renew, and without callers the proxy would never have a name.
        Outlook::Serves(_) | Outlook::Troubled(_) | Outlook::Refused => Outlook::SERVES,
        outlook => outlook,
    };
    Ok(outlook.probe(&arrival.shared))
}

/// Asks a node for its status, which also shows that the caller may see ours. In an outage the last word stands.
async fn node_status(entry: Asker) -> Result<Result<Box<NodeStatus>, Diagnostic>, Problem> {
    let silent = |_| Err(Problem::new(Code::Unavailable, "no node answers"));
    let sees_status = &entry.sees_status;
    let asked = entry.ask_any(ShardId(0), HEAD_START, |shard| entry.call_at(shard, Request::Status));
    match timeout(ANSWER_WITHIN, asked).await.unwrap_or_else(silent) {
        Ok((_, answer)) => {
            let Reply::Status(status) = answer.reply else { return Err(Problem::unexpected()) };
            sees_status.store(true, Ordering::Relaxed);
            Ok(Ok(status))
        }
        Err(problem) if matches!(problem.code, Code::NotAllowed | Code::Unauthenticated) => {
            sees_status.store(false, Ordering::Relaxed);
            Err(problem)
        }
        Err(problem) if sees_status.load(Ordering::Relaxed) => Ok(Err(problem.detail)),
        Err(problem) => Err(problem),
    }
}

#[derive(Serialize, JsonSchema)]
struct Status {
    /// The version of the proxy.
    version: &'static str,
    /// Whether a client could acquire a lock now.
    ready: bool,
    /// The number of shards. Absent if the cluster has only one shard.
    #[serde(skip_serializing_if = "Option::is_none")]
    shards: Option<u32>,
    /// The node ID of the leader. Absent if the cluster has several shards.
    #[serde(skip_serializing_if = "Option::is_none")]
    leader: Option<u32>,
    /// Why the proxy is not ready.
    #[serde(skip_serializing_if = "Option::is_none")]
    outage: Option<String>,
    /// A problem that needs attention, although the proxy still serves clients.
    #[serde(skip_serializing_if = "Option::is_none")]
    warning: Option<String>,
    /// The number of open client connections.
    connections: usize,
    /// The maximum number of client connections.
    connections_max: usize,
    /// The number of client identities for which the proxy has connections to the cluster.
    upstreams: usize,
    /// The number of sessions that are tied to a connection.
    ties: u64,
    /// The number of open client watches.
    watchers: u64,
    /// The number of watches that the proxy has open on nodes.
    upstream_watches: u64,
}

async fn status(arrival: Arrival) -> Result<Json<Status>, Problem> {
    let call = arrival.admit().await?;
    let silence = call.shared.loss();
    let node = node_status(call.entry.clone()).await.map_err(|problem| match &silence {
        Some(loss) if problem.code == Code::Unavailable => Problem::new(problem.code, &loss.summary),
        _ => problem,
    })?;
    let silence = silence.map(|loss| loss.details);
    let shards =
        if node.is_ok() { Some(call.entry.shards().await?).filter(|shards| *shards > 1) } else { None };
    let leader = node.as_ref().ok().and_then(|node| node.leader).filter(|_| shards.is_none());
    let readiness = match node {
        Ok(_) => Outlook::of_cluster(&call.entry, Heard::All, Instant::now() + ANSWER_WITHIN)
            .await
            .with_overflow(&call.shared)
            .readiness(silence),
        Err(why) => Err(silence.unwrap_or(why)),
    };
    let outage = call.shared.unusable_certificate().or(readiness.clone().err()).map(|why| why.to_string());
    let of_files = call.shared.credential_report().await.warning().map(|it| it.to_string());
    let warning =
        readiness.into_iter().flatten().chain(of_files).reduce(|all, next| format!("{all}; {next}"));
    let (levels, metrics) = (call.shared.levels(), &call.shared.metrics);
    Ok(Json(Status {
        version: env!("CARGO_PKG_VERSION"),
        ready: outage.is_none(),
        shards,
        leader: leader.map(|leader| leader.0),
        outage,
        warning,
        connections: levels.connections.open,
        connections_max: levels.connections.max,
        upstreams: levels.upstreams,
        ties: metrics.ties.get(),
        watchers: metrics.watchers.get(),
        upstream_watches: metrics.upstream_watches.get(),
    }))
}

struct Rendered(String);

impl Answer for Rendered {
    fn respond(self) -> Response {
        response(StatusCode::OK, PROMETHEUS, self.0)
    }

    fn shapes(_: &mut SchemaGenerator) -> Vec<Shape> {
        vec![Shape::text(StatusCode::OK, PROMETHEUS, "Metrics in the Prometheus text format.")]
    }
}

async fn metrics(arrival: Arrival) -> Result<Rendered, Problem> {
    let call = arrival.admit().await?;
    may_scrape(call.entry.clone()).await?;
    let mut text = call.shared.metrics.render(call.shared.levels());
    call.shared.credential_report().await.render_metrics(&mut text);
    Ok(Rendered(text))
}

/// A caller that was allowed last time does not wait for slow nodes. Their answer then applies to its next scrape.
async fn may_scrape(entry: Asker) -> Result<(), Problem> {
    let wait = if entry.sees_status.load(Ordering::Relaxed) { SCRAPE_WAIT } else { Duration::MAX };
    match timeout(wait, tokio::spawn(node_status(entry))).await {
        Ok(checked) => checked.map_err(|_| Problem::stopping())?.map(drop),
        Err(_) => Ok(()),
    }
}

/// The answer to a scrape whose permission no node can check. With an error instead, a proxy that has started during
/// an outage would look dead.
pub(crate) async fn metrics_for_unchecked(
    shared: &Shared,
    origin: &Origin,
    peer: Peer,
    headers: &HeaderMap,
) -> Option<Response> {
    shared.loss()?;
    let is_checked = match timeout(SCRAPE_WAIT, origin.identify(shared, peer, headers, false)).await {
        Ok(Ok(entry)) => entry.sees_status.load(Ordering::Relaxed),
        Ok(Err(problem)) => problem.code == Code::Unauthenticated,
        Err(_) => false,
    };
    (!is_checked).then(|| Rendered(render_readiness(false)).respond())
}
