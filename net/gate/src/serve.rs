//! Connections: how many, how slow they may be, and how they end.

use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::extract::State;
use axum::http::StatusCode;
use axum::routing::get;
use hyper::server::conn::http1;
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::service::TowerToHyperService;
use palisade_fence::RedbLedger;
use tokio::net::TcpListener;
use tokio::sync::{Semaphore, watch};
use tokio::task::JoinSet;

use crate::GateError;
use crate::config::Config;
use crate::proxy::{self, Proxy};
use crate::tls::{Accepted, Tls};
use crate::tls_acceptor::Acceptor;

/// How long the head of a request may take, and a connection be idle.
const HEAD_WITHIN: Duration = Duration::from_secs(15);
/// What clients are told of that, which is less: a request may be on its way when the time is over.
pub(crate) const KEEP_ALIVE: &str = "timeout=10";
/// Beyond the time that a write may take, how long a gate that was asked to end waits for what is under way.
const END_WITHIN: Duration = Duration::from_secs(2);

/// A gate whose ledger is open.
pub struct Gate {
    proxy: Arc<Proxy>,
    /// Connections, of which each has at most one request under way.
    connections: usize,
    end_within: Duration,
    tls: Tls,
}

impl Gate {
    /// Opens the ledger. What was on its way when the last gate with it ended has an unknown outcome.
    ///
    /// # Errors
    /// When the ledger cannot be opened.
    pub fn open(config: Config) -> Result<Gate, GateError> {
        Gate::open_with(config, Tls::default())
    }

    /// As [`Gate::open`], with TLS on one side or both.
    ///
    /// # Errors
    /// Also when the resource is at `https://` without [`Tls::upstream`], or at `http://` with it.
    pub fn open_with(config: Config, tls: Tls) -> Result<Gate, GateError> {
        if config.upstream.is_https() != tls.has_upstream() {
            let why = "a resource at https:// needs its authorities, and one at http:// takes none";
            return Err(std::io::Error::new(std::io::ErrorKind::InvalidInput, why).into());
        }
        let ledger = RedbLedger::open(&config.ledger)?;
        // Those beyond the bound on requests are told so, and as many may be idle.
        let connections = config.requests_max.saturating_mul(2).clamp(16, u32::MAX as usize);
        let end_within = config.answer_within + END_WITHIN;
        Ok(Gate { proxy: Arc::new(Proxy::new(config, ledger, &tls)?), connections, end_within, tls })
    }

    /// Serves until `stop` completes: requests on `listener`, and `/metrics` and `/healthz` on `admin`. Requests under
    /// way are then finished, as far as that takes no longer than a write may: to break them off would leave their
    /// outcome unknown.
    ///
    /// # Errors
    /// When a socket fails.
    pub async fn serve(
        self,
        listener: TcpListener,
        admin: TcpListener,
        stop: impl Future<Output = ()>,
    ) -> Result<(), GateError> {
        let metrics = Arc::clone(&self.proxy.metrics);
        let watch = Router::new()
            .route("/healthz", get(health).with_state(Arc::clone(&self.proxy)))
            .route("/metrics", get(move || async move { metrics.render() }));
        let watched = tokio::spawn(async move { axum::serve(admin, watch).await });
        let mut reloading = JoinSet::new();
        reloading.spawn(self.tls.clone().reload());
        self.accept(listener, stop).await;
        watched.abort();
        Ok(())
    }

    async fn accept(self, listener: TcpListener, stop: impl Future<Output = ()>) {
        let room = Arc::new(Semaphore::new(self.connections));
        let (mut acceptor, ending) = (Acceptor::new(listener, self.tls.clone()), watch::Sender::new(()));
        let app = Router::new().fallback(proxy::handle).with_state(Arc::clone(&self.proxy));
        let mut stop = std::pin::pin!(stop);
        loop {
            let accepted = async {
                let permit = Arc::clone(&room).acquire_owned().await;
                (acceptor.next().await, permit)
            };
            let (accepted, permit) = tokio::select! {
                () = &mut stop => break,
                next = accepted => next,
            };
            let connection = converse(accepted, app.clone(), ending.subscribe());
            tokio::spawn(async move {
                connection.await;
                drop(permit);
            });
        }
        drop((acceptor, ending));
        // Whoever still needs the ledger is done, or has had its time: another gate may open it.
        let all = u32::try_from(self.connections).unwrap_or(u32::MAX);
        let over = async {
            let _ = room.acquire_many(all).await;
            self.proxy.idle().await;
        };
        if tokio::time::timeout(self.end_within, over).await.is_err() {
            tracing::warn!("some requests were not over in time");
        }
    }
}

/// Serves one connection. When the gate or the client's certificate ends, the request in progress is its last.
async fn converse(Accepted { stream, proof }: Accepted, app: Router, mut ending: watch::Receiver<()>) {
    let connection = http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(HEAD_WITHIN)
        .serve_connection(TokioIo::new(stream), TowerToHyperService::new(app));
    let mut connection = std::pin::pin!(connection);
    let void = async {
        match proof {
            Some(proof) => proof.void().await,
            None => std::future::pending().await,
        }
    };
    tokio::select! {
        biased;
        () = void => {}
        _ = ending.changed() => {}
        // A connection that fails ends nothing else.
        _ = &mut connection => return,
    }
    connection.as_mut().graceful_shutdown();
    let _ = connection.await;
}

/// Whether writes can be admitted.
async fn health(State(proxy): State<Arc<Proxy>>) -> (StatusCode, String) {
    match proxy.look().await {
        Ok(()) => (StatusCode::OK, "ok\n".to_owned()),
        Err(why) => (
            StatusCode::SERVICE_UNAVAILABLE,
            format!("no write is admitted: the ledger cannot be written: {why}\n"),
        ),
    }
}
