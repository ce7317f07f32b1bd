//! TLS towards callers, from files that may be replaced while the proxy runs.

use std::sync::Arc;

use palisade_tls::rustls::ServerConfig;
use palisade_tls::{
    ClientCertificates, FileError, Problem, RELOAD_INTERVAL, Reloading, Side, explain_io, server_config,
    unix_now,
};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;

use crate::config::TlsFiles;
use crate::link::Traffic;

/// The first byte of a handshake. No request of HTTP begins with it.
pub(crate) const HANDSHAKE: u8 = 0x16;

#[derive(Clone)]
pub(crate) struct Tls(Arc<Reloading<ServerConfig>>);

impl Tls {
    pub(crate) fn read(TlsFiles { certificate, key }: TlsFiles) -> Result<Tls, FileError> {
        let config = Reloading::new(move |files| {
            let identity = files.identity(&certificate, &key)?;
            if !identity.certificate().is_in_date(unix_now()) {
                let why = "it has expired or is not valid yet: renew it, or correct this host's clock";
                return Err(Problem::Unfit(why.to_owned()).of(&certificate));
            }
            Ok(server_config(&identity, ClientCertificates::Ignored))
        })?;
        Ok(Tls(Arc::new(config)))
    }

    /// Reads the files again and again, on a thread that may wait for a disk.
    pub(crate) async fn reload(self) {
        loop {
            tokio::time::sleep(RELOAD_INTERVAL).await;
            let config = Arc::clone(&self.0);
            match tokio::task::spawn_blocking(move || config.reload()).await {
                Ok(Ok(true)) => tracing::info!("the proxy has read a changed certificate"),
                Ok(Err(error)) => {
                    tracing::error!(%error, "the proxy cannot use the changed certificate; keeping the old one")
                }
                _ => {}
            }
        }
    }

    pub(crate) async fn accept(&self, traffic: Traffic) -> Option<TlsStream<Traffic>> {
        let from = traffic.0.peer;
        let shaken = TlsAcceptor::from(self.0.current()).accept(traffic).await;
        if let Some(why) = shaken.as_ref().err().and_then(|error| explain_io(error, Side::Server)) {
            tracing::debug!(?from, %why, "a handshake failed");
        }
        shaken.ok()
    }
}
