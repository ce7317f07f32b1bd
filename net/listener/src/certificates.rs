//! The certificate of a port, from files that may be replaced while it is served.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use palisade_tls::rustls::ServerConfig;
use palisade_tls::{
    Authorities, ClientCertificates, FileError, Problem, RELOAD_INTERVAL, Reloading, ServerCertificate,
    expiry, server_config, unix_now,
};
use palisade_types::{Diagnostic, Explain};
use tokio::time::{Instant, sleep};

use crate::CredentialReport;

/// The time between two warnings that a certificate expires.
const WARN_EVERY: Duration = Duration::from_secs(3_600);

/// A certificate with the TLS settings that present it.
#[derive(Debug)]
pub struct TlsSet {
    pub config: Arc<ServerConfig>,
    pub certificate: ServerCertificate,
    /// The CAs of which every client must present a certificate.
    pub clients: Option<Authorities>,
    /// What serves with it, for messages and metrics: `proxy`, `gate` or `node`.
    role: &'static str,
    file: PathBuf,
}

impl TlsSet {
    /// `file` is where the certificate was read.
    pub fn new(
        role: &'static str,
        file: &Path,
        certificate: ServerCertificate,
        clients: Option<Authorities>,
    ) -> TlsSet {
        let asked = clients.as_ref().map_or(ClientCertificates::Ignored, ClientCertificates::Required);
        let config = Arc::new(server_config(certificate.identity(), asked));
        TlsSet { config, certificate, clients, role, file: file.to_owned() }
    }

    /// Reads a certificate, its key, and the CAs of clients if they need certificates. [`TlsSet::follow`] reads them again.
    ///
    /// # Errors
    /// When a file cannot be used, or no client would accept the certificate.
    pub fn read(
        role: &'static str,
        certificate: &Path,
        key: &Path,
        clients: Option<&Path>,
    ) -> Result<Arc<Reloading<TlsSet>>, FileError> {
        let (file, key, clients) = (certificate.to_owned(), key.to_owned(), clients.map(Path::to_owned));
        let files = Reloading::new(move |files| {
            let identity = files.identity(&file, &key)?;
            let clients =
                clients.as_ref().map(|path| files.authorities_for(path, Some(&identity))).transpose()?;
            clients.iter().flat_map(Authorities::warnings).for_each(|warning| tracing::warn!("{warning}"));
            // Which CAs its clients trust is not known here.
            let set = TlsSet::new(role, &file, ServerCertificate::new(identity, None), clients);
            set.unusable().map_or(Ok(set), |why| Err(Problem::Unfit(why).of(&file)))
        });
        files.map(Arc::new)
    }

    /// Why no client accepts the certificate now.
    pub fn unusable(&self) -> Option<Diagnostic> {
        self.certificate.unusable(self.role)
    }

    /// Takes changed files into use unless they are worse, and warns before the certificate expires. It never completes.
    pub async fn follow(files: Arc<Reloading<TlsSet>>) {
        tokio::join!(keep_reloading(Arc::clone(&files), TlsSet::may_replace), warn_of_expiry(&files));
    }

    fn may_replace(&self, old: &TlsSet) -> Result<(), FileError> {
        if let Some(why) = self.certificate.worse_than(&old.certificate) {
            return Err(Problem::Unfit(why).of(&self.file));
        }
        for host in self.certificate.hosts_dropped(&old.certificate) {
            tracing::warn!(
                host,
                "the new certificate omits a host name that the old certificate had; clients that connect \
                 to this name will fail"
            );
        }
        Ok(())
    }

    /// Adds the certificate to a report. It ends with the first of its chain that does.
    pub fn add_to(&self, report: &mut CredentialReport) {
        let (own, end) = (self.certificate.identity().certificate(), *self.certificate.validity().end());
        report.add_certificate(self.role, own, end);
    }
}

/// Reads the files again and again, on a thread that may wait for a disk. `check` gets the new contents and the old
/// ones. It never completes.
pub async fn keep_reloading<T: Send + Sync + 'static>(
    files: Arc<Reloading<T>>,
    check: fn(&T, &T) -> Result<(), FileError>,
) {
    loop {
        sleep(RELOAD_INTERVAL).await;
        let files = Arc::clone(&files);
        match tokio::task::spawn_blocking(move || files.reload_checked(|new| check(new, &files.current())))
            .await
        {
            Ok(Ok(true)) => tracing::info!("new certificates are in use"),
            Ok(Err(error)) => {
                tracing::error!(%error, "the new certificates are refused, and the old ones stay in use");
            }
            _ => {}
        }
    }
}

async fn warn_of_expiry(files: &Reloading<TlsSet>) {
    // The end that was last warned of, whether it had passed, and when.
    let mut warned = None;
    loop {
        let (set, today) = (files.current(), unix_now());
        let end = *set.certificate.validity().end();
        let about = (end, end < today);
        let is_news =
            warned.is_none_or(|(last, at): (_, Instant)| last != about || at.elapsed() >= WARN_EVERY);
        if is_news && set.certificate.is_due(today) {
            warned = Some((about, Instant::now()));
            let (file, when) = (set.file.display(), expiry(end - today));
            let warning = format!("a certificate {when}").hint("replace the certificate file");
            if end < today {
                tracing::error!(%file, "{warning}");
            } else {
                tracing::warn!(%file, "{warning}");
            }
        }
        sleep(RELOAD_INTERVAL).await;
    }
}
