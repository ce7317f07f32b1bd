//! TLS towards clients and towards the resource, from files that may be replaced while the gate runs.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use palisade_tls::rustls::{ClientConfig, ServerConfig};
use palisade_tls::{
    Authorities, Certificate, ClientCertificates, FileError, Files, Identity, Problem, RELOAD_INTERVAL,
    Reloading, Side, client_config, explain_io, server_config, server_name, unix_now,
};
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep, timeout};
use tokio_rustls::{TlsAcceptor, TlsConnector};

/// How long a client that was refused has to read why.
const LINGER: Duration = Duration::from_secs(1);
/// The first byte of a handshake. No request of HTTP begins with it.
const HANDSHAKE: u8 = 0x16;
const USE_HTTPS: &[u8] =
    b"HTTP/1.1 400 Bad Request\r\nconnection: close\r\n\r\nthis gate requires TLS: use https://\n";

/// A connection with or without TLS.
pub(crate) trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

/// The TLS settings for [`crate::Gate::open_with`]. The default has none on either side.
///
/// The gate reads the files again every two seconds. A bad set is logged, and the last good one stays in use.
#[derive(Clone, Debug, Default)]
pub struct Tls {
    pub(crate) front: Option<Arc<Reloading<Front>>>,
    back: Option<Arc<Reloading<ClientConfig>>>,
}

/// The side of the clients.
pub(crate) struct Front {
    config: Arc<ServerConfig>,
    clients: Option<Authorities>,
}

impl Tls {
    /// Listens with TLS only. With `clients`, each client must show a certificate of those authorities.
    ///
    /// # Errors
    /// When a file cannot be used, or the certificate is outside its dates.
    pub fn listen(self, certificate: &Path, key: &Path, clients: Option<&Path>) -> Result<Tls, FileError> {
        let (certificate, key, clients) =
            (certificate.to_owned(), key.to_owned(), clients.map(Path::to_owned));
        let front = Reloading::new(move |files| {
            let identity = in_date(files.identity(&certificate, &key)?, &certificate)?;
            let clients = clients.as_ref().map(|file| trusted(files, file, Some(&identity))).transpose()?;
            let asked = clients.as_ref().map_or(ClientCertificates::Ignored, ClientCertificates::Required);
            Ok(Front { config: Arc::new(server_config(&identity, asked)), clients })
        })?;
        Ok(Tls { front: Some(Arc::new(front)), ..self })
    }

    /// Trusts these authorities for a resource at `https://`, and shows it this certificate and key if it asks.
    ///
    /// # Errors
    /// As [`Tls::listen`].
    pub fn upstream(self, authorities: &Path, identity: Option<(&Path, &Path)>) -> Result<Tls, FileError> {
        let authorities = authorities.to_owned();
        let identity = identity.map(|(certificate, key)| (certificate.to_owned(), key.to_owned()));
        let back = Reloading::new(move |files| {
            let identity =
                identity.as_ref().map(|(own, key)| in_date(files.identity(own, key)?, own)).transpose()?;
            Ok(client_config(&trusted(files, &authorities, identity.as_ref())?, identity.as_ref()))
        })?;
        Ok(Tls { back: Some(Arc::new(back)), ..self })
    }

    pub(crate) fn has_upstream(&self) -> bool {
        self.back.is_some()
    }

    /// Reads the files again and again, on a thread that may wait for a disk.
    pub(crate) async fn reload(self) {
        while self.front.is_some() || self.back.is_some() {
            sleep(RELOAD_INTERVAL).await;
            let Tls { front, back } = self.clone();
            let reading = tokio::task::spawn_blocking(move || {
                [front.map(|set| set.reload()), back.map(|set| set.reload())]
            });
            for outcome in reading.await.into_iter().flatten().flatten() {
                match outcome {
                    Ok(true) => tracing::info!("read changed certificates"),
                    Ok(false) => {}
                    Err(error) => {
                        tracing::error!(%error, "the changed certificates cannot be used; keeping the old ones")
                    }
                }
            }
        }
    }

    /// Makes the handshake with the resource, if it has TLS.
    pub(crate) async fn connect(&self, endpoint: &str, stream: TcpStream) -> io::Result<Box<dyn Stream>> {
        let Some(back) = &self.back else { return Ok(Box::new(stream)) };
        let name =
            server_name(endpoint).ok_or_else(|| io::Error::other("no certificate can name its host"))?;
        Ok(Box::new(TlsConnector::from(back.current()).connect(name, stream).await?))
    }
}

fn trusted(files: &mut Files, file: &Path, own: Option<&Identity>) -> Result<Authorities, FileError> {
    let authorities = files.authorities_for(file, own)?;
    // A gate logs only errors unless it is told otherwise.
    authorities.warnings().iter().for_each(|warning| tracing::error!("{warning}"));
    Ok(authorities)
}

fn in_date(identity: Identity, file: &Path) -> Result<Identity, FileError> {
    if identity.certificate().is_in_date(unix_now()) {
        return Ok(identity);
    }
    Err(Problem::Unfit(
        "it has expired or is not valid yet: renew it, or correct this host's clock".to_owned(),
    )
    .of(file))
}

/// A client that may send requests.
pub(crate) struct Accepted {
    pub(crate) stream: Box<dyn Stream>,
    pub(crate) proof: Option<Proof>,
}

/// The certificate that a client has shown.
pub(crate) struct Proof {
    front: Arc<Reloading<Front>>,
    judged_by: Arc<Front>,
    chain: Vec<Certificate>,
    shown_at: i64,
    end: Instant,
}

impl Proof {
    /// Completes when the certificate has ended, or its authority is no longer trusted.
    pub(crate) async fn void(mut self) {
        while Instant::now() < self.end {
            let current = self.front.current();
            if !Arc::ptr_eq(&current, &self.judged_by)
                && current
                    .clients
                    .as_ref()
                    .is_some_and(|trusted| trusted.verify_client(&self.chain, self.shown_at).is_err())
            {
                return;
            }
            self.judged_by = current;
            sleep(RELOAD_INTERVAL.min(self.end - Instant::now())).await;
        }
    }
}

/// Makes the handshake with a client. One that fails is told why.
pub(crate) async fn accept(front: Arc<Reloading<Front>>, mut stream: TcpStream) -> Option<Accepted> {
    let mut first = [0];
    stream.peek(&mut first).await.ok().filter(|read| *read > 0)?;
    if first != [HANDSHAKE] {
        stream.write_all(USE_HTTPS).await.ok()?;
        linger(stream).await;
        return None;
    }
    let (judged_by, from) = (front.current(), stream.peer_addr().ok()?);
    match TlsAcceptor::from(Arc::clone(&judged_by.config)).accept(stream).into_fallible().await {
        Ok(stream) => {
            let proof = stream.get_ref().1.peer_certificates().map(|shown| {
                let chain: Vec<_> = shown.iter().map_while(|der| Certificate::parse(der)).collect();
                let shown_at = unix_now();
                let end = Instant::now() + Certificate::time_left(&chain, shown_at);
                Proof { front, judged_by, chain, shown_at, end }
            });
            Some(Accepted { stream: Box::new(stream), proof })
        }
        Err((error, stream)) => {
            let why = explain_io(&error, Side::Server)?;
            tracing::info!(%from, %why, "a handshake failed");
            linger(stream).await;
            None
        }
    }
}

/// Closing a socket with unread bytes resets it, and the client would lose the reason.
async fn linger(mut stream: TcpStream) {
    let _ = stream.shutdown().await;
    let _ = timeout(LINGER, tokio::io::copy(&mut stream, &mut tokio::io::sink())).await;
}
