//! TLS towards clients and towards the resource, from files that may be replaced while the gate runs.

use std::io;
use std::path::Path;
use std::sync::Arc;

use palisade_listener::{CredentialReport, TlsSet, keep_reloading};
use palisade_tls::rustls::{ClientConfig, CommonState};
use palisade_tls::{
    Certificate, FileError, Problem, RELOAD_INTERVAL, Reloading, client_config, server_name, unix_now,
};
use palisade_types::{Diagnostic, Explain};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};
use tokio_rustls::TlsConnector;

/// A connection with or without TLS.
pub(crate) trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

/// The TLS settings for [`crate::Gate::open_with`]. The default has none on either side.
///
/// The gate reads the files again every two seconds. A bad set is logged, and the last good one stays in use.
#[derive(Clone, Debug, Default)]
pub struct Tls {
    pub(crate) front: Option<Arc<Reloading<TlsSet>>>,
    back: Option<Arc<Reloading<Back>>>,
}

/// The side of the resource.
struct Back {
    config: Arc<ClientConfig>,
    certificate: Option<Certificate>,
}

impl Tls {
    /// Listens with TLS only. With `clients`, each client must show a certificate of those authorities.
    ///
    /// # Errors
    /// When a file cannot be used, or no client would accept the certificate.
    pub fn listen(self, certificate: &Path, key: &Path, clients: Option<&Path>) -> Result<Tls, FileError> {
        Ok(Tls { front: Some(TlsSet::read("gate", certificate, key, clients)?), ..self })
    }

    /// Trusts these authorities for a resource at `https://`, and shows it this certificate and key if it asks.
    ///
    /// # Errors
    /// When a file cannot be used, or the certificate is outside its dates.
    pub fn upstream(self, authorities: &Path, identity: Option<(&Path, &Path)>) -> Result<Tls, FileError> {
        let authorities = authorities.to_owned();
        let identity = identity.map(|(certificate, key)| (certificate.to_owned(), key.to_owned()));
        let back = Reloading::new(move |files| {
            let own = identity.as_ref().map(|(own, key)| files.identity(own, key)).transpose()?;
            let trusted = files.authorities_for(&authorities, own.as_ref())?;
            trusted.warnings().iter().for_each(|warning| tracing::warn!("{warning}"));
            let config = Arc::new(client_config(&trusted, own.as_ref()));
            let back = Back { config, certificate: own.map(|own| own.certificate().clone()) };
            match back.unusable().zip(identity.as_ref()) {
                Some((why, (file, _))) => Err(Problem::Unfit(why).of(file)),
                None => Ok(back),
            }
        })?;
        Ok(Tls { back: Some(Arc::new(back)), ..self })
    }

    pub(crate) fn has_upstream(&self) -> bool {
        self.back.is_some()
    }

    /// Reloads the files until the result is dropped.
    pub(crate) fn follow(&self) -> JoinSet<()> {
        let mut tasks = JoinSet::new();
        if let Some(front) = self.front.clone() {
            tasks.spawn(TlsSet::follow(front));
        }
        if let Some(back) = self.back.clone() {
            tasks.spawn(keep_reloading(back, |_, _| Ok(())));
        }
        tasks
    }

    /// Why no client, or not the resource, accepts the gate's certificate.
    pub(crate) fn unusable(&self) -> Option<Diagnostic> {
        let of_front = self.front.as_ref().and_then(|front| front.current().unusable());
        of_front.or_else(|| self.back.as_ref()?.current().unusable())
    }

    pub(crate) fn report(&self) -> CredentialReport {
        let mut report = CredentialReport::default();
        if let Some(front) = &self.front {
            report.add_files("certificates", front.refusal());
            front.current().add_to(&mut report);
        }
        if let Some(back) = &self.back {
            report.add_files("upstream credentials", back.refusal());
            if let Some(own) = &back.current().certificate {
                report.add_certificate("client", own, own.not_after());
            }
        }
        report
    }

    /// Makes the handshake with the resource, if it has TLS.
    pub(crate) async fn connect(&self, endpoint: &str, stream: TcpStream) -> io::Result<Box<dyn Stream>> {
        let Some(back) = &self.back else { return Ok(Box::new(stream)) };
        let name = server_name(endpoint)
            .ok_or_else(|| io::Error::other("the upstream's host is not a valid TLS server name"))?;
        Ok(Box::new(TlsConnector::from(Arc::clone(&back.current().config)).connect(name, stream).await?))
    }
}

impl Back {
    fn unusable(&self) -> Option<Diagnostic> {
        let why = "the gate's client certificate for the upstream has expired or is not valid yet";
        self.certificate
            .as_ref()
            .filter(|own| !own.is_in_date(unix_now()))
            .map(|_| why.hint("renew the certificate, or correct this host's clock"))
    }
}

/// The certificate that a client has shown.
pub(crate) struct Proof {
    verified_by: Arc<TlsSet>,
    chain: Vec<Certificate>,
    shown_at: i64,
    end: Instant,
}

impl Proof {
    /// That of a handshake under this set, if the client has shown one.
    pub(crate) fn of(verified_by: Arc<TlsSet>, handshake: &CommonState) -> Option<Proof> {
        let chain: Vec<_> =
            handshake.peer_certificates()?.iter().map_while(|der| Certificate::parse(der)).collect();
        let shown_at = unix_now();
        let end = Instant::now() + Certificate::time_left(&chain, shown_at);
        Some(Proof { verified_by, chain, shown_at, end })
    }

    /// Completes when the certificate has ended, or its authority is no longer trusted.
    pub(crate) async fn void(&self, front: &Reloading<TlsSet>) {
        let mut verified_by = Arc::clone(&self.verified_by);
        while Instant::now() < self.end {
            let current = front.current();
            if !Arc::ptr_eq(&current, &verified_by)
                && current
                    .clients
                    .as_ref()
                    .is_some_and(|trusted| trusted.verify_client(&self.chain, self.shown_at).is_err())
            {
                return;
            }
            verified_by = current;
            sleep(RELOAD_INTERVAL.min(self.end - Instant::now())).await;
        }
    }
}
