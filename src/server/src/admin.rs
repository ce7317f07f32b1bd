//! Administration: a thread of its own with tokio and axum, which talks to the cores by message and
//! reads their counters. `/healthz`: the process lives (its cores beat, once they have begun). `/readyz`, `/status` and
//! `/metrics` show its health (`readiness.rs`), and `/` is the live page. It answers from the start of the process on,
//! also while the log is read, which may take minutes.

mod accounts;
mod evictions;
mod port;
pub(crate) mod readiness;
mod reads;
mod scrape;
mod share;
mod survey;

use std::net::TcpListener;
use std::sync::LazyLock;
use std::time::Duration;

use axum::extract::State;
use axum::http::{HeaderMap, StatusCode, Uri, header};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use axum::{Extension, Router};
use palisade_listener::{Limits, Server};
use palisade_types::NodeId;
use palisade_types::health::{Health, Reason, Trouble};
use tokio::sync::oneshot::Sender;

use self::port::{Admitted, Origin, Port};
use self::readiness::NodeHealth;
use self::scrape::{STARTED_MS, Scrape};
use crate::inbox::{Event, Report};
use crate::status;
use crate::views::{CoreView, Cores};

/// What waits for a core at most.
const INBOX_MAX: usize = 256;
/// A core not seen for so long is not alive.
const ALIVE_WITHIN: Duration = Duration::from_secs(2);
/// How long a core may take to answer.
const ANSWER_WITHIN: Duration = Duration::from_secs(2);

/// Starts the thread. It serves until the process ends: it must answer while a node is stopping.
///
/// # Errors
/// When the thread or its runtime cannot be had.
pub(crate) fn start(listener: TcpListener, cores: Cores) -> std::io::Result<()> {
    LazyLock::force(&STARTED_MS);
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let listener = {
        let _inside = runtime.enter();
        tokio::net::TcpListener::from_std(listener)?
    };
    let port = Port { view: cores[0].clone(), router: router(cores.clone()) };
    let serve = move || {
        let server = Server::new(Limits::ADMIN);
        let serving = server.serve([(listener.into(), port)], std::future::pending(), Duration::ZERO);
        runtime.block_on(async { tokio::join!(serving, survey::run(cores)) });
    };
    std::thread::Builder::new().name("admin".into()).spawn(serve).map(drop)
}

fn router(cores: Cores) -> Router {
    Router::new()
        .route("/healthz", get(healthz))
        .route("/readyz", get(readyz))
        .route("/readyz/traffic", get(takes_traffic))
        .route("/status", get(status))
        .route("/metrics", get(metrics))
        .fallback(reads::page)
        .with_state(cores)
}

/// One core that stands still is enough: only a new start helps it, and the other shards fail over meanwhile.
async fn healthz(State(cores): State<Cores>) -> Response {
    let beats = cores.running().flat_map(|core| core.heartbeats().map(move |beat| (core, beat)));
    let still = beats.filter(|(_, (_, beat))| beat.age().is_some_and(|age| age > ALIVE_WITHIN));
    let line = |(core, (name, _))| readiness::named(core, &format!("core {name} is stalled\n"));
    match still.map(line).collect::<String>() {
        lines if lines.is_empty() => "ok\n".into_response(),
        lines => (StatusCode::SERVICE_UNAVAILABLE, lines).into_response(),
    }
}

/// The answer of a core to an event, or why there is none.
async fn request<T>(
    core: &CoreView,
    event: impl FnOnce(Sender<T>) -> Event,
) -> Result<T, (StatusCode, Trouble)> {
    if core.heartbeat.age().is_none() {
        let why = core.pending.get().unwrap_or_else(|| "recovering: this node is reading its log".into());
        return Err((StatusCode::SERVICE_UNAVAILABLE, Reason::Starting.because(why)));
    }
    let (reply, answer) = tokio::sync::oneshot::channel();
    if core.inbox.len() >= INBOX_MAX {
        let why = Reason::Starved.because("the event loop is overloaded or has stopped");
        return Err((StatusCode::SERVICE_UNAVAILABLE, why));
    }
    core.inbox.send(event(reply));
    match tokio::time::timeout(ANSWER_WITHIN, answer).await {
        Ok(Ok(report)) => Ok(report),
        _ => Err((StatusCode::GATEWAY_TIMEOUT, Reason::Starved.because("the event loop is not responding"))),
    }
}

async fn readyz(
    State(cores): State<Cores>,
    Extension(origin): Extension<Origin>,
    headers: HeaderMap,
) -> Response {
    let node = NodeHealth::gather(&cores).await;
    let unready = node.first(Health::trouble);
    let notices = node.notices();
    if unready.is_some() || notices.is_empty() {
        return ready_or_not(&cores, &origin, &headers, unready);
    }
    let is_shown = is_admitted(&cores, &origin, &headers);
    let texts = notices.iter().map(|it| if is_shown { it.cause() } else { it.reason.meaning().to_owned() });
    format!("warning: {}\nready\n", texts.collect::<Vec<_>>().join("; ")).into_response()
}

fn is_admitted(cores: &Cores, origin: &Origin, headers: &HeaderMap) -> bool {
    origin.caller(headers).is_ok_and(|caller| cores[0].guard().shows_status(&caller).is_ok())
}

/// For what routes clients. If all nodes left a service because nothing can be locked, holders could not renew.
async fn takes_traffic(
    State(cores): State<Cores>,
    Extension(origin): Extension<Origin>,
    uri: Uri,
    headers: HeaderMap,
) -> Response {
    let node = NodeHealth::gather(&cores).await;
    // A query and not a path, so that a probe with it still passes at an older release.
    let guards = uri.query().is_some_and(|query| query.split('&').any(|it| it == "guard=evictions"));
    let unready = node.against_traffic().or_else(|| guards.then(|| node.against_evictions())?);
    ready_or_not(&cores, &origin, &headers, unready)
}

fn ready_or_not(
    cores: &Cores,
    origin: &Origin,
    headers: &HeaderMap,
    unready: Option<(StatusCode, Trouble)>,
) -> Response {
    let Some((status, trouble)) = unready else { return "ready\n".into_response() };
    // The text may name members and their addresses. But each handshake shows the certificate, and a client that
    // checks it cannot be admitted.
    let is_shown = trouble.reason == Reason::Certificate || is_admitted(cores, origin, headers);
    (status, format!("{}\n", if is_shown { trouble.text } else { "not ready".into() })).into_response()
}

/// The only shard has an object. Several have a list, in which one that does not answer hides no other.
async fn status(State(cores): State<Cores>, _: Admitted) -> Response {
    let mut all = Vec::new();
    for shard in NodeHealth::gather(&cores).await.each {
        let mut fields = shard.report.as_ref().map_or_else(|| status::health_fields(&shard.health), as_json);
        if shard.core.shards == 1 {
            return match shard.health.trouble().filter(|_| shard.report.is_none()) {
                Some(why) => (shard.status, format!("{why}\n")).into_response(),
                None => axum::Json(fields).into_response(),
            };
        }
        fields.insert("shard".to_owned(), shard.core.shard.0.into());
        all.push(fields);
    }
    axum::Json(all).into_response()
}

fn as_json(report: &Report) -> serde_json::Map<String, serde_json::Value> {
    let mut all = status::fields(&report.status);
    all.extend(status::host_fields(&report.host));
    all.extend(status::health_fields(&report.health));
    let nodes = |nodes: &[NodeId]| nodes.iter().map(|node| node.0).collect::<Vec<_>>();
    all.insert("formed".to_owned(), report.formed.into());
    all.insert("serving".to_owned(), report.serving.into());
    all.insert("missing".to_owned(), nodes(&report.missing).into());
    all.insert("linked".to_owned(), nodes(&report.linked).into());
    all
}

async fn metrics(State(cores): State<Cores>, Admitted(caller): Admitted) -> Response {
    let text = Scrape::gather(&cores, &caller).await.render();
    ([(header::CONTENT_TYPE, "text/plain; version=0.0.4")], text).into_response()
}

#[cfg(test)]
mod tests {
    use std::io::{Read, Write};
    use std::net::TcpStream;

    use super::*;
    use crate::sockets::bind;

    const CONNECTIONS_MAX: usize = Limits::ADMIN.connections;

    /// The answer to a request, or what came before the end.
    fn get(stream: &mut TcpStream, path: &str) -> String {
        let mut answer = String::new();
        stream.write_all(format!("GET {path} HTTP/1.0\r\n\r\n").as_bytes()).unwrap();
        stream.read_to_string(&mut answer).unwrap();
        answer
    }

    #[test]
    fn while_the_log_is_read_it_lives_and_is_not_ready_and_idle_connections_make_room() {
        let listener = bind("127.0.0.1:0".parse().unwrap()).unwrap();
        let address = listener.local_addr().unwrap();
        let cores = Cores::new().unwrap();
        start(listener, cores.clone()).unwrap();
        let visit = || TcpStream::connect(address).unwrap();
        let mut idle: Vec<TcpStream> = (0..3 * CONNECTIONS_MAX).map(|_| visit()).collect();
        assert!(get(&mut visit(), "/healthz").ends_with("\r\n\r\nok\n"));
        for path in ["/readyz", "/readyz/traffic", "/status"] {
            let answer = get(&mut visit(), path);
            assert!(answer.contains(" 503 ") && answer.contains("recovering"), "{answer}");
        }
        assert!(get(&mut visit(), "/metrics").contains("\npalisade_node_ready 0\n"));
        assert_eq!(idle[0].read(&mut [0]).unwrap(), 0, "its place was wanted");
        assert!(get(&mut idle[3 * CONNECTIONS_MAX - 1], "/healthz").contains("ok"), "there is room for some");
        cores[0].heartbeat.start();
        assert!(get(&mut visit(), "/readyz").contains(" 504 "), "now the core is asked");
    }
}
