//! Health, status and metrics, for the same readers as a node's.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::time::Duration;

use axum::http::StatusCode;
use axum::response::Response;
use futures_util::StreamExt;
use palisade_client::upstream::{Identity, NEEDS_TLS};
use palisade_types::health::Trouble;
use palisade_types::reply::{Consistency, NodeStatus};
use palisade_types::{Reply, ShardId};
use palisade_wire::{Query, Request};
use schemars::{JsonSchema, SchemaGenerator};
use serde::Serialize;
use tokio::time::error::Elapsed;
use tokio::time::{Instant, timeout, timeout_at};

use crate::answer::{Answer, Json, Shape, response};
use crate::asker::Asker;
use crate::call::{Arrival, Call};
use crate::operation::Operation;
use crate::pool::{HEAD_START, Key};
use crate::problem::{Code, Problem};
use crate::quota::Caller;
use crate::shards::ask_each;

const TEXT: &str = "text/plain; charset=utf-8";
const PROMETHEUS: &str = "text/plain; version=0.0.4";
/// How long the cluster may take to answer.
const ANSWER_WITHIN: Duration = Duration::from_secs(2);
const REFUSED: &str = "the nodes reject the proxy's identity, and no client has authenticated yet; hint: \
                       start the proxy with --credentials that the nodes accept";

pub(super) fn operations() -> Vec<Operation> {
    vec![
        Operation::get("/healthz", "Check that the proxy is running.", |_| async { Ok(Probe(Ok("ok\n"))) })
            .public(),
        Operation::get("/readyz", "Check that a client could acquire a lock now.", readyz).public(),
        Operation::get(
            "/readyz/traffic",
            "Check that a load balancer should send clients to this proxy.",
            takes_traffic,
        )
        .public(),
        Operation::get("/status", "Get the status of the proxy.", status),
        Operation::get("/metrics", "Get the proxy's metrics.", metrics),
    ]
}

struct Probe(Result<&'static str, String>);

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

/// The leader's verdict on its shard. A released node has none, and answers for a quorum.
async fn verdict(entry: &Asker, shard: ShardId) -> Result<Option<Trouble>, Problem> {
    entry.probe(shard, Consistency::Linearizable).await?;
    match entry.call_at(shard, Request::Read { consistency: Consistency::Stale, query: Query::Health }).await
    {
        Ok(answer) => match answer.reply {
            Reply::Health(health) => Ok(health.without_details().cluster),
            _ => Err(Problem::unexpected()),
        },
        Err(Problem { code: Code::NotYet, .. }) => Ok(None),
        Err(problem) => Err(problem),
    }
}

/// What the proxy finds out about a shard, or about its cluster.
enum Outlook {
    Serves,
    /// A leader answers, so sessions are renewed. But some keys, or all, cannot be locked.
    Troubled(String),
    /// A node answers, and admits nobody in whose name the proxy could ask.
    Refused,
    /// The proxy serves nobody until its settings or its certificate are corrected.
    Unfit(String),
    Silent,
}

/// How many shards must be heard.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Heard {
    All,
    Any,
}

impl Outlook {
    fn of(verdict: Result<Result<Option<Trouble>, Problem>, Elapsed>) -> Outlook {
        match verdict {
            Ok(Ok(None) | Err(Problem { code: Code::TooManyRequests, .. })) => Outlook::Serves,
            Ok(Ok(Some(trouble))) => Outlook::Troubled(trouble.text),
            Ok(Err(Problem { code: Code::Unauthenticated, .. })) => Outlook::Refused,
            Ok(Err(problem)) if problem.facts.needs_tls => Outlook::Unfit(NEEDS_TLS.to_owned()),
            _ => Outlook::Silent,
        }
    }

    async fn of_cluster(entry: &Asker, heard: Heard, until: Instant) -> Outlook {
        let shards = match timeout_at(until, entry.shards()).await {
            Ok(Ok(shards)) => shards,
            unknown => return Outlook::of(unknown.map(|failed| failed.map(|_| None))),
        };
        let mut asked = ask_each(shards, |shard| timeout_at(until, verdict(entry, shard)));
        let (mut troubles, mut silent) = (BTreeMap::new(), 0);
        while let Some((shard, verdict)) = asked.next().await {
            let outlook = Outlook::of(verdict);
            match outlook {
                Outlook::Silent => silent += 1,
                Outlook::Serves | Outlook::Troubled(_) if shards > 1 && heard == Heard::All => {}
                _ => return outlook,
            }
            troubles.extend(outlook.probe().0.err().map(|why| (shard, format!("shard {shard}: {why}"))));
        }
        match troubles.into_values().collect::<Vec<_>>() {
            _ if silent == shards => Outlook::Silent,
            troubles if troubles.is_empty() => Outlook::Serves,
            troubles => Outlook::Troubled(troubles.join("; ")),
        }
    }

    fn probe(self) -> Probe {
        Probe(match self {
            Outlook::Serves => Ok("ready\n"),
            Outlook::Troubled(why) | Outlook::Unfit(why) => Err(why),
            Outlook::Refused => Err(REFUSED.to_owned()),
            Outlook::Silent => Err("no leader answers".to_owned()),
        })
    }
}

async fn look(arrival: &Arrival, heard: Heard) -> Result<Outlook, Problem> {
    let (shared, peer) = (&arrival.shared, arrival.serving.link.peer);
    let _permit = shared.quotas.admit(Caller::Peer(peer), arrival.lane, Instant::now())?;
    if let Some(why) = shared.unusable_certificate() {
        return Ok(Outlook::Unfit(why));
    }
    let until = Instant::now() + ANSWER_WITHIN;
    let own = match timeout_at(until, shared.pool.entry(Key::Own, Identity::Own, peer)).await {
        Ok(Ok(entry)) => Outlook::of_cluster(&Asker::new(entry, peer), heard, until).await,
        failed => Outlook::of(failed.map(|entry| entry.map(|_| None))),
    };
    Ok(match (own, shared.pool.any()) {
        // The proxy has no name that the nodes admit, so it asks as one of its callers.
        (Outlook::Refused, Some(entry)) => Outlook::of_cluster(&Asker::new(entry, peer), heard, until).await,
        (outlook, _) => outlook,
    })
}

async fn readyz(arrival: Arrival) -> Result<Probe, Problem> {
    Ok(look(&arrival, Heard::All).await?.probe())
}

async fn takes_traffic(arrival: Arrival) -> Result<Probe, Problem> {
    // A dead shard must not take all proxies out of a load balancer.
    Ok(match look(&arrival, Heard::Any).await? {
        // Holders must get here to renew, and without callers the proxy would never have a name.
        Outlook::Troubled(_) | Outlook::Refused => Outlook::Serves.probe(),
        outlook => outlook.probe(),
    })
}

/// Asks a node for its status, which also shows that the caller may see ours. In an outage the last word stands.
async fn node_status(call: &Call) -> Result<Result<Box<NodeStatus>, String>, Problem> {
    let silent = |_| Err(Problem::new(Code::Unavailable, "no node answers"));
    let sees_status = &call.entry.sees_status;
    let asked =
        call.entry.ask_any(ShardId(0), HEAD_START, |shard| call.entry.call_at(shard, Request::Status));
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
    let node = node_status(&call).await?;
    let shards =
        if node.is_ok() { Some(call.entry.shards().await?).filter(|shards| *shards > 1) } else { None };
    let leader = node.as_ref().ok().and_then(|node| node.leader).filter(|_| shards.is_none());
    let outage = match node {
        Ok(_) => {
            Outlook::of_cluster(&call.entry, Heard::All, Instant::now() + ANSWER_WITHIN).await.probe().0.err()
        }
        Err(why) => Some(why),
    };
    let outage = call.shared.unusable_certificate().or(outage);
    let warning = call.shared.credential_report().await.warning();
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
    let mut text = node_status(&call).await.map(|_| call.shared.metrics.render(call.shared.levels()))?;
    call.shared.credential_report().await.render_metrics(&mut text);
    Ok(Rendered(text))
}
