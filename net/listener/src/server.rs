//! Accepts connections on one or more sockets, within limits that they share.

use std::future::poll_fn;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

use crate::connections::Connections;
use crate::conversation::{Service, converse};
use crate::link::Link;
use crate::socket::Listener;
use crate::threads::Threads;

/// How often the time limits are checked.
const SWEEP_INTERVAL: Duration = Duration::from_secs(1);
/// The pause after a connection could not be accepted.
const ACCEPT_PAUSE: Duration = Duration::from_millis(20);
/// The least time between two warnings of that.
const WARN_EVERY: Duration = Duration::from_secs(1);

/// The limits that differ between ports.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// Beyond so many connections, a new one replaces those that have been idle for longest.
    pub connections: usize,
    /// How long a connection may be idle.
    pub idle: Duration,
    /// How long a client may read nothing of an answer.
    pub unread: Duration,
}

impl Limits {
    /// For probes and metrics. An idle connection outlasts the usual pause between two scrapes.
    pub const ADMIN: Limits =
        Limits { connections: 16, idle: Duration::from_secs(60), unread: Duration::from_secs(30) };
}

/// The connections of a server.
#[derive(Clone, Copy, Debug)]
pub struct Counts {
    pub open: usize,
    pub max: usize,
    /// Closed as idle or too slow, since the start.
    pub overdue: u64,
    /// Closed for lack of room, since the start.
    pub displaced: u64,
}

/// An HTTP server. It does nothing before [`Server::serve`].
pub struct Server {
    limits: Limits,
    connections: Arc<Connections>,
    overdue: AtomicU64,
    displaced: AtomicU64,
    is_stopping: watch::Sender<bool>,
}

impl Server {
    pub fn new(limits: Limits) -> Arc<Server> {
        Server::on(Threads::default(), limits)
    }

    /// A server that gives its connections to these threads in turn. The limits apply to all threads together.
    pub fn on(threads: Threads, limits: Limits) -> Arc<Server> {
        Arc::new(Server {
            limits,
            connections: Connections::new(limits.connections, threads),
            overdue: AtomicU64::new(0),
            displaced: AtomicU64::new(0),
            is_stopping: watch::Sender::new(false),
        })
    }

    /// Serves until `stop` completes, and then gives the requests in progress the time `grace`. Returns whether all of
    /// them have finished.
    pub async fn serve(
        self: &Arc<Self>,
        ports: impl IntoIterator<Item = (Listener, impl Service)>,
        stop: impl Future<Output = ()>,
        grace: Duration,
    ) -> bool {
        let (mut accepting, mut sweeping) = (JoinSet::new(), JoinSet::new());
        for (listener, service) in ports {
            accepting.spawn(Arc::clone(self).accept(listener, Arc::new(service)));
        }
        sweeping.spawn(Arc::clone(self).sweep());
        stop.await;
        accepting.shutdown().await;
        self.is_stopping.send_replace(true);
        let finished = timeout(grace, self.connections.ended()).await;
        self.connections.end(|_| true).await;
        finished.is_ok()
    }

    /// Completes when the server has been asked to stop.
    pub async fn stopping(&self) {
        // The sender lives as long as `self`.
        let _ = self.is_stopping.subscribe().wait_for(|is_stopping| *is_stopping).await;
    }

    pub fn counts(&self) -> Counts {
        Counts {
            open: self.connections.len(),
            max: self.limits.connections,
            overdue: self.overdue.load(Ordering::Relaxed),
            displaced: self.displaced.load(Ordering::Relaxed),
        }
    }

    async fn accept(self: Arc<Self>, listener: Listener, service: Arc<impl Service>) {
        let is_full = || self.connections.len() + service.other_descriptors() >= self.limits.connections;
        let mut next_warning = Instant::now();
        let threads = &self.connections.threads;
        for thread in (0..threads.count()).cycle() {
            let accepted = poll_fn(|cx| {
                let _entered = threads.enter(thread);
                listener.poll_accept(cx, self.limits.unread)
            });
            let accepted = accepted.await;
            if accepted.as_ref().is_err_and(|error| error.kind() == io::ErrorKind::ConnectionAborted) {
                continue;
            }
            // Another error mostly means that too many files are open.
            if accepted.is_err() || is_full() {
                self.displaced.fetch_add(self.connections.make_way().await as u64, Ordering::Relaxed);
            }
            match accepted {
                Ok(link) if !is_full() => {
                    let talk = converse(Arc::clone(&self), Arc::clone(&service), Arc::clone(&link));
                    self.connections.spawn(thread, link, talk);
                }
                Ok(_) => {
                    self.displaced.fetch_add(1, Ordering::Relaxed);
                    service.had_no_room();
                }
                Err(error) => {
                    if Instant::now() >= next_warning {
                        next_warning = Instant::now() + WARN_EVERY;
                        tracing::warn!(%error, "cannot accept an HTTP connection");
                    }
                    sleep(ACCEPT_PAUSE).await;
                }
            }
        }
    }

    async fn sweep(self: Arc<Self>) {
        loop {
            sleep(SWEEP_INTERVAL).await;
            let (server, now) = (Arc::clone(&self), Instant::now());
            let goes = move |link: &Link| {
                let is_overdue = link.is_overdue(now, &server.limits);
                if is_overdue {
                    server.overdue.fetch_add(1, Ordering::Relaxed);
                }
                is_overdue || link.is_abandoned(now)
            };
            self.connections.end(goes).await;
        }
    }
}

/// Raises the limit on open files as far as this process may, and returns the limit.
pub fn raise_file_limit() -> usize {
    let maximum = getrlimit(Resource::Nofile).maximum;
    // If that is refused, the present limit counts.
    let _ = setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum });
    getrlimit(Resource::Nofile).current.map_or(usize::MAX, |files| files as usize)
}
