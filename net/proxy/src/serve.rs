//! A proxy from its start to its end: it takes connections, and speaks HTTP on each.

use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::http::Request;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::{Service, service_fn};
use hyper_util::rt::TokioIo;
use hyper_util::service::TowerToHyperService;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tokio::io::AsyncWriteExt;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

use crate::config::{Address, Config, Limits, StartError};
use crate::link::{Io, Link, Traffic};
use crate::listen::{Bound, Listener};
use crate::router::{Origin, router};
use crate::routes;
use crate::screen::{Door, HEADER_BYTES_MAX};
use crate::shared::Shared;
use crate::tls::{HANDSHAKE, Tls};

/// How often limits on time are checked.
const SWEEP_INTERVAL: Duration = Duration::from_secs(1);
/// How long a proxy that was asked to end waits for the requests in progress.
const END_WITHIN: Duration = Duration::from_secs(4);
/// How long a caller that still sends has to read the last answer.
const LINGER: Duration = Duration::from_secs(1);
/// The pause after a connection could not be taken.
const ACCEPT_PAUSE: Duration = Duration::from_millis(20);

/// A proxy whose sockets listen.
pub struct Proxy {
    config: Config,
    sockets: Vec<Bound>,
    tls: Option<Tls>,
}

impl Proxy {
    /// Reads the certificate, raises the limit on open files, and listens. It needs no runtime.
    ///
    /// # Errors
    /// When the configuration is unsafe, a file cannot be used, or an address cannot be had.
    pub fn bind(mut config: Config) -> Result<Proxy, StartError> {
        config.check()?;
        let tls = config.tls.clone().map(Tls::read).transpose()?;
        let bind = |address: &Address| {
            Bound::to(address, config.socket_mode)
                .map_err(|error| StartError::Listen { address: address.clone(), error })
        };
        let sockets = config.listen.iter().map(bind).collect::<Result<_, _>>()?;
        config.limits.connections = config.limits.connections.min(room_for_connections(config.limits));
        Ok(Proxy { config, sockets, tls })
    }

    /// Where it listens, with the ports that were chosen for 0.
    pub fn addresses(&self) -> Vec<Address> {
        self.sockets.iter().map(|socket| socket.address.clone()).collect()
    }

    /// Serves until `stop` completes. Waits and streams are then answered at once, and no session is closed.
    ///
    /// # Errors
    /// When the runtime does not take a socket.
    pub async fn serve(self, stop: impl Future<Output = ()>) -> io::Result<()> {
        let shared = Shared::new(&self.config);
        let router = router(&shared, routes::table());
        let mut tasks = JoinSet::new();
        for socket in self.sockets {
            let (tls, is_loopback) = match socket.address {
                Address::Tcp(address) => (self.tls.clone(), address.ip().to_canonical().is_loopback()),
                Address::Unix(_) => (None, false),
            };
            let checks_host = is_loopback && tls.is_none() && !self.config.insecure;
            let port = Port { shared: Arc::clone(&shared), router: router.clone(), tls, checks_host };
            tasks.spawn(Arc::new(port).accept(socket.start()?));
        }
        if let Some(tls) = self.tls {
            tasks.spawn(tls.reload());
        }
        tasks.spawn(sweep(Arc::clone(&shared)));
        stop.await;
        tasks.shutdown().await;
        shared.stop();
        if timeout(END_WITHIN, shared.connections.ended()).await.is_err() {
            shared.connections.end(|_| true);
        }
        Ok(())
    }
}

/// How many connections fit into the limit on open files, after raising it.
fn room_for_connections(limits: Limits) -> usize {
    let maximum = getrlimit(Resource::Nofile).maximum;
    // If that is refused, the present limit counts.
    let _ = setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum });
    let files =
        getrlimit(Resource::Nofile).current.map_or(limits.files, |files| limits.files.min(files as usize));
    // An identity has a connection each for calls, renewals and watches, and five standbys at three nodes.
    files - limits.tokens.saturating_mul(8).saturating_add(256).min(files / 4)
}

async fn sweep(shared: Arc<Shared>) {
    loop {
        sleep(SWEEP_INTERVAL).await;
        let now = Instant::now();
        shared.metrics.overdue.add(shared.connections.end_overdue(now));
        shared.quotas.sweep(now);
        shared.pool.sweep(now);
    }
}

/// What the connections of one address share.
struct Port {
    shared: Arc<Shared>,
    router: Router,
    tls: Option<Tls>,
    checks_host: bool,
}

impl Port {
    async fn accept(self: Arc<Self>, listener: Listener) {
        let Shared { connections, metrics, .. } = &*self.shared;
        // A tie has a second descriptor.
        let is_full = || connections.len() + metrics.ties.get() as usize >= connections.max;
        loop {
            let accepted = listener.accept().await;
            // An error mostly means that too many files are open.
            if accepted.is_err() || is_full() {
                metrics.displaced.add(connections.make_way());
                tokio::task::yield_now().await;
            }
            match accepted {
                Ok((stream, peer)) if !is_full() => {
                    let link = Link::new(stream, peer);
                    connections.spawn(Arc::clone(&link), Arc::clone(&self).converse(link));
                }
                Ok(_) => metrics.displaced.add(1),
                Err(error) => {
                    tracing::warn!(%error, "the proxy cannot take a connection");
                    sleep(ACCEPT_PAUSE).await;
                }
            }
        }
    }

    async fn converse(self: Arc<Self>, link: Arc<Link>) {
        let opened = tokio::select! {
            opened = self.open(&link) => opened,
            () = self.shared.stopping() => None,
        };
        let Some((mut io, door)) = opened else { return };
        let served = self.speak_http(&mut *io, Origin { link, door });
        if served.await.is_ok() {
            // Closing a socket with unread bytes resets it, and the caller would lose the reason.
            let _ = io.shutdown().await;
            let mut nowhere = tokio::io::sink();
            tokio::select! {
                _ = timeout(LINGER, tokio::io::copy(&mut io, &mut nowhere)) => {}
                () = self.shared.stopping() => {}
            }
        }
    }

    /// Makes the handshake, if the port has TLS and the caller begins one.
    async fn open(&self, link: &Arc<Link>) -> Option<(Box<dyn Io>, Door)> {
        let traffic = Traffic(Arc::clone(link));
        let plain = Door {
            is_private: link.peer.is_local(),
            lacks_tls: self.tls.is_some(),
            checks_host: self.checks_host,
        };
        match &self.tls {
            Some(tls) if link.peek().await? == HANDSHAKE => {
                let stream = Box::pin(tls.accept(traffic)).await?;
                link.rest();
                Some((Box::new(stream), Door { is_private: true, lacks_tls: false, ..plain }))
            }
            _ => Some((Box::new(traffic), plain)),
        }
    }

    /// After an error the socket is not shut down: a tie may still watch it.
    async fn speak_http(&self, io: &mut dyn Io, origin: Origin) -> hyper::Result<()> {
        let router = TowerToHyperService::new(self.router.clone());
        let service = service_fn(move |mut request: Request<Incoming>| {
            let is_tie = request.uri().path() == routes::tie::PATH;
            request.extensions_mut().insert(origin.clone());
            let answer = router.call(request);
            // hyper drops the request of a caller that has hung up, even before its first step. A tie must see that.
            let answer = if is_tie { Err(tokio::spawn(answer)) } else { Ok(answer) };
            async move {
                match answer {
                    Ok(here) => here.await.map_err(|never| match never {}),
                    Err(apart) => apart.await.map(|Ok(response)| response),
                }
            }
        });
        // Beyond this, hyper refuses a head by itself, without a body. Head and body of an answer leave in one write.
        let mut builder = http1::Builder::new();
        builder.max_buf_size(4 * HEADER_BYTES_MAX).header_read_timeout(None).writev(false);
        let mut connection = pin!(builder.serve_connection(TokioIo::new(io), service));
        tokio::select! {
            biased;
            end = &mut connection => return end,
            () = self.shared.stopping() => connection.as_mut().graceful_shutdown(),
        }
        connection.await
    }
}
