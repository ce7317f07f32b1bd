//! One connection: its socket, and a task that opens the connection and then watches its credentials for changes.

mod handshake;
mod relay;
mod rotation;
mod socket;

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;

use palisade_client_core::{LinkId, Relay};
use palisade_tls::{Cause, STANDBY_PROTOCOL, Side, explain_io};
use palisade_types::Explain;
use palisade_wire::ServerHello;
use tokio::io::ReadBuf;
use tokio::net::TcpStream;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::AbortHandle;

use crate::errors::rejections::{AuthenticationCause, AuthenticationError};
use crate::settings::config::ClientConfig;
use crate::settings::credentials::{Credentials, Identity, Loaded};
use crate::system::loan::MovableStream;
use crate::transport::diagnosis::Http;
use handshake::{await_turn, greet, protect, secure};
use socket::{Socket, Stream};

/// What the task of a link tells its owner.
pub(crate) enum LinkEvent {
    /// The connection stands, with these credentials. With TLS, nothing is sent before the node has proved itself.
    Up(LinkId, Arc<Loaded>),
    /// The node lives, and has other handshakes to make first.
    Queued(LinkId),
    /// The node has proved itself.
    Secured(LinkId),
    /// There are newer credentials, and they have passed a trial. Repeated until the link is replaced.
    Outdated(LinkId),
    /// The link can carry bytes, to this address.
    Made(LinkId, Box<dyn Stream>, SocketAddr),
    /// The link could not be made, or cannot go on. Always the last event.
    Down(LinkId, io::Error),
}

/// Connection statistics of a client and all its watches. Returned by [`crate::Client::link_counts`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct LinkCounts {
    /// The number of connection attempts, including failed attempts.
    pub dials: u64,
    /// The number of connections on which a node answered the client's hello. With TLS, each required a TLS handshake.
    pub handshakes: u64,
    /// The number of standby connections that are open now.
    pub standbys: u64,
}

/// [`LinkCounts`], as they are counted.
#[derive(Default)]
pub(crate) struct Tally {
    pub(crate) dials: AtomicU64,
    pub(crate) handshakes: AtomicU64,
    pub(crate) standbys: AtomicU64,
}

impl Tally {
    pub(crate) fn read(&self) -> LinkCounts {
        let read = |count: &AtomicU64| count.load(Ordering::Relaxed);
        LinkCounts {
            dials: read(&self.dials),
            handshakes: read(&self.handshakes),
            standbys: read(&self.standbys),
        }
    }
}

/// How links are made. Clones share the credentials and the counts.
#[derive(Clone)]
pub(crate) struct Dialer {
    /// The core gives an attempt up after this time or later.
    within: Duration,
    credentials: watch::Sender<Option<Credentials>>,
    identity: Identity,
    pub(crate) tally: Arc<Tally>,
}

impl Dialer {
    pub(crate) fn of(config: &ClientConfig) -> Dialer {
        Dialer::for_identity(config, Identity::Own)
    }

    pub(crate) fn for_identity(config: &ClientConfig, identity: Identity) -> Dialer {
        let credentials = watch::Sender::new(config.credentials.clone());
        Dialer { within: config.dial_timeout, credentials, identity, tally: Arc::default() }
    }

    pub(crate) fn credentials(&self) -> Option<Credentials> {
        self.credentials.borrow().clone()
    }

    /// Adds to a node's refusal of the certificate what this side can see of the cause.
    pub(crate) fn explained(&self, endpoint: &str, end: io::Error) -> io::Error {
        let refusal = explain_io(&end, Side::Client).filter(|it| it.cause == Cause::Refused);
        let doubt = || self.credentials().filter(|_| matches!(self.identity, Identity::Own))?.doubt();
        let Some((refusal, doubt)) = refusal.and_then(|refusal| Some((refusal, doubt()?))) else {
            return end;
        };
        io::Error::other(AuthenticationError::new(
            AuthenticationCause::Refused,
            endpoint,
            "the certificate ".append(doubt).context(refusal.text.message()),
        ))
    }

    /// Connects, and returns what may be shown there.
    async fn connect(
        &self,
        credentials: Option<&Credentials>,
        endpoint: &str,
        attempt: usize,
    ) -> io::Result<(TcpStream, Arc<Loaded>)> {
        let loaded = match credentials {
            Some(credentials) => credentials.fresh().await,
            None => Arc::default(),
        };
        let shown = loaded.shown_as(&self.identity);
        let stream = palisade_dial::reach(endpoint, self.within, attempt).await?;
        stream.set_nodelay(true)?;
        if shown.exposes_token(stream.peer_addr()?.ip()) {
            let text =
                "a token is sent only over TLS or loopback".hint("give this client the CA file of the nodes");
            return Err(io::Error::other(AuthenticationError::new(
                AuthenticationCause::NoTls,
                endpoint,
                text,
            )));
        }
        Ok((stream, shown))
    }

    /// Greets the node at an endpoint on a new connection.
    pub(crate) async fn hello_at(&self, endpoint: &str) -> io::Result<ServerHello> {
        self.hello_by(endpoint, endpoint).await
    }

    /// The same at one of the endpoint's addresses. A certificate must still name the endpoint.
    pub(crate) async fn hello_by(&self, endpoint: &str, address: &str) -> io::Result<ServerHello> {
        let (stream, shown) = self.connect(self.credentials().as_ref(), address, 0).await?;
        greet(&mut protect(stream, endpoint, &shown).await?, &shown, None).await
    }

    /// New links use these credentials, and the present ones become outdated.
    pub(crate) fn replace(&self, credentials: Credentials) {
        self.credentials.send_replace(Some(credentials));
    }
}

/// A link's handle. Dropping it ends the connection at once.
pub(crate) struct Link {
    pub(crate) endpoint: String,
    pub(crate) socket: Socket,
    /// Something has arrived on it.
    pub(crate) is_answered: bool,
    task: AbortHandle,
    /// Dropped when it has become a main link.
    aside: Option<oneshot::Sender<()>>,
}

impl Link {
    /// Dials, on the current tokio runtime.
    pub(crate) fn start(
        link: LinkId,
        endpoint: String,
        relay: Option<Relay>,
        is_standby: bool,
        dialer: Dialer,
        events: mpsc::Sender<LinkEvent>,
    ) -> Link {
        let (aside, promoted) = oneshot::channel();
        let dialed = endpoint.clone();
        let task = tokio::spawn(async move {
            let changes = dialer.credentials.subscribe();
            let Err(end) = tokio::select! {
                end = make(link, (&dialed, relay.as_ref()), &dialer, (is_standby, promoted), &events) => end,
                end = rotation::replaced(link, changes, &events) => end,
            };
            // Nobody listens any more once the client has stopped.
            let _ = events.send(LinkEvent::Down(link, end)).await;
        });
        Link {
            endpoint,
            socket: Socket::default(),
            is_answered: false,
            task: task.abort_handle(),
            aside: Some(aside),
        }
    }

    /// From now on it looks for a renewed certificate. Side links sleep, and are replaced with their main link.
    pub(crate) fn follow_certificate(&mut self) {
        self.aside = None;
    }

    /// Writes what the socket takes now. The rest goes with [`Link::poll_read`].
    pub(crate) fn send(&mut self, bytes: Vec<u8>) {
        self.socket.queue(bytes);
        self.socket.write(&mut Context::from_waker(Waker::noop()));
    }

    /// Goes on writing, and reads once. An error is the end of the link.
    pub(crate) fn poll_read(
        &mut self,
        context: &mut Context<'_>,
        room: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.socket.write(context);
        ready!(self.socket.poll_read(context, room))?;
        if !std::mem::replace(&mut self.is_answered, true) && room.filled().starts_with(b"HTTP/") {
            return Poll::Ready(Err(io::Error::new(io::ErrorKind::InvalidData, Http::at(&self.endpoint))));
        }
        Poll::Ready(Ok(()))
    }
}

impl Drop for Link {
    fn drop(&mut self) {
        self.task.abort();
    }
}

enum Never {}

async fn make(
    link: LinkId,
    (endpoint, relay): (&str, Option<&Relay>),
    dialer: &Dialer,
    (is_standby, promoted): (bool, oneshot::Receiver<()>),
    events: &mpsc::Sender<LinkEvent>,
) -> Result<Never, io::Error> {
    let credentials = dialer.credentials();
    let is_own = matches!(dialer.identity, Identity::Own);
    let near = relay.map_or(endpoint, |relay| &relay.follower);
    let (stream, shown) =
        dialer.connect(credentials.as_ref(), near, (link.0 as usize).saturating_sub(1)).await?;
    let address = stream.peer_addr()?;
    // These are boxed, so that the task of a link that sleeps stays small.
    let (stream, has_tls) = match relay {
        None => Box::pin(direct(link, stream, (endpoint, is_standby), &shown, events)).await?,
        Some(relay) => Box::pin(relayed(link, stream, (endpoint, relay), &shown, events)).await?,
    };
    if has_tls {
        tell(events, LinkEvent::Secured(link)).await?;
    }
    tell(events, LinkEvent::Made(link, stream, address)).await?;
    let Some(credentials) = credentials.filter(|_| is_own && has_tls) else {
        return std::future::pending().await;
    };
    let _ = promoted.await;
    Box::pin(rotation::follow(link, (near, address), &credentials, &shown, events)).await
}

/// Readies a connection to the endpoint itself for frames. Returns it, and whether it has TLS.
async fn direct(
    link: LinkId,
    stream: TcpStream,
    (endpoint, is_standby): (&str, bool),
    shown: &Arc<Loaded>,
    events: &mpsc::Sender<LinkEvent>,
) -> io::Result<(Box<dyn Stream>, bool)> {
    tell(events, LinkEvent::Up(link, Arc::clone(shown))).await?;
    let Some(mut tls) = shown.tls.clone() else { return Ok((Box::new(MovableStream::new(stream)), false)) };
    if is_standby {
        Arc::make_mut(&mut tls).alpn_protocols = vec![STANDBY_PROTOCOL.to_vec()];
    }
    let address = stream.peer_addr()?;
    let lacks_tls =
        |end: &io::Error| explain_io(end, Side::Client).is_some_and(|it| it.cause == Cause::NotTls);
    match await_turn(secure(MovableStream::new(stream), endpoint, &tls)?, link, events).await {
        // The link ends when that node restarts to get TLS, and the next one has it.
        Err(end) if shown.allows_plain && !shown.needs_tls(address.ip()) && lacks_tls(&end) => {
            let stream = TcpStream::connect(address).await?;
            stream.set_nodelay(true)?;
            Ok((Box::new(MovableStream::new(stream)), false))
        }
        secured => Ok((Box::new(secured?), true)),
    }
}

/// The same for a connection to a follower, which relays it to the endpoint.
async fn relayed(
    link: LinkId,
    stream: TcpStream,
    (endpoint, relay): (&str, &Relay),
    shown: &Arc<Loaded>,
    events: &mpsc::Sender<LinkEvent>,
) -> io::Result<(Box<dyn Stream>, bool)> {
    let stream = relay::open(MovableStream::new(stream), relay, shown).await?;
    tell(events, LinkEvent::Up(link, Arc::clone(shown))).await?;
    Ok((protect(stream, endpoint, shown).await?, shown.tls.is_some()))
}

/// Fails once the owner of the link has stopped.
async fn tell(events: &mpsc::Sender<LinkEvent>, event: LinkEvent) -> io::Result<()> {
    events.send(event).await.map_err(|_| io::ErrorKind::Interrupted.into())
}
