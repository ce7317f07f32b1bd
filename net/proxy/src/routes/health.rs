//! Health, status and metrics, for the same readers as a node's.

use std::sync::atomic::Ordering;
use std::time::Duration;

use axum::http::StatusCode;
use axum::response::Response;
use palisade_client::upstream::Identity;
use palisade_types::Reply;
use palisade_types::reply::{Consistency, NodeStatus};
use palisade_wire::Request;
use schemars::{JsonSchema, SchemaGenerator};
use serde::Serialize;
use tokio::time::{Instant, timeout};

use crate::answer::{Answer, Json, Shape, response};
use crate::call::{Arrival, Call};
use crate::operation::Operation;
use crate::pool::Key;
use crate::problem::{Code, Problem};
use crate::quota::Caller;

const TEXT: &str = "text/plain; charset=utf-8";
const PROMETHEUS: &str = "text/plain; version=0.0.4";
/// How long the cluster may take to answer.
const ANSWER_WITHIN: Duration = Duration::from_secs(2);

pub(super) fn operations() -> Vec<Operation> {
    vec![
        Operation::get("/healthz", "Whether the proxy runs.", |_| async { Ok(Health(Ok("ok\n"))) }).public(),
        Operation::get("/readyz", "Whether a leader answers the proxy now.", readyz).public(),
        Operation::get("/status", "The state of the proxy.", status),
        Operation::get("/metrics", "All metrics.", metrics),
    ]
}

struct Health(Result<&'static str, &'static str>);

impl Answer for Health {
    fn respond(self) -> Response {
        match self.0 {
            Ok(text) => response(StatusCode::OK, TEXT, text),
            Err(why) => response(StatusCode::SERVICE_UNAVAILABLE, TEXT, why),
        }
    }

    fn shapes(_: &mut SchemaGenerator) -> Vec<Shape> {
        vec![
            Shape::text(StatusCode::OK, TEXT, "Yes."),
            Shape::text(StatusCode::SERVICE_UNAVAILABLE, TEXT, "No."),
        ]
    }
}

async fn readyz(arrival: Arrival) -> Result<Health, Problem> {
    let (shared, peer) = (&arrival.shared, arrival.serving.link.peer);
    let _permit = shared.quotas.admit(Caller::Peer(peer), arrival.lane, Instant::now())?;
    let own = async {
        shared.pool.entry(Key::Own, Identity::Own, peer).await?.probe(Consistency::Linearizable).await
    };
    let probe = async {
        match (own.await, shared.pool.any()) {
            // The proxy has no name that the nodes admit, so it asks as one of its callers.
            (Err(Problem { code: Code::Unauthenticated, .. }), Some(entry)) => {
                entry.probe(Consistency::Linearizable).await
            }
            (answer, _) => answer,
        }
    };
    Ok(Health(match timeout(ANSWER_WITHIN, probe).await {
        Ok(Ok(()) | Err(Problem { code: Code::TooManyRequests, .. })) => Ok("ready\n"),
        // Were it not ready, no caller would ever come.
        Ok(Err(Problem { code: Code::Unauthenticated, .. })) => {
            Ok("ready: a node answers, and asks for a token\n")
        }
        _ => Err("not ready: no leader answers\n"),
    }))
}

/// Asks a node for its status, which also shows that the caller may see ours. In an outage the last word stands.
async fn node_status(call: &Call) -> Result<Result<Box<NodeStatus>, String>, Problem> {
    let silent = |_| Err(Problem::new(Code::Unavailable, "no node answers"));
    let sees_status = &call.entry.sees_status;
    match timeout(ANSWER_WITHIN, call.entry.call(Request::Status)).await.unwrap_or_else(silent) {
        Ok(answer) => {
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
    version: &'static str,
    /// Whether the node that answers the proxy knows a leader.
    ready: bool,
    /// The number of that leader.
    #[serde(skip_serializing_if = "Option::is_none")]
    leader: Option<u32>,
    /// Why no node answers.
    #[serde(skip_serializing_if = "Option::is_none")]
    outage: Option<String>,
    connections: usize,
    connections_max: usize,
    /// Identities with a connection to the cluster.
    upstreams: usize,
    ties: u64,
    watchers: u64,
    upstream_watches: u64,
}

async fn status(arrival: Arrival) -> Result<Json<Status>, Problem> {
    let call = arrival.admit().await?;
    let node = node_status(&call).await?;
    let leader = node.as_ref().ok().and_then(|node| node.leader).map(|leader| leader.0);
    let (levels, metrics) = (call.shared.levels(), &call.shared.metrics);
    Ok(Json(Status {
        version: env!("CARGO_PKG_VERSION"),
        ready: leader.is_some(),
        leader,
        outage: node.err(),
        connections: levels.connections,
        connections_max: levels.connections_max,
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
        vec![Shape::text(StatusCode::OK, PROMETHEUS, "The text format of Prometheus.")]
    }
}

async fn metrics(arrival: Arrival) -> Result<Rendered, Problem> {
    let call = arrival.admit().await?;
    node_status(&call).await.map(|_| Rendered(call.shared.metrics.render(call.shared.levels())))
}
