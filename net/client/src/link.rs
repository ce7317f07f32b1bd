//! One connection: a task that dials, reads into the driver's queue and writes what it is given.

mod handshake;
mod rotation;

use std::io;
use std::sync::Arc;
use std::time::Duration;

use palisade_client_core::LinkId;
use palisade_tls::STANDBY_PROTOCOL;
use palisade_types::address::ADMIN_PORT_OFFSET;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::AbortHandle;

use crate::config::ClientConfig;
use crate::credentials::{Credentials, Identity, Loaded};
use crate::error::ANSWERS_IN_HTTP;
use crate::links::Tally;
use crate::rejections::{AuthenticationCause, AuthenticationError};
use handshake::{await_turn, secure};

/// Bytes read at a time: more after a read that filled half of the room, and fewer otherwise. Most links are idle.
const READ_BYTES_MIN: usize = 1024;
const READ_BYTES_MAX: usize = 64 * 1024;
/// Bytes gathered for one write.
const WRITE_BYTES: usize = 64 * 1024;

/// What a link tells the driver.
pub(crate) enum LinkEvent {
    /// The connection stands, with these credentials. With TLS, nothing is sent before the node has proved itself.
    Up(LinkId, Arc<Loaded>),
    /// The node lives, and has other handshakes to make first.
    Queued(LinkId),
    /// The node has proved itself.
    Secured(LinkId),
    /// There are newer credentials, and they have passed a trial. Repeated until the link is replaced.
    Outdated(LinkId),
    /// Bytes came in.
    Received(LinkId, Vec<u8>),
    /// The link to this endpoint could not be made, or has ended. Always the last event of a link.
    Down(LinkId, String, io::Error),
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

    /// New links use these credentials, and the present ones become outdated.
    pub(crate) fn replace(&self, credentials: Credentials) {
        self.credentials.send_replace(Some(credentials));
    }
}

/// A link's handle. Dropping it ends the connection at once.
pub(crate) struct Link {
    outbox: mpsc::UnboundedSender<Vec<u8>>,
    task: AbortHandle,
    /// Dropped when it has become a main link.
    aside: Option<oneshot::Sender<()>>,
}

impl Link {
    /// Dials, on the current tokio runtime.
    pub(crate) fn start(
        link: LinkId,
        endpoint: String,
        is_standby: bool,
        dialer: Dialer,
        events: mpsc::Sender<LinkEvent>,
    ) -> Link {
        let (outbox, inbox) = mpsc::unbounded_channel();
        let (aside, promoted) = oneshot::channel();
        let task = tokio::spawn(async move {
            let changes = dialer.credentials.subscribe();
            let Err(end) = tokio::select! {
                end = carry(link, &endpoint, &dialer, (is_standby, promoted), inbox, &events) => end,
                end = rotation::replaced(link, changes, &events) => end,
            };
            tracing::debug!(endpoint, error = %end, "link ended");
            // Nobody listens any more once the client has stopped.
            let _ = events.send(LinkEvent::Down(link, endpoint, end)).await;
        });
        Link { outbox, task: task.abort_handle(), aside: Some(aside) }
    }

    /// From now on it looks for a renewed certificate. Side links sleep, and are replaced with their main link.
    pub(crate) fn follow_certificate(&mut self) {
        self.aside = None;
    }

    /// Queues bytes. On a link that has ended they go nowhere, and its end is under way to the driver.
    pub(crate) fn send(&self, bytes: Vec<u8>) {
        let _ = self.outbox.send(bytes);
    }
}

impl Drop for Link {
    fn drop(&mut self) {
        self.task.abort();
    }
}

enum Never {}

/// Who answers is a web server.
#[derive(Debug, thiserror::Error)]
#[error("{}{}", ANSWERS_IN_HTTP, instead.as_deref().unwrap_or_default())]
struct Http {
    /// What to say of the port that is probably meant.
    instead: Option<String>,
}

impl Http {
    fn at(endpoint: &str) -> Http {
        let own = endpoint.rsplit_once(':').and_then(|(host, port)| {
            let port = port.parse::<u16>().ok()?.checked_sub(ADMIN_PORT_OFFSET).filter(|port| *port > 0)?;
            Some(format!(
                ", and so does its HTTP API: use the port of `listen`. If this is the administration port, that is \
                 {host}:{port}"
            ))
        });
        Http { instead: own }
    }
}

/// Whether a link has ended because a web server answered.
pub(crate) fn is_http(end: &io::Error) -> bool {
    end.get_ref().is_some_and(|cause| cause.is::<Http>())
}

/// Says why the link to an endpoint has ended.
pub(crate) fn describe(endpoint: &str, end: &io::Error) -> String {
    match AuthenticationError::of_end(endpoint, end) {
        Some(error) => error.to_string(),
        // The words of rustls for this point to its manual.
        None if end.kind() == io::ErrorKind::UnexpectedEof => format!("{endpoint}: {}", end.kind()),
        None => format!("{endpoint}: {end}"),
    }
}

async fn carry(
    link: LinkId,
    endpoint: &str,
    dialer: &Dialer,
    (is_standby, promoted): (bool, oneshot::Receiver<()>),
    inbox: mpsc::UnboundedReceiver<Vec<u8>>,
    events: &mpsc::Sender<LinkEvent>,
) -> Result<Never, io::Error> {
    let credentials = dialer.credentials();
    let loaded = match &credentials {
        Some(credentials) => credentials.fresh().await,
        None => Arc::default(),
    };
    let shown = loaded.shown_as(&dialer.identity);
    let is_own = matches!(dialer.identity, Identity::Own);
    let mut stream =
        palisade_dial::connect(endpoint, dialer.within, (link.0 as usize).saturating_sub(1)).await?;
    stream.set_nodelay(true)?;
    let address = stream.peer_addr()?;
    if shown.exposes_token(address.ip()) {
        let text = "a token is sent only over TLS or loopback: give this client the authorities of the nodes";
        return Err(io::Error::other(AuthenticationError::new(AuthenticationCause::NoTls, endpoint, text)));
    }
    if events.send(LinkEvent::Up(link, Arc::clone(&shown))).await.is_err() {
        return Err(io::ErrorKind::Interrupted.into());
    }
    let Some((tls, credentials)) = shown.tls.as_ref().zip(credentials.as_ref()) else {
        let (input, output) = stream.split();
        return tokio::select! {
            end = read(link, endpoint, input, events) => end,
            end = write(output, inbox) => end,
        };
    };
    // Boxed, so that the task of a plain link stays small.
    Box::pin(async {
        let mut tls = Arc::clone(tls);
        if is_standby {
            Arc::make_mut(&mut tls).alpn_protocols = vec![STANDBY_PROTOCOL.to_vec()];
        }
        let stream = await_turn(secure(stream, endpoint, &tls)?, link, events).await?;
        let (input, output) = tokio::io::split(stream);
        events.send(LinkEvent::Secured(link)).await.map_err(|_| io::ErrorKind::Interrupted)?;
        let writing = async {
            // If a write fails, the node's alert may still be unread. The reader ends too, and knows the cause.
            let Err(_) = write(output, inbox).await;
            std::future::pending().await
        };
        let following = async {
            let _ = promoted.await;
            rotation::follow(link, (endpoint, address), credentials, &shown, events).await
        };
        tokio::select! {
            end = read(link, endpoint, input, events) => end,
            end = writing => end,
            end = following, if is_own => end,
        }
    })
    .await
}

async fn read(
    link: LinkId,
    endpoint: &str,
    mut input: impl AsyncRead + Unpin,
    events: &mpsc::Sender<LinkEvent>,
) -> Result<Never, io::Error> {
    let (mut is_first, mut room) = (true, READ_BYTES_MIN);
    loop {
        let mut bytes = Vec::with_capacity(room);
        if input.read_buf(&mut bytes).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        if std::mem::take(&mut is_first) && bytes.starts_with(b"HTTP/") {
            return Err(io::Error::new(io::ErrorKind::InvalidData, Http::at(endpoint)));
        }
        room = (2 * bytes.len()).max(room / 2).clamp(READ_BYTES_MIN, READ_BYTES_MAX);
        if events.send(LinkEvent::Received(link, bytes)).await.is_err() {
            return Err(io::ErrorKind::Interrupted.into());
        }
    }
}

async fn write(
    mut output: impl AsyncWrite + Unpin,
    mut inbox: mpsc::UnboundedReceiver<Vec<u8>>,
) -> Result<Never, io::Error> {
    while let Some(mut bytes) = inbox.recv().await {
        while bytes.len() < WRITE_BYTES {
            match inbox.try_recv() {
                Ok(more) => bytes.extend_from_slice(&more),
                Err(_) => break,
            }
        }
        output.write_all(&bytes).await?;
        output.flush().await?;
    }
    Err(io::ErrorKind::Interrupted.into())
}
