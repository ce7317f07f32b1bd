//! A proxy from its start to its end, and what it tells the listener of each port.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::extract::Request;
use axum::response::Response;
use futures_util::future::LocalBoxFuture;
use palisade_client::ConnectError;
use palisade_client::upstream::until_mixed;
use palisade_listener::{
    Address, Bound, Link, Service, Serving, ThreadSetup, Threads, TlsSet, raise_file_limit,
};
use palisade_tls::Reloading;
use palisade_tls::rustls::{CommonState, ServerConfig};
use palisade_types::Diagnostic;
use tokio::runtime::Runtime;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use crate::call::{Origin, PlainLinks};
use crate::config::{Config, StartError};
use crate::overflow::PortLimit;
use crate::precheck::Ingress;
use crate::problem::Problem;
use crate::shared::{CurrentTls, Shared};
use crate::{router, routes};

/// How often idle callers and identities are forgotten.
const SWEEP_INTERVAL: Duration = Duration::from_secs(1);
/// How long a proxy that was asked to end waits for the requests in progress.
const END_WITHIN: Duration = Duration::from_secs(4);

/// A proxy whose sockets listen.
pub struct Proxy {
    config: Config,
    sockets: Vec<Bound>,
    tls: Option<CurrentTls>,
    /// If it reloads its certificate itself.
    files: Option<Arc<Reloading<TlsSet>>>,
    setup: ThreadSetup,
    /// One for each thread, or none.
    upkeep: Vec<Upkeep>,
}

type Upkeep = Box<dyn FnMut() -> Duration + Send + Sync>;

impl Proxy {
    /// Reads the certificate, raises the limit on open files, and listens. It needs no runtime.
    ///
    /// # Errors
    /// When the configuration is unsafe, a file cannot be used, or an address cannot be had.
    pub fn bind(config: Config) -> Result<Proxy, StartError> {
        let files = config.tls.as_ref().map(|tls| TlsSet::read("proxy", &tls.certificate, &tls.key, None));
        let files = files.transpose()?;
        let current = files.clone().map(|files| -> CurrentTls { Box::new(move || files.current()) });
        Ok(Proxy { files, ..Proxy::bind_with(config, current)? })
    }

    /// As [`Proxy::bind`], inside a node: `tls` returns the certificate that the node uses, in place of [`Config::tls`].
    ///
    /// # Errors
    /// As there.
    pub fn bind_with(mut config: Config, tls: Option<CurrentTls>) -> Result<Proxy, StartError> {
        config.check(tls.is_some())?;
        let bind = |address: &Address| {
            Bound::to(address, config.socket_mode)
                .map_err(|error| StartError::Listen { address: address.clone(), error })
        };
        let sockets = config.listen.iter().map(bind).collect::<Result<_, _>>()?;
        config.limits.connections = config.limits.connections.min(room_for_connections(&config));
        Ok(Proxy { config, sockets, tls, files: None, setup: Arc::new(|_| ()), upkeep: Vec::new() })
    }

    /// Runs `setup` first on each thread that the proxy starts. It gets the thread's number, from 1 on, or `None` on a
    /// helper thread for blocking work.
    #[must_use]
    pub fn on_thread_start(self, setup: impl Fn(Option<usize>) + Send + Sync + 'static) -> Proxy {
        Proxy { setup: Arc::new(setup), ..self }
    }

    /// Runs a clone of `upkeep` on each thread that serves, and again after the time that it returns.
    #[must_use]
    pub fn with_upkeep(self, upkeep: impl FnMut() -> Duration + Clone + Send + Sync + 'static) -> Proxy {
        let upkeep = (0..self.config.threads.max(1)).map(|_| Box::new(upkeep.clone()) as Upkeep).collect();
        Proxy { upkeep, ..self }
    }

    /// Where it listens, with the ports that were chosen for 0.
    pub fn addresses(&self) -> Vec<Address> {
        self.sockets.iter().map(|socket| socket.address.clone()).collect()
    }

    /// Serves until `stop` completes. Waits and streams are then answered at once, and no session is closed.
    ///
    /// # Errors
    /// When the runtime does not take a socket, or a thread cannot be started. If the endpoints belong to two clusters,
    /// the proxy stops, and the error contains a [`ConnectError::Config`].
    pub async fn serve(mut self, stop: impl Future<Output = ()>) -> io::Result<()> {
        // A node passes its own address book, and keeps that book current.
        let lookout = self.config.cluster.addresses.is_none().then(Arc::default);
        let addresses = self.config.cluster.addresses.get_or_insert_default();
        if let Some(plain) = &mut self.config.plain {
            plain.addresses = Some(addresses.clone());
        }
        // All threads run until the last request has ended, because a request may use another thread's upstream.
        let (threads, _running) = Threads::start(self.config.threads, &self.setup)?;
        let shared = Shared::new(&self.config, &threads, self.tls, self.files.clone(), lookout);
        let mut ports = Vec::new();
        for socket in self.sockets {
            let is_tcp = matches!(socket.address, Address::Tcp(_));
            let port = Port {
                shared: Arc::clone(&shared),
                has_tls: is_tcp && shared.tls.is_some(),
                checks_host: is_tcp && socket.address.is_local() && !self.config.insecure,
            };
            ports.push((socket.start()?, port));
        }
        let mut tasks = JoinSet::new();
        if let Some(files) = self.files {
            tasks.spawn(TlsSet::follow(files));
        }
        if let Some(lookout) = shared.lookout.clone() {
            tasks.spawn(lookout.run(Arc::clone(&shared.pool)));
        }
        for (thread, mut upkeep) in self.upkeep.into_iter().enumerate() {
            let _entered = threads.enter(thread);
            tasks.spawn(async move {
                loop {
                    sleep(upkeep()).await;
                }
            });
        }
        tasks.spawn(sweep(Arc::clone(&shared)));
        let mut mixture = None;
        let stop = async {
            tokio::select! {
                () = stop => {}
                found = until_mixed(self.config.cluster) => mixture = Some(found),
            }
        };
        shared.server.serve(ports, stop, END_WITHIN).await;
        mixture.map_or(Ok(()), |mixture| Err(io::Error::other(ConnectError::Config(mixture))))
    }

    /// Returns the future of [`Proxy::serve`] in a box, so that the code is compiled once instead of in each caller.
    #[inline(never)]
    pub fn serve_boxed(self, stop: LocalBoxFuture<'_, ()>) -> LocalBoxFuture<'_, io::Result<()>> {
        Box::pin(self.serve(stop))
    }
}

/// Calls [`Runtime::block_on`], so that the scheduler's loop is compiled in this crate instead of in the caller's.
#[inline(never)]
pub fn block_on(runtime: &Runtime, task: LocalBoxFuture<'_, ()>) {
    runtime.block_on(task);
}

/// How many connections fit into the limit on open files, after raising it.
fn room_for_connections(Config { limits, threads, .. }: &Config) -> usize {
    let files = limits.files.min(raise_file_limit());
    // On each thread, an identity has a connection each for calls, renewals and watches, and five standbys at three nodes.
    files - limits.tokens.saturating_mul(8 * threads.max(&1)).saturating_add(256).min(files / 4)
}

async fn sweep(shared: Arc<Shared>) {
    loop {
        sleep(SWEEP_INTERVAL).await;
        let now = Instant::now();
        shared.quotas.sweep(now);
        shared.pool.sweep(now);
    }
}

/// What the connections of one address share.
struct Port {
    shared: Arc<Shared>,
    has_tls: bool,
    /// See [`Ingress::checks_host`]. It applies to plain connections.
    checks_host: bool,
}

impl Service for Port {
    type Certificates = ();
    type Client = Origin;

    fn certificates(&self) -> Option<(Arc<ServerConfig>, ())> {
        self.shared.tls.as_ref().map(|current| (Arc::clone(&current().config), ()))
    }

    fn connected(&self, link: &Link, tls: Option<((), &CommonState)>) -> Option<Origin> {
        let (is_plain, accepts_plain) = (tls.is_none(), self.shared.pool.accepts_plain());
        let lacks_tls = is_plain && self.has_tls && !accepts_plain;
        let ingress = Ingress {
            is_private: !is_plain || link.peer.is_local(),
            lacks_tls,
            checks_host: is_plain && self.checks_host && !lacks_tls,
        };
        let links = match (is_plain && accepts_plain, self.has_tls) {
            (false, _) => PlainLinks::Never,
            (true, false) => PlainLinks::WithoutToken,
            (true, true) => PlainLinks::Always,
        };
        Some(Origin::new(ingress, links))
    }

    async fn answer(&self, origin: &Origin, serving: Serving, request: Request) -> Response {
        if request.uri().path() != routes::tie::PATH {
            return router::answer(&self.shared, origin, serving, request).await;
        }
        // The listener drops the request of a caller that has hung up. A tie must see that.
        let (shared, origin) = (Arc::clone(&self.shared), origin.clone());
        let tie = tokio::spawn(async move { router::answer(&shared, &origin, serving, request).await });
        tie.await.unwrap_or_else(|_| Problem::stopping().respond())
    }

    /// A node logs at the level info, and anybody can cause these lines.
    fn handshake_failed(&self, from: SocketAddr, why: &Diagnostic) {
        tracing::debug!(%from, why = why.to_string(), "a handshake failed");
    }

    fn had_no_room(&self) {
        self.shared.overflow.note(PortLimit::Connections);
    }

    fn other_descriptors(&self) -> usize {
        self.shared.metrics.ties.get() as usize
    }
}
