//! Detects that a link's certificate has been renewed. A node closes a connection when its certificate expires, so the
//! link is replaced before then. The old link stays open until the node has accepted the new certificate on a test
//! connection. Credentials that the program supplies replace a link in the same way.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use palisade_client_core::LinkId;
use palisade_tls::{Certificate, unix_now};
use palisade_types::time::nanos;
use palisade_types::{Explain, Rng};
use tokio::net::TcpStream;
use tokio::sync::{mpsc, watch};

use super::{LinkEvent, Never, greet, secure, tell};
use crate::settings::credentials::{Credentials, Loaded};
use crate::system::clock;
use crate::system::random::random;
use crate::transport::diagnosis::describe;

/// The longest pause between two looks. Each is random, so that clients with the same files do not reconnect together.
const PAUSE: Duration = Duration::from_secs(4);
/// The same just before the certificate ends.
const PAUSE_AT_END: Duration = Duration::from_millis(500);
/// How long a trial may take.
const TRIAL_TIME: Duration = Duration::from_secs(5);
/// After each failed trial, one more look passes without a trial, up to so many.
const SKIPS_MAX: u32 = 10;
/// How often a link is reported as outdated while a listing or an operator's call keeps it.
const REMINDER: Duration = Duration::from_millis(500);

/// Runs beside every link, and waits for [`crate::Client::use_credentials`].
pub(super) async fn replaced(
    link: LinkId,
    mut changes: watch::Receiver<Option<Credentials>>,
    events: &mpsc::Sender<LinkEvent>,
) -> io::Result<Never> {
    changes.changed().await.map_err(|_| io::ErrorKind::Interrupted)?;
    loop {
        tell(events, LinkEvent::Outdated(link)).await?;
        tokio::time::sleep(REMINDER).await;
    }
}

/// Runs beside a link to this endpoint, which was reached at this address.
pub(super) async fn follow(
    link: LinkId,
    (endpoint, address): (&str, SocketAddr),
    credentials: &Credentials,
    shown: &Loaded,
    events: &mpsc::Sender<LinkEvent>,
) -> io::Result<Never> {
    let mut rng = Rng::new(u64::from_le_bytes(random()?));
    let end =
        (!shown.chain.is_empty()).then(|| clock::now() + Certificate::time_left(&shown.chain, unix_now()));
    let (mut refused, mut failures, mut skips) = (Vec::new(), 0, 0);
    loop {
        let longest = end.map_or(PAUSE, |end| (end.since(clock::now()) / 3).clamp(PAUSE_AT_END, PAUSE));
        tokio::time::sleep(longest - Duration::from_nanos(rng.below(nanos(longest * 3 / 4)))).await;
        let new = credentials.fresh().await;
        if new.chain == shown.chain {
            continue;
        }
        if new.chain == refused && skips > 0 {
            skips -= 1;
            continue;
        }
        let tried = tokio::time::timeout(TRIAL_TIME, trial(endpoint, address, shown, &new)).await;
        match tried.unwrap_or_else(|late| Err(late.into())) {
            Ok(()) => {
                tracing::info!(endpoint, "reconnecting with the new certificate");
                tell(events, LinkEvent::Outdated(link)).await?;
            }
            Err(_) if new.chain == refused => {
                failures = SKIPS_MAX.min(failures + 1);
                skips = failures;
            }
            Err(error) => {
                let error = describe(endpoint, &error).to_string();
                tracing::warn!(
                    error,
                    "the new certificate does not work; keeping the connection with the old one"
                );
                (refused, failures, skips) = (new.chain.clone(), 0, 0);
            }
        }
    }
}

/// Succeeds if the sessions of the old credentials can go on at this node with the new ones.
async fn trial(endpoint: &str, address: SocketAddr, old: &Loaded, new: &Loaded) -> io::Result<()> {
    if let Some(name) = old.chain.first().and_then(|own| own.names().first())
        && !new.chain.first().is_some_and(|own| own.names().contains(name))
    {
        return Err(io::Error::other(
            format!("the new certificate lacks the name {name}, which owns the open sessions")
                .hint("issue the certificate with that name, or restart this client"),
        ));
    }
    let tls = new.tls.as_ref().ok_or(io::ErrorKind::InvalidInput)?;
    let stream = TcpStream::connect(address).await?;
    stream.set_nodelay(true)?;
    greet(&mut secure(stream, endpoint, tls)?.await?, new, None).await.map(drop)
}
